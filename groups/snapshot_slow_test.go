package groups_test

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// gatedSnapCounter is a snapCounter that blocks on an amount of zero until hold is closed.
type gatedSnapCounter struct {
	snapCounter
	hold chan struct{}
}

func (c *gatedSnapCounter) Apply(ctx groups.ApplyContext, amount int64) int64 {
	if amount == 0 {
		<-c.hold
	}
	return c.snapCounter.Apply(ctx, amount)
}

// spyStore is a store that exposes the log that it opened last.
type spyStore struct {
	logstore.Store
	log logstore.Log
}

func (s *spyStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	log, err := s.Store.Open(group, notify)
	s.log = log
	return log, err
}

// A member with a slow state machine does not keep snapshots that the group has already discarded.
func TestSlowMemberKeepsNoOldSnapshots(t *testing.T) {
	simulated(t, 6, func(t *testing.T, net *testnet.Sim) {
		key, store := groups.RandomKey(), &spyStore{Store: logstore.Memory()}
		g := joinSnapCounter(t, net.Node(0), key, new(snapFaults), smallRetention(64))
		within(t, time.Minute, "online", g.When().Online)
		hold := make(chan struct{})
		slow, err := groups.Join(net.Node(1), key, func() *gatedSnapCounter { return &gatedSnapCounter{*newSnapCounter(), hold} },
			smallRetention(64), groups.WithStorage(store), groups.WithPreference(groups.Observer))
		if err != nil {
			t.Fatal(err)
		}
		within(t, time.Minute, "online", slow.When().Online)
		for i := range int64(20) {
			execute(t, g, i+1)
		}
		waitForCompaction(t, g)
		execute(t, g, 0)
		for i := 2; i < 6; i++ { // each new member needs a snapshot that includes it
			late := joinSnapCounter(t, net.Node(i), key, new(snapFaults), smallRetention(64))
			within(t, time.Minute, "online", late.When().Online)
		}
		close(hold)
		waitForIndex(t, slow, 21)
		time.Sleep(time.Minute)
		if kept, err := store.log.Images().List(); err != nil || len(kept) > 0 {
			t.Errorf("snapshots remain a minute after their last use: %v, %v", kept, err)
		}
	})
}
