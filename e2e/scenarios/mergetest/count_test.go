package mergetest

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// TestLoserRestarts restarts one of the two returning hosts as soon as it has left its history.
func TestLoserRestarts(t *testing.T) {
	for _, name := range []string{"leader-killed", "leader-closed", "follower-killed"} {
		t.Run(name, func(t *testing.T) {
			if name != "leader-killed" {
				tier.Need(t, tier.CI, "the default tier runs one case")
			}
			runLab(t, kindList, func(l *lab) {
				hosts := l.bootstrap(3, onDisk)
				lost, since := series(transact, "old", 5), series(transact, "new", 5)
				l.outage(hosts, func() { l.write(hosts[1], lost...) })
				l.write(hosts[0], since...)
				l.start(hosts[1:]...)
				l.awaitUnited(hosts[1:]...)
				old := l.leaderFirst(hosts[1:])
				victim, stop, history := old[0], l.net.Kill, old[0].history()
				switch name {
				case "leader-closed":
					stop = l.net.Close
				case "follower-killed":
					victim = old[1]
				}
				l.heal()
				for end := time.Now().Add(waitTimeout); victim.history() == history && time.Now().Before(end); {
					time.Sleep(5 * time.Millisecond)
				}
				l.stop(stop, victim)
				l.start(victim)
				l.awaitUnited(hosts...)
				l.awaitState(state{}.after(l.kind, since...), hosts...)
				l.wantDropped(len(lost), old...)
			}, testnet.Links(testnet.Link{Delay: 20 * time.Millisecond}))
		})
	}
}

// TestCountAfterUncommitted recovers a leader that was cut off with calls in flight. The other hosts have acknowledged other commands
// at the same indices, and the note must count those too.
func TestCountAfterUncommitted(t *testing.T) {
	tier.Need(t, tier.CI, "it runs three nodes on disk")
	runLab(t, kindJournal, func(l *lab) {
		l.use(smallLog)
		hosts := l.leaderFirst(l.bootstrap(3, onDisk))
		l.partition(hosts[:1])
		survivor := hosts[0].replica.(journalReplica)
		l.background.Go(func() { _, _ = survivor.ExecuteMany(l.Context(), make([]string, 40)...) }) // its outcome is unknown
		lost, since := series(put, "old", 5), series(put, "new", 1)
		var acknowledged int
		l.outage(hosts, func() {
			l.write(hosts[1], lost...)
			l.compact(hosts[1:]...)
			acknowledged = int(hosts[1].status().Committed)
		})
		l.write(hosts[0], since...)
		l.revive(hosts...)
		l.awaitConflict()
		l.orderMerge(hosts[0])
		l.awaitState(state{}.after(l.kind, since...), hosts...)
		l.wantCounted(acknowledged, hosts[1:]...)
		l.wantCopy(state{}.after(l.kind, lost...), hosts[1])
	})
}

// TestOldHostReturnsAfterMerge returns an old host when the other hosts of its history have already merged.
func TestOldHostReturnsAfterMerge(t *testing.T) {
	tier.Need(t, tier.CI, "it runs five nodes on disk")
	for _, name := range []string{"peers-know", "peers-restarted"} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindMap, func(l *lab) {
				hosts := l.bootstrap(5, onDisk)
				l.await("five voters", func() bool { return all(hosts, func(h *host) bool { return h.status().Voters == 5 }) })
				lost, since := withValue(series(put, "key", 3), "stale"), withValue(series(put, "key", 2), "fresh")
				l.outage(hosts, func() { l.write(hosts[1], lost...) })
				l.write(hosts[0], since...)
				early, late := hosts[:4], hosts[4]
				l.revive(early...)
				l.awaitUnited(early...)
				if name == "peers-restarted" {
					l.restart(early...)
					l.awaitUnited(early...)
				}
				l.revive(late)
				l.awaitUnited(hosts...)
				l.awaitState(state{}.after(l.kind, slices.Concat(lost, since)...), hosts...)
				if r := l.reportOf(late); name == "peers-know" {
					l.wantDropped(len(since), late)
				} else if !r.admits(len(since)) {
					l.Errorf("the late host reports %+v, but %d writes were dropped", r, len(since))
				}
				l.wantCopy(state{}.after(l.kind, lost...), late)
			})
		})
	}
}
