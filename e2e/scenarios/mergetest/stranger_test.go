package mergetest

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// serviceAndLoneNode starts three hosts on disk that expect each other, and a node that runs alone without that option.
func (l *lab) serviceAndLoneNode(m medium) (service []*host, lone *host) {
	l.Helper()
	lone = l.bootstrap(1, m)[0]
	lone.options = slices.Clone(l.options)
	l.use(groups.ExpectMembers(3))
	return l.bootstrap(3, onDisk), lone
}

// A node that ran alone removes nothing from a service, even if it has had more commands. Its additions are kept.
func TestLoneNodeJoins(t *testing.T) {
	for name, c := range map[string]struct {
		kind   kind
		medium medium
		harm   write
	}{
		"map-clear":   {kindMap, onDisk, write{action: clearAll}},
		"map-put":     {kindMap, inMemory, write{put, "order001", "test"}},
		"map-delete":  {kindMap, onDisk, write{action: remove, key: "order001"}},
		"list-clear":  {kindList, inMemory, write{action: clearAll}},
		"queue-clear": {kindQueue, onDisk, write{action: clearAll}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "map-clear" {
				tier.Need(t, tier.CI, "it runs four nodes")
			}
			runLab(t, c.kind, func(l *lab) {
				service, lone := l.serviceAndLoneNode(c.medium)
				orders, history := l.write(service[0], series(put, "order", 3)...), service[0].history()
				tests := series(put, "test", 10)
				own := state{}.after(l.kind, l.write(lone, append([]write{c.harm}, tests...)...)...)
				l.heal()
				l.awaitUnited(l.hosts...)
				if got := lone.history(); got != history {
					l.Errorf("history %s has won instead of the service's, %s", got, history)
				}
				l.awaitState(state{}.after(l.kind, slices.Concat(orders, tests)...), l.hosts...)
				l.wantNothingDropped(service...)
				l.wantDropped(1, lone)
				if c.medium == onDisk {
					l.wantCopy(own, lone)
				}
			})
		})
	}
}

// New hosts that have bootstrapped an empty service join the history with the data, even if its log is compacted.
func TestUnusedServiceLoses(t *testing.T) {
	for _, m := range []medium{inMemory, onDisk} {
		t.Run(string(m), func(t *testing.T) {
			tier.Need(t, tier.CI, "it runs four nodes")
			runLab(t, kindMap, func(l *lab) {
				defaults := slices.Clone(l.options)
				l.use(smallLog)
				lone := l.bootstrap(1, m)[0]
				orders := l.write(lone, series(put, "order", 3)...)
				l.compact(lone)
				l.options = append(defaults, groups.ExpectMembers(3))
				l.bootstrap(3, onDisk)
				l.heal()
				l.awaitUnited(l.hosts...)
				l.awaitState(state{}.after(l.kind, orders...), l.hosts...)
				l.wantNothingDropped(l.hosts...)
			})
		})
	}
}

// Concurrent commands share log entries, so the first write of a service can have a higher index than the last entry of its log.
func TestFirstWriteAfterBatches(t *testing.T) {
	tier.Need(t, tier.CI, "it runs four nodes")
	runLab(t, kindMap, func(l *lab) {
		l.net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
		service, lone := l.serviceAndLoneNode(inMemory)
		var pads sync.WaitGroup
		for range 500 {
			pads.Go(func() { must(0, service[0].pad(l.Context())) })
		}
		pads.Wait()
		orders := l.write(service[0], series(put, "order", 3)...)
		l.write(lone, write{action: clearAll})
		l.heal()
		l.awaitUnited(l.hosts...)
		l.awaitReplicated(l.hosts...)
		l.awaitState(state{}.after(l.kind, orders...), l.hosts...)
	})
}

// A merge into a service without writes is interrupted. The next attempt protects what the service has written since.
func TestFirstWriteBetweenAttempts(t *testing.T) {
	tier.Need(t, tier.CI, "it runs four nodes")
	runLab(t, kindMap, func(l *lab) {
		l.net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
		service, lone := l.serviceAndLoneNode(inMemory)
		leader := l.leaderFirst(service)[0]
		for range 10 { // the history with more commands wins
			must(0, leader.pad(l.Context()))
		}
		tests := l.write(lone, write{action: put, key: "test"})
		l.heal()
		for start := time.Now(); len(leader.state()) == 0; time.Sleep(time.Millisecond) {
			if time.Since(start) > waitTimeout {
				l.Fatal("the merge has not started")
			}
		}
		l.partition(service)
		orders := l.write(leader, series(put, "order", 3)...)
		l.write(lone, write{action: clearAll})
		l.heal()
		l.awaitUnited(l.hosts...)
		l.awaitState(state{}.after(l.kind, slices.Concat(tests, orders)...), l.hosts...)
		l.wantDropped(1, lone)
	})
}

// A merge into a service without writes is interrupted. The next attempt does not take the replayed writes for the service's own.
func TestReplayedWritesAreNotProtected(t *testing.T) {
	tier.Need(t, tier.CI, "it runs four nodes")
	runLab(t, kindMap, func(l *lab) {
		l.net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
		service, lone := l.serviceAndLoneNode(inMemory)
		leader := l.leaderFirst(service)[0]
		for range 10 { // the history with more commands wins
			must(0, leader.pad(l.Context()))
		}
		first := l.write(lone, write{action: put, key: "test"})
		l.heal()
		for start := time.Now(); len(leader.state()) == 0; time.Sleep(time.Millisecond) {
			if time.Since(start) > waitTimeout {
				l.Fatal("the merge has not started")
			}
		}
		l.partition(service)
		second := l.write(lone, write{action: remove, key: "test"})
		l.heal()
		l.awaitUnited(l.hosts...)
		l.awaitState(state{}.after(l.kind, slices.Concat(first, second)...), l.hosts...)
	})
}

// A member leaves its history for a winner, but joins a third history, into which the winner merges later. Its copy is obsolete then,
// and the note about it also ends if the operator deletes the file earlier.
func TestCopyAfterIndirectMerge(t *testing.T) {
	for _, name := range []string{"winner-merges", "file-deleted"} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindList, func(l *lab) {
				l.net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
				third := l.bootstrap(1, onDisk)[0]
				l.write(third, series(put, "third", 20)...)
				winner, loser, _ := l.startApart(series(put, "order", 2)...)
				history := loser.history()
				l.partition([]*host{winner, loser})
				l.introduce([]*host{winner, loser})
				for loser.history() == history {
					time.Sleep(time.Millisecond)
				}
				l.partition([]*host{third, loser})
				l.introduce([]*host{third, loser})
				l.awaitUnited(third, loser)
				hasNote := func() bool { return strings.Contains(loser.status().Note, "may have dropped") }
				l.await("the note names the copy", hasNote)
				if name == "winner-merges" {
					l.heal()
				} else if err := os.Remove(loser.copies()[0]); err != nil {
					l.Fatal(err)
				}
				l.await("the copy and its note are gone", func() bool { return !hasNote() && len(loser.copies()) == 0 })
			})
		})
	}
}

// brokenJournal cannot take snapshots.
type brokenJournal struct{ journal }

func (*brokenJournal) Snapshot() (groups.View, error) { return nil, errors.ErrUnsupported }

// A group whose snapshots fail still completes a merge that drops nothing.
func TestMergeWithoutSnapshots(t *testing.T) {
	runLab(t, kindMap, func(l *lab) {
		l.startApart(write{action: put, key: "order"})
		var replicas []journalReplica
		for _, h := range l.hosts {
			g := must(groups.Join(l.net.Node(h.index), groups.OpenKey("broken"), func() *brokenJournal { return new(brokenJournal) },
				groups.WithStorage(h.store), groups.BootstrapAlone(), groups.MergeRepropose()))
			must(g.Execute(l.Context(), fmt.Sprint("key", h.index)))
			replicas = append(replicas, journalReplica{g})
		}
		l.heal()
		l.await("both members have both keys", func() bool { return len(replicas[0].state()) == 2 && len(replicas[1].state()) == 2 })
	})
}

// A busier node in memory does not make a service run its finished jobs again.
func TestServiceKeepsFinishedJobs(t *testing.T) {
	tier.Need(t, tier.CI, "it runs four nodes")
	runLab(t, kindQueue, func(l *lab) {
		service, lone := l.serviceAndLoneNode(inMemory)
		l.write(service[0], write{action: put, key: "order"}, write{action: complete})
		tests := l.write(lone, series(put, "test", 20)...)
		l.heal()
		l.awaitUnited(l.hosts...)
		l.awaitState(state{}.after(l.kind, tests...), l.hosts...)
	})
}

// The winner of a merge is lost as soon as the loser has left its history, so only the loser's copy has its writes.
func TestWinnerIsLost(t *testing.T) {
	for name, writes := range map[string][]write{
		"nothing-dropped": series(put, "order", 2),
		"pop-dropped":     append(series(put, "order", 2), write{action: pop}),
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindList, func(l *lab) {
				l.net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
				winner, loser, _ := l.startApart(writes...)
				want, history := loser.state(), loser.history()
				l.heal()
				for start := time.Now(); loser.history() == history; time.Sleep(time.Millisecond) {
					if time.Since(start) > waitTimeout {
						l.Fatal("the histories have not merged")
					}
				}
				l.stop(l.net.PowerOff, winner)
				for range 2 {
					time.Sleep(30 * time.Second)
					copies, reason := loser.copies(), loser.status().Reason
					if len(copies) != 1 || !strings.Contains(reason, diagnose.Command("store restore %s %s", loser.dir, copies[0])) {
						l.Fatalf("the host has the copies %q, and the reason %q", copies, reason)
					}
					if got := l.readCopy(copies[0]); !slices.Equal(got, want) {
						l.Fatalf("the copy has %v, want %v", got, want)
					}
					l.restart(loser)
				}

				// The winner was only down.
				l.revive(winner)
				l.awaitUnited(winner, loser)
				if name == "nothing-dropped" {
					l.wantNothingDropped(loser)
				} else {
					l.wantCopy(want, loser)
				}
			})
		})
	}
}

// A large state needs room for its temporary copy. TestMergeWithoutLossNeedsNoRoom has a small one.
func TestLargeMergeWaitsForRoom(t *testing.T) {
	tier.Need(t, tier.CI, "it writes megabytes")
	runLab(t, kindMap, func(l *lab) {
		noise := make([]byte, 300<<10) // Backups are compressed.
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		writes := series(put, "loser", 8)
		for i := range writes {
			slices.Reverse(noise[i:])
			writes[i].value = hex.EncodeToString(noise)
		}
		winner, loser, merged := l.startApart(writes...)
		loser.full = true
		l.restart(loser)
		l.heal()
		l.awaitBlocked(loser, "reserve", state{}.after(l.kind, writes...))
		loser.full = false
		l.restart(loser)
		l.awaitUnited(winner, loser)
		l.awaitState(merged, winner, loser)
		l.wantNothingDropped(winner, loser)
	})
}

// Replaced hosts with a compacted log return beside the recovery. They must not be a second service while the conflict lasts.
func TestReplacedHostsStopServing(t *testing.T) {
	tier.Need(t, tier.CI, "it runs three nodes on disk")
	runLab(t, kindJournal, func(l *lab) {
		l.use(smallLog, groups.ExpectMembers(3))
		hosts := l.bootstrap(3, onDisk)
		l.outage(hosts, func() {
			l.write(hosts[1], write{action: put, key: "old"})
			l.compact(hosts[1:]...)
		})
		l.write(hosts[0], write{action: put, key: "new"})
		l.revive(hosts...)
		var leading atomic.Int32
		for _, h := range hosts {
			l.background.Go(func() {
				_ = h.replica.(journalReplica).Lead(l.Context(), func(ctx context.Context, _ uint64) error { // it ends with the node
					defer leading.Add(-1)
					leading.Add(1)
					<-ctx.Done()
					return nil
				})
			})
		}
		l.awaitConflict()
		l.wantReplaced(hosts[0], hosts[1:]...)
		if n := leading.Load(); n != 1 {
			l.Errorf("%d functions of Lead run", n)
		}
		l.orderMerge(hosts[1])
		l.awaitState(state{{key: "new"}}, hosts...)
	})
}

// wantReplaced checks that hosts accept no writes, and name the host of the recovery.
func (l *lab) wantReplaced(recovered *host, hosts ...*host) {
	l.Helper()
	name := l.net.Node(recovered.index).ID().Short()
	for _, h := range hosts {
		ctx, cancel := context.WithTimeout(l.Context(), 10*time.Second)
		err := h.pad(ctx)
		cancel()
		g := l.groupStatus(h)
		_, advice, _ := strings.Cut(g.Reason, "stop ")
		if err == nil || h.status().Ready || g.Code != status.CodeHistoryConflict || !strings.Contains(advice, name) {
			l.Errorf("a write on host %d returns %v, and its status is %s: %s", h.index, err, g.Code, g.Reason)
		}
	}
}
