package groups_test

import (
	"context"
	"encoding/binary"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// largeCounter is a counter whose snapshots are too large for a full memory.
type largeCounter struct {
	counter
	onRestore func() // called once data has arrived
}

func (*largeCounter) AddsData(int64) bool { return true }

func (c *largeCounter) Snapshot() (groups.View, error) {
	data := make([]byte, 1100<<10)
	binary.BigEndian.PutUint64(data, uint64(c.sum))
	return groups.BytesView(data), nil
}

func (c *largeCounter) Restore(r io.Reader) error {
	err := binary.Read(r, binary.BigEndian, &c.sum)
	if err == nil {
		c.onRestore()
	}
	return err
}

// A member releases its old state only if the new state does not fit beside it. Reads then wait for the new state.
func TestCatchUpUnderMemoryLimit(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, c := range map[string]struct{ ample, stored, removed, newLeader, leaderLost bool }{
		"ample memory":             {ample: true},
		"ample memory and a store": {ample: true, stored: true},
		"in memory":                {},
		"stored":                   {stored: true},
		"removed":                  {removed: true},
		"removed and stored":       {removed: true, stored: true},
		"a new leader has the log": {newLeader: true},
		"the leader is lost":       {leaderLost: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				var heap memorytest.Heap
				net := testnet.Simulated(t, 2)
				net.Add(heap.Option)
				net.DiscoverAll(t.Context())
				var old weak.Pointer[largeCounter]
				var first sync.Once
				var restoring atomic.Bool
				paused, resume := context.WithCancel(t.Context())
				defer resume()
				key := groups.RandomKey()
				var gs []*counterGroup
				for i, n := range net.Nodes() {
					opts := []groups.Option{groups.ExpectMembers(3), groups.WithConsensus(groups.Consensus{RemoveAfter: 20 * time.Second})}
					if i == 0 {
						opts = append(opts, groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 10}))
					}
					if i == 2 && c.stored {
						opts = append(opts, groups.WithStorage(&lastingStore{Store: logstore.Memory()}))
					}
					g, err := groups.Join(n, key, func() *largeCounter {
						m := &largeCounter{onRestore: func() {}}
						if i == 2 {
							m.onRestore = func() { restoring.Store(true); <-paused.Done() }
							first.Do(func() { old = weak.Make(m) })
						}
						return m
					}, opts...)
					if err != nil {
						t.Fatal(err)
					}
					gs = append(gs, g)
				}
				lead := func(i int) {
					within(t, longTimeout, "a transfer", ctxArg(gs[0].LeadershipTransfer, net.Node(i).ID()))
				}
				late := gs[2]
				within(t, longTimeout, "online", late.When().Online)
				execute(t, late, 1)
				waitForMembership(t, gs)
				lead(0)
				net.Isolate(2)
				net.Reset(0, 2)
				net.WaitFor("the end of the bond", func() bool { return len(gs[0].Status().Bonds) == 1 })
				for range 30 {
					execute(t, gs[0], 1)
				}
				time.Sleep(2 * time.Second) // the status shows the size of the log once per second
				net.WaitFor("a compaction", func() bool { s := gs[0].Status(); return s.LogCut && s.LogEntries <= 10 })
				if c.removed {
					net.WaitFor("the removal", func() bool { return len(gs[0].Members()) == 2 })
				}
				if !c.ample {
					heap.SetMiB(200)
				}
				resets := watch(t, late, groups.StateReset)
				net.Heal()
				net.WaitFor("Restore", restoring.Load)

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				res, err := late.Query(ctx, struct{}{}, groups.Weak)
				if c.ample {
					equal(t, "the old state", res.Value, 1)
					return
				}
				wantError(t, err, context.DeadlineExceeded)
				runtime.GC()
				equal(t, "the old state machine", old.Value(), nil)

				read := make(chan int64, 1)
				go func() {
					res, _ := late.Query(t.Context(), struct{}{}, groups.Weak)
					read <- res.Value
				}()
				if c.newLeader {
					lead(1)
				}
				if c.leaderLost {
					net.Isolate(0)
				}
				time.Sleep(10 * time.Second) // a new leader sends its entries
				resume()
				net.WaitFor("the read", func() bool { return len(read) > 0 })
				equal(t, "the read has seen data", <-read > 0, true)
				equal(t, "the new state", query(t, late, groups.Strong).Value, 31)
				equal(t, "the member has rejoined", len(resets()) > 0, c.removed)
			})
		})
	}
}
