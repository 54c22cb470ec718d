package mergetest

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// recreate restarts hosts with an empty collection that regards their history as deleted, as storage nodes do after a run-time
// collection was deleted and created again.
func (l *lab) recreate(hosts ...*host) {
	l.Helper()
	deleted := hosts[0].history()
	l.stop(l.net.Kill, hosts...)
	for _, h := range hosts {
		h.dir = l.TempDir()
	}
	rules := grouphistory.Rules{Deleted: func(history string) bool { return history == deleted }}
	l.use(bridge.Groups.WithHistoryRules(rules).(groups.Option))
	l.use(groups.BootstrapAlone()) // a peer is unreachable
	l.start(hosts...)
	l.introduce(hosts)
	l.awaitUnited(hosts...)
}

// TestDeletedHistoryEnds lets a host miss the deletion of a collection. The deletion covers the writes of the deleted history, but
// not the writes after a recovery.
func TestDeletedHistoryEnds(t *testing.T) {
	for name, recovered := range map[string]bool{"recovered": true, "absent": false} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindMap, func(l *lab) {
				l.use(groups.ExpectMembers(1))
				first := l.bootstrap(1, onDisk)
				l.add(2, onDisk, first...)
				hosts, survivor, since := l.hosts, l.hosts[0], series(put, "since", 2)
				l.heal()
				l.await("three voters", func() bool { return all(hosts, func(h *host) bool { return h.status().Voters == 3 }) })
				old := l.write(survivor, series(put, "old", 3)...)
				l.cutOff(hosts)
				l.recreate(hosts[1:]...)
				current := l.write(hosts[1], write{put, "current", "value"})
				if recovered {
					l.recoverOn(survivor)
					l.write(survivor, since...)
				}
				l.heal()
				l.awaitUnited(hosts...)
				l.awaitState(state{}.after(l.kind, current...), hosts...)
				l.wantNothingDropped(hosts[1:]...)
				if !recovered {
					l.wantNothingDropped(survivor)
					return
				}
				if r := l.reportOf(survivor); !r.admits(len(since)) {
					l.Errorf("the survivor reports %+v, but %d writes were dropped", r, len(since))
				}
				l.wantCopy(state{}.after(l.kind, old...).after(l.kind, since...), survivor)
			})
		})
	}
}
