package mergetest

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestInstallationsMeet connects a production system on disk to a busier installation with the same network name. Both logs are
// compacted, so a merge would discard one state.
func TestInstallationsMeet(t *testing.T) {
	for _, c := range []struct {
		name   string
		hosts  int
		expect bool
	}{
		{"default-options", 1, false},
		{"both-expect-3", 3, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.hosts > 1 {
				tier.Need(t, tier.CI, "it runs six nodes")
			}
			runLab(t, kindMap, func(l *lab) {
				l.useNoPolicy()
				l.use(smallLog)
				if c.expect {
					l.use(groups.ExpectMembers(3))
				}
				production, staging := l.bootstrap(c.hosts, onDisk), l.bootstrap(c.hosts, onDisk)
				orders := state{}.after(l.kind, l.write(production[0], series(put, "order", 5)...)...)
				load := state{}.after(l.kind, l.write(staging[0], series(put, "load", 10)...)...)
				l.compact(production...)
				l.compact(staging...)
				l.heal()
				l.awaitConflict()
				l.awaitState(orders, production...)
				l.awaitState(load, staging...)
				l.awaitUnited(staging...)
				if online := united(production); online != c.expect { // only a history with several voters serves beside a history with more commands
					l.Errorf("production is online: %v", online)
				}

				l.orderMerge(production[0], groups.KeepHistory(staging[0].history()))
				l.awaitState(load, l.hosts...)
				l.wantCounted(len(orders), production...)
				l.wantCopy(orders, production[0])
			})
		})
	}

	t.Run("other-in-memory", func(t *testing.T) {
		tier.Need(t, tier.CI, "it runs six nodes")
		runLab(t, kindMap, func(l *lab) {
			l.use(smallLog, groups.ExpectMembers(3))
			production, staging := l.bootstrap(3, onDisk), l.bootstrap(3, inMemory)
			orders := state{}.after(l.kind, l.write(production[0], series(put, "order", 5)...)...)
			load := l.write(staging[0], series(put, "load", 10)...)
			l.compact(production...)
			l.compact(staging...)
			l.heal()
			l.awaitUnited(l.hosts...)
			l.awaitState(orders, l.hosts...)
			l.wantNothingDropped(production...)
			l.wantCounted(len(load), staging...)
		})
	})

	// A host is replaced, and a drill on another network recovers its data.
	for _, name := range []string{"other-recovered", "other-recovered-no-restart"} {
		t.Run(name, func(t *testing.T) {
			tier.Need(t, tier.CI, "it runs four nodes on disk")
			runLab(t, kindMap, func(l *lab) {
				l.use(smallLog, groups.ExpectMembers(3))
				hosts := l.bootstrap(3, onDisk)
				l.cutOff(hosts)
				drill, production := hosts[0], slices.Concat(hosts[1:], l.add(1, onDisk, hosts[1:]...))
				l.awaitUnited(production...)
				l.recoverOn(drill)
				load := state{}.after(l.kind, l.write(drill, series(put, "load", 10)...)...)
				l.compact(drill)
				orders := state{}.after(l.kind, l.write(production[0], series(put, "order", 5)...)...)
				l.compact(production...)
				if name == "other-recovered" {
					l.stop(l.net.Close, production...)
					l.start(production...)
					l.awaitUnited(production...)
				}
				l.heal()
				l.awaitConflict()
				l.awaitState(orders, production...)
				l.awaitState(load, drill)
				if name == "other-recovered" { // production cannot show that it had a quorum at the time of the drill
					l.wantReplaced(drill, production...)
					l.stop(l.net.Close, drill)
				}
				l.awaitUnited(production...)
			})
		})
	}
}

// TestStaleHostRecovered recovers a host that has missed more than the log of the others holds.
func TestStaleHostRecovered(t *testing.T) {
	tier.Need(t, tier.CI, "it runs three nodes on disk")
	for name, since := range map[string][]write{"no-write": nil, "one-write": {{put, "health", "check"}}} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindMap, func(l *lab) {
				l.useNoPolicy()
				l.use(smallLog)
				hosts := l.bootstrap(3, onDisk)
				shared := state{}.after(l.kind, l.write(hosts[0], write{put, "first", "day"})...)
				orders := series(put, "order", 5)
				l.outage(hosts, func() {
					l.write(hosts[1], orders...)
					l.compact(hosts[1:]...)
				})
				l.write(hosts[0], since...)
				l.revive(hosts...)
				if since == nil { // the recovered history has nothing to lose
					l.awaitUnited(hosts...)
					l.awaitState(shared.after(l.kind, orders...), hosts...)
					l.wantNothingDropped(hosts...)
					return
				}
				l.awaitConflict()
				l.awaitState(shared.after(l.kind, orders...), hosts[1:]...)
				l.awaitState(shared.after(l.kind, since...), hosts[0])
			})
		})
	}
}

// TestOldHostsReturnApart lets the old hosts return with a compacted log, and run for a while before they meet the survivor.
// They must not undo the recovery.
func TestOldHostsReturnApart(t *testing.T) {
	tier.Need(t, tier.CI, "it runs three nodes on disk")
	runLab(t, kindList, func(l *lab) {
		l.useNoPolicy()
		l.use(smallLog)
		hosts := l.bootstrap(3, onDisk)
		lost, since := series(put, "old", 5), series(transact, "new", 5)
		l.outage(hosts, func() {
			l.write(hosts[1], lost...)
			l.compact(hosts[1:]...)
		})
		l.write(hosts[0], since...)
		l.start(hosts[1:]...)
		time.Sleep(time.Minute)
		l.heal()
		l.awaitConflict()
		l.awaitState(state{}.after(l.kind, lost...), hosts[1:]...)

		l.orderMerge(hosts[0])
		l.awaitState(state{}.after(l.kind, since...), hosts...)
		l.wantCopy(state{}.after(l.kind, lost...), hosts[1:]...)
	})
}
