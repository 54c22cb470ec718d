package mergetest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestReplayUndoesNewWrites lets the lost hosts do work that the survivor misses. When they return, their writes must leave alone
// what the survivor has acknowledged since the recovery.
func TestReplayUndoesNewWrites(t *testing.T) {
	const n = 5
	old, added := series(put, "old", n), series(put, "new", n)
	for i, c := range []struct {
		kind        kind
		lost, since []write // the lost hosts' writes, and the survivor's writes
	}{
		{kindQueue, series(complete, "", n), slices.Concat(series(complete, "", n), added)},
		{kindQueue, series(pop, "", n), slices.Concat(series(pop, "", n), added)},
		{kindList, series(pop, "", n), slices.Concat(series(pop, "", n), added)},
		{kindList, series(removeAt, "", n), slices.Concat(series(removeAt, "", n), added)},
		{kindMap, withValue(old, "stale"), withValue(old, "fresh")},
		{kindMap, withValue(old, "stale"), series(remove, "old", n)},
		{kindMap, series(remove, "old", n), withValue(old, "fresh")},
		{kindMap, series(clearAll, "", n), added},
	} {
		t.Run(fmt.Sprintf("%s/%s-after-%s", c.kind, c.lost[0].action, c.since[0].action), func(t *testing.T) {
			if i > 0 {
				tier.Need(t, tier.CI, "the default tier runs one case")
			}
			runLab(t, c.kind, func(l *lab) {
				l.useNoPolicy()
				hosts := l.bootstrap(3, onDisk)
				if q, ok := hosts[0].replica.(queueReplica); ok { // a replayed claim would turn a new job into a dead letter
					must(q.SetPolicy(l.Context(), collections.JobPolicy{MaxAttempts: 1}))
				}
				l.write(hosts[0], old...)
				l.outage(hosts, func() { l.write(hosts[1], c.lost...) })
				want := state{}.after(c.kind, slices.Concat(old, l.write(hosts[0], c.since...))...)
				l.revive(hosts...)
				l.awaitUnited(hosts...)
				l.awaitState(want, hosts...)
				l.wantDropped(n, hosts[1:]...)
			})
		})
	}
}

// TestReplayedTrimKeepsNewItems replays a trim whose offset lies beyond the items that the survivor has appended to a log.
func TestReplayedTrimKeepsNewItems(t *testing.T) {
	tier.Need(t, tier.CI, "it runs three nodes on disk")
	runLab(t, kindLog, func(l *lab) {
		l.useNoPolicy()
		hosts := l.bootstrap(3, onDisk)
		lost, added := series(trim, "lost", 5), series(put, "new", 3)
		l.outage(hosts, func() { l.write(hosts[1], lost...) })
		l.write(hosts[0], added...)
		l.revive(hosts...)
		l.awaitUnited(hosts...)
		l.awaitState(state{}.after(kindLog, slices.Concat(added, series(put, "lost", len(lost)))...), hosts...)
		l.wantCounted(len(lost), hosts[1:]...)
	})
}

// TestEditsOfSeparateStarts replays edits by position in a list to which the winner has never written.
func TestEditsOfSeparateStarts(t *testing.T) {
	runLab(t, kindList, func(l *lab) {
		winner, loser := l.bootstrap(1, onDisk)[0], l.bootstrap(1, onDisk)[0]
		l.write(loser, series(put, "item", 3)...)
		list := loser.replica.(listReplica)
		must(list.Set(l.Context(), 0, "changed"))
		must(list.Swap(l.Context(), 0, 1))
		must(list.Truncate(l.Context(), 2))

		// The history with more commands wins. A start with another quota adds a command that is not a write.
		for quota := int64(1 << 20); winner.status().Committed <= loser.status().Committed; quota++ {
			before := winner.status().Committed
			l.stop(l.net.Kill, winner)
			winner.openStore()
			node, group := l.net.Restart(winner.index), collections.WithGroup(l.options...)
			winner.replica = listReplica{must(collections.NewVec[string](node, groupName, group, collections.Quota(quota)))}
			l.await("the quota is stored", func() bool { return winner.status().Committed > before })
		}
		history := winner.history()
		l.heal()
		l.awaitUnited(winner, loser)
		if winner.history() != history {
			l.Fatal("the history with the edits has won")
		}
		l.awaitState(state{{key: "item001"}, {key: "changed"}}, winner, loser)
		l.wantNothingDropped(winner, loser)
	})
}

// TestPopsOfSeparateStarts lets two nodes start apart, add two items each, and pop one. Each item must be received or remain.
func TestPopsOfSeparateStarts(t *testing.T) {
	for _, k := range []kind{kindList, kindQueue} {
		t.Run(string(k), func(t *testing.T) {
			runLab(t, k, func(l *lab) {
				var remaining state
				for _, prefix := range []string{"a", "b"} {
					h := l.bootstrap(1, inMemory)[0]
					remaining = remaining.after(k, l.write(h, append(series(put, prefix, 2), write{action: pop})...)...)
				}
				l.heal()
				l.awaitUnited(l.hosts...)
				l.awaitReplicated(l.hosts...)
				for _, it := range remaining {
					if got := l.hosts[0].state(); !got.has(it.key) {
						l.Errorf("no caller has received %s, and the state is %v", it.key, got)
					}
				}
			})
		})
	}
}
