package groups_test

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// Two of three members try to leave while the third is unreachable. At most one succeeds, so that the other keeps the
// state. The acknowledged commands are still there when the third member returns.
func TestLeaveNeedsQuorum(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.ExpectMembers(3))
		lead := leaderOf(t, gs)
		a, b, away := gs[lead], gs[(lead+1)%3], (lead+2)%3
		net.Isolate(away)
		time.Sleep(time.Second)
		execute(t, a, 5)
		agreed := 0
		for _, g := range []*counterGroup{b, a} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err := g.Leave(ctx)
			cancel()
			if err == nil {
				agreed++
				continue
			}
			wantError(t, err, context.DeadlineExceeded)
		}
		if agreed > 1 {
			t.Error("the last member that has the state left")
		}
		net.Heal()
		net.WaitFor("the third is back", func() bool { return gs[away].Status().Online && a.Status().Voters == 2 })
		for _, g := range []*counterGroup{a, gs[away]} {
			if res := query(t, g, groups.Strong); res.Value != 5 {
				t.Errorf("an acknowledged command was lost: %+v", res)
			}
		}
		execute(t, a, 1) // the handle is still usable
		if err := a.Leave(t.Context()); err != nil {
			t.Errorf("leave after the state was replicated: %v", err)
		}
		_, err := a.Execute(t.Context(), 1)
		wantError(t, err, groups.ErrClosed)
		net.WaitFor("the remaining member sees the departure", func() bool { return len(gs[away].Members()) == 1 })
	})
}

// slowRestorer is a snapCounter with a slow Restore.
type slowRestorer struct {
	*snapCounter
	delay time.Duration
}

func (s slowRestorer) Restore(r io.Reader) error {
	time.Sleep(s.delay)
	return s.snapCounter.Restore(r)
}

func joinSlowRestorer(t *testing.T, net *testnet.Sim, i int, key groups.Key, delay time.Duration) *counterGroup {
	t.Helper()
	g, err := groups.Join(net.Node(i), key, func() slowRestorer { return slowRestorer{newSnapCounter(), delay} }, groups.WithRetention(groups.Retention{Keep: 10, MaxEntries: 20}))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// startSlowRestorers starts an in-memory group of slowRestorers on all nodes, and waits until their logs are compacted.
func startSlowRestorers(t *testing.T, net *testnet.Sim, key groups.Key, delay time.Duration) (gs []*counterGroup) {
	for i := range net.Len() {
		gs = append(gs, joinSlowRestorer(t, net, i, key, delay))
	}
	waitForMembership(t, gs)
	for range 300 {
		execute(t, gs[0], 1)
	}
	net.WaitFor("the logs are compacted", func() bool {
		for _, g := range gs {
			if !g.Status().LogCut {
				return false
			}
		}
		return true
	})
	return gs
}

// An in-memory group survives a graceful rolling restart even if Restore takes longer than a normal departure. The last
// member with the state waits until another member has restored it.
func TestRollingRestartInMemoryKeepsState(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := startSlowRestorers(t, net, key, 20*time.Second)
		for i, g := range gs {
			if err := g.Close(); err != nil {
				t.Errorf("close member %d: %v", i, err)
			}
			gs[i] = joinSlowRestorer(t, net, i, key, 20*time.Second)
			time.Sleep(time.Second)
		}
		for i, g := range gs {
			if res := must(t, 2*time.Minute, "strong read", func(ctx context.Context) (groups.Result[int64], error) {
				return g.Query(ctx, struct{}{}, groups.Strong)
			}); res.Value != 300 {
				t.Errorf("member %d has %d of 300 acknowledged commands: %v", i, res.Value, g.Status())
			}
		}
	})
}

// The last member with the state is killed while two other members restore a snapshot that they have fully fetched.
// Both finish the restore.
func TestJoinersFinishWithoutSource(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := startSlowRestorers(t, net, key, 20*time.Second)
		for i, g := range gs[:2] {
			if err := g.Close(); err != nil {
				t.Errorf("close member %d: %v", i, err)
			}
			gs[i] = joinSlowRestorer(t, net, i, key, 20*time.Second)
		}
		time.Sleep(8 * time.Second)
		net.Kill(2)
		net.Restart(2)
		gs[2] = joinSlowRestorer(t, net, 2, key, 20*time.Second)
		for i, g := range gs {
			within(t, 3*time.Minute, "online", g.When().Online)
			if res := must(t, 3*time.Minute, "strong read", func(ctx context.Context) (groups.Result[int64], error) {
				return g.Query(ctx, struct{}{}, groups.Strong)
			}); res.Value < 290 {
				t.Errorf("member %d has %d of 300 acknowledged commands: %v", i, res.Value, g.Status())
			}
		}
	})
}

// Close returns ErrLastCopy if the only other member cannot restore the state.
func TestLastCopyIsAnError(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		a := joinSnapCounter(t, net.Node(0), key, new(snapFaults), smallRetention(0))
		within(t, time.Minute, "online", a.When().Online)
		for range 300 {
			execute(t, a, 1)
		}
		waitForCompaction(t, a)
		broken := new(snapFaults)
		broken.failRestores.Store(1000)
		joinSnapCounter(t, net.Node(1), key, broken, smallRetention(0))
		net.WaitFor("the other member retries Restore", func() bool { return broken.restores.Load() > 1 })
		if err := a.Close(); !errors.Is(err, groups.ErrLastCopy) {
			t.Errorf("Close returned %v, want ErrLastCopy", err)
		}
	})
}

// Leave is idempotent. It fails on a closed durable member, which is still a member.
func TestLeaveAfterClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		for range 3 {
			net.Add(mosaik.WithStorage(newFakeDisk()))
		}
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.ExpectMembers(3))
		for range 2 {
			if err := gs[0].Leave(t.Context()); err != nil {
				t.Errorf("leave: %v", err)
			}
		}
		if err := gs[1].Close(); err != nil {
			t.Fatal(err)
		}
		wantError(t, gs[1].Leave(t.Context()), groups.ErrClosed)
		equal(t, "members", len(gs[2].Members()), 2)
	})
}

// Close returns on a node that was killed.
func TestCloseAfterKill(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey())
		net.Kill(0)
		within(t, time.Minute, "close", func(ctx context.Context) error {
			closed := make(chan error, 1)
			go func() { closed <- gs[0].Close() }()
			select {
			case err := <-closed:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
}

// The only voter closes while an observer keeps submitting commands. The observer has all acknowledged commands, so
// nothing is lost and Close succeeds.
func TestCloseUnderLoadOfObserver(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		a := join(t, net.Node(0), key)
		within(t, time.Minute, "online", a.When().Online)
		o := join(t, net.Node(1), key, groups.WithPreference(groups.Observer))
		within(t, time.Minute, "online", o.When().Online)
		execute(t, a, 1000)
		net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond})
		ctx, stop := context.WithCancel(t.Context())
		var acked atomic.Int64
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for ctx.Err() == nil {
					if _, err := o.Execute(ctx, 1); err == nil {
						acked.Add(1)
					}
					time.Sleep(5 * time.Millisecond)
				}
			})
		}
		time.Sleep(time.Second)
		if err := a.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		time.Sleep(10 * time.Second)
		stop()
		wg.Wait()
		if res := query(t, o, groups.Strong); res.Value < 1000+acked.Load() {
			t.Errorf("sum is %d, want at least 1000+%d", res.Value, acked.Load())
		}
	})
}

// Close waits for a Leave that is transferring the last copy of the state.
func TestCloseDuringLeaveKeepsLastCopy(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := startSlowRestorers(t, net, key, 20*time.Second)
		gs[1].Close()
		gs[1] = joinSlowRestorer(t, net, 1, key, 20*time.Second)
		time.Sleep(time.Second)
		left := make(chan error, 1)
		go func() { left <- gs[0].Leave(t.Context()) }()
		time.Sleep(time.Second)
		if err := errors.Join(gs[0].Close(), <-left); err != nil {
			t.Error(err)
		}
		equal(t, "the sum", query(t, gs[1], groups.Strong).Value, 300)
	})
}

// A Leave that times out does not use up the time in which a closing network transfers the last copy of the state.
func TestNetworkCloseAfterLeaveTimeout(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := startSlowRestorers(t, net, key, 20*time.Second)
		gs[1].Close()
		gs[1] = joinSlowRestorer(t, net, 1, key, 20*time.Second)
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		left := make(chan error, 1)
		go func() { left <- gs[0].Leave(ctx) }()
		time.Sleep(time.Second)
		if err := net.Node(0).Close(); err != nil {
			t.Error(err)
		}
		wantError(t, <-left, context.DeadlineExceeded)
		equal(t, "the sum", query(t, gs[1], groups.Strong).Value, 300)
	})
}

// slowClosingDisk takes 20 s to close a log that has been used.
type slowClosingDisk struct{ *fakeDisk }

type slowClosingLog struct {
	logstore.Log
	used *atomic.Bool
}

func (l slowClosingLog) Submit(b logstore.Batch) (uint64, bool, error) {
	l.used.Store(true)
	return l.Log.Submit(b)
}

func (d slowClosingDisk) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := d.fakeDisk.Open(group, notify)
	return slowClosingLog{l, new(atomic.Bool)}, err
}

func (l slowClosingLog) Close() error {
	if l.used.Load() {
		time.Sleep(20 * time.Second)
	}
	return nil
}

// Close reports that a concurrent Leave is still using the store.
func TestCloseDuringLogDeletion(t *testing.T) {
	simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
		node := net.Add(mosaik.WithStorage(slowClosingDisk{newFakeDisk()}))
		g := join(t, node, groups.RandomKey())
		within(t, time.Minute, "online", g.When().Online)
		execute(t, g, 1)
		left := make(chan error, 1)
		go func() { left <- g.Leave(t.Context()) }()
		time.Sleep(time.Second)
		wantError(t, g.Close(), groups.ErrMachineBusy)
		wantError(t, <-left, groups.ErrMachineBusy)
		time.Sleep(5 * time.Minute) // the deletion finishes in the background
	})
}
