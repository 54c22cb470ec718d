package mergetest

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestReturningHostsServe returns old hosts that reach the followers of the recovered history, but not its leader. They must
// acknowledge nothing in their old history.
func TestReturningHostsServe(t *testing.T) {
	tier.Need(t, tier.CI, "it runs five nodes on disk")
	runLab(t, kindJournal, func(l *lab) {
		hosts := l.bootstrap(3, onDisk)
		old := hosts[1:]
		l.outage(hosts, func() { l.write(old[0], write{action: put, key: "last"}) })
		l.write(hosts[0], write{action: put, key: "first"})
		l.net.Heal()
		recovered := slices.Concat(hosts[:1], l.add(2, onDisk, hosts[0]))
		l.await("three voters", func() bool { return united(recovered) && hosts[0].status().Voters == 3 })
		leader := l.leaderFirst(recovered)[0]
		for _, h := range old {
			l.net.Cut(h.index, leader.index)
		}
		l.start(old...)
		for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if old[0].pad(l.Context()) == nil && old[0].history() != leader.history() {
				l.Fatal("a returning host has acknowledged a write in its old history")
			}
		}
		l.heal()
		l.awaitUnited(l.hosts...)
		l.awaitState(state{{key: "first"}, {key: "last"}}, l.hosts...)
	})
}
