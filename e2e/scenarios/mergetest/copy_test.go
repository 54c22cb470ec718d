package mergetest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

func TestCopyAndNoteSurviveRestart(t *testing.T) {
	runLab(t, kindMap, func(l *lab) {
		hosts := l.bootstrap(3, onDisk)
		l.outage(hosts, func() { l.write(hosts[1], write{put, "key", "stale"}) })
		l.write(hosts[0], write{put, "key", "fresh"})
		l.revive(hosts...)
		l.awaitUnited(hosts...)
		l.restart(hosts[1:]...)
		l.awaitUnited(hosts...)
		l.awaitState(state{{"key", "fresh"}}, hosts...)
		l.wantDropped(1, hosts[1:]...)
		l.wantCopy(state{{"key", "stale"}}, hosts[1:]...)
		l.wantNothingDropped(hosts[0])

		if err := os.Remove(l.reportOf(hosts[1]).copy); err != nil {
			l.Fatal(err)
		}
		l.restart(hosts[1])
		l.awaitUnited(hosts...)
		if r := l.reportOf(hosts[1]); r != (report{writes: 1}) {
			l.Errorf("after the deletion of its copy, the host reports %+v", r)
		}
	})
}

// startApart starts two lists on disk, of which the second has the given writes and will lose a merge.
func (l *lab) startApart(writes ...write) (winner, loser *host, merged state) {
	l.Helper()
	winner, loser = l.bootstrap(1, onDisk)[0], l.bootstrap(1, onDisk)[0]
	merged = merged.after(l.kind, l.write(winner, series(put, "winner", len(writes)+2)...)...)
	for _, w := range l.write(loser, writes...) {
		if w.action == put {
			merged = merged.after(l.kind, w)
		}
	}
	return winner, loser, merged
}

// awaitBlocked waits until a host reports that it cannot save its copy, and checks that it keeps its state over several retries.
func (l *lab) awaitBlocked(h *host, cause string, want state) {
	l.Helper()
	blocked := func() bool {
		g := l.groupStatus(h)
		return !g.Online && g.Code == status.CodeMergeBlocked && strings.Contains(g.Reason, cause)
	}
	l.await("the merge is blocked by: "+cause, blocked)
	time.Sleep(25 * time.Second)
	if got := h.state(); !blocked() || !slices.Equal(got, want) {
		l.Fatalf("the host has not waited for room: its state is %v, want %v", got, want)
	}
}

func TestMergeWaitsForRoom(t *testing.T) {
	writes, lost := append(series(put, "loser", 2), write{action: pop}), state{{key: "loser001"}}
	for name, block := range map[string]func(l *lab, h *host) (cause string, free func()){
		"files": func(l *lab, h *host) (string, func()) {
			dir := filepath.Join(h.dir, "dropped", h.status().Group.Short())
			must(0, os.MkdirAll(dir, 0o700))
			for i := range 8 {
				must(0, os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".backup")), nil, 0o600))
			}
			return dir + " holds 8 files", func() { must(0, os.Remove(filepath.Join(dir, "0.backup"))) }
		},
		"disk": func(l *lab, h *host) (string, func()) {
			h.full = true
			l.restart(h)
			return "reserve", func() {
				h.full = false
				l.restart(h)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindList, func(l *lab) {
				winner, loser, merged := l.startApart(writes...)
				cause, free := block(l, loser)
				l.heal()
				l.awaitBlocked(loser, cause, lost)
				free()
				l.awaitUnited(winner, loser)
				l.awaitState(merged, winner, loser)
				l.wantDropped(1, loser)
				l.wantCopy(lost, loser)
			})
		})
	}
}

// A ninth temporary copy blocks the merge until the operator deletes one of the eight.
func TestTemporaryCopiesAreLimited(t *testing.T) {
	tier.Need(t, tier.CI, "TestMergeWaitsForRoom covers the limit in the default tier")
	runLab(t, kindList, func(l *lab) {
		writes := series(put, "loser", 2)
		winner, loser, merged := l.startApart(writes...)
		dir := filepath.Join(loser.dir, "dropped", loser.status().Group.Short())
		must(0, os.MkdirAll(dir, 0o700))
		for i := range 8 {
			must(0, os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".merging.backup")), nil, 0o600))
		}
		earlier := loser.copies()
		l.heal()
		l.awaitBlocked(loser, dir+" holds 8 files", state{}.after(l.kind, writes...))
		must(0, os.Remove(earlier[0]))
		l.awaitUnited(winner, loser)
		l.awaitState(merged, winner, loser)
		l.await("only the new copy is deleted", func() bool { return slices.Equal(loser.copies(), earlier[1:]) })
	})
}

func TestMergeWithoutLossNeedsNoRoom(t *testing.T) {
	tier.Need(t, tier.CI, "TestMergeWaitsForRoom covers the full disk in the default tier")
	runLab(t, kindList, func(l *lab) {
		winner, loser, merged := l.startApart(series(put, "loser", 2)...)
		loser.full = true
		l.restart(loser)
		l.heal()
		l.awaitUnited(winner, loser)
		l.awaitState(merged, winner, loser)
		l.wantNothingDropped(winner, loser)
	})
}
