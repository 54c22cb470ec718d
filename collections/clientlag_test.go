package collections_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// delayedStore is an in-memory store for one group, which confirms each write after a delay.
type delayedStore struct {
	logstore.Store
	delay atomic.Int64 // in nanoseconds; a change also applies to the writes in flight

	mu        sync.Mutex
	notify    func(uint64, error)
	confirmed uint64
	pending   []time.Time // when the unconfirmed writes were submitted
}

func (s *delayedStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notify = notify
	l, err := s.Store.Open(group, notify)
	return delayedLog{l, s}, err
}

func (s *delayedStore) run(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		s.mu.Lock()
		for len(s.pending) > 0 && time.Since(s.pending[0]) >= time.Duration(s.delay.Load()) {
			s.pending, s.confirmed = s.pending[1:], s.confirmed+1
			s.notify(s.confirmed, nil)
		}
		s.mu.Unlock()
	}
}

type delayedLog struct {
	logstore.Log
	store *delayedStore
}

func (l delayedLog) Submit(b logstore.Batch) (uint64, bool, error) {
	_, _, err := l.Log.Submit(b)
	s := l.store
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = append(s.pending, time.Now())
	return s.confirmed + uint64(len(s.pending)), false, err
}

// withDelayedFollower runs a test on three members of the map "m", in which the key "load" changes ten times per second. Node 2 is
// a follower whose disk setDelay controls. Node 3 has no replica, and reaches only node 2 until the test calls Heal.
func withDelayedFollower(t *testing.T, do func(t *testing.T, net *testnet.Sim, follower *collections.Map[string, int], setDelay func(time.Duration))) {
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		store := &delayedStore{Store: logstore.Memory()}
		startGoroutine(t, store.run)
		open := func(i int, opts ...collections.Option) *collections.Map[string, int] {
			return must(collections.NewMap[string, int](net.Node(i), "m", append(opts, collections.ExpectMembers(3))...))
		}
		writer, _ := open(0), open(1)
		waitOnline(t, writer)
		follower := open(2, collections.WithStorage(store))
		defer follower.Close()
		defer store.delay.Store(0)
		net.WaitFor("three voters", func() bool { return follower.Status().Online && follower.Status().Group.Voters == 3 })
		defer startGoroutine(t, func(ctx context.Context) {
			for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				_, _ = writer.Add(ctx, "load", 1)
			}
		})()
		net.Cut(3, 0)
		net.Cut(3, 1)
		do(t, net, follower, func(d time.Duration) { store.delay.Store(int64(d)) })
	})
}

// A client that only watches has no calls that could stall, so it depends on the member's report.
func TestWatchLeavesLaggingMember(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]int{"local": 2, "remote": 3} {
		t.Run(name, func(t *testing.T) {
			withDelayedFollower(t, func(t *testing.T, net *testnet.Sim, _ *collections.Map[string, int], setDelay func(time.Duration)) {
				c := connectCounters(t, net.Node(node))
				net.Heal()
				var watched atomic.Int64
				startGoroutine(t, func(ctx context.Context) {
					for change := range c.Watch(ctx, 0) {
						if last := watched.Swap(int64(change.New)); last != 0 && change.New != int(last)+1 {
							t.Errorf("Watch delivered %+v after %d", change, last)
						}
					}
				})
				time.Sleep(time.Second)
				expect(t, "2")(memberOf(net, c))
				setDelay(2 * time.Second)
				time.Sleep(5 * time.Second)
				latest, _, err := connectCounters(t, net.Node(0)).Get(t.Context(), "load")
				if err != nil || int(watched.Load()) < latest-2 {
					t.Errorf("the watch has %d of %d changes: %v", watched.Load(), latest, err)
				}
			})
		})
	}
}

// A write in flight at a local replica continues at another member, which needs a key for the passive client of an HTTP server.
func TestWriteInFlightLeavesHungDisk(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]collections.Option{"default": nil, "passive": {passive}} {
		t.Run(name, func(t *testing.T) {
			withDelayedFollower(t, func(t *testing.T, net *testnet.Sim, follower *collections.Map[string, int], setDelay func(time.Duration)) {
				ctx, c := t.Context(), connectCounters(t, net.Node(2), opts...)
				mustWrite[int](t)(c.Add(collections.WithIdempotencyKey(ctx, "activates"), "n", 1))
				setDelay(time.Hour)
				limited, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				if name == "passive" {
					limited = collections.WithIdempotencyKey(limited, "moves")
				}
				expect(t, "2 true")(brief(c.Add(limited, "n", 1)))
				setDelay(0)
				expect(t, "3 true")(brief(follower.Add(ctx, "n", 1)))
			})
		})
	}
}

// An HTTP write without a key needs no deduplication record at a local replica, and therefore is not repeated elsewhere.
func TestUnkeyedPassiveWriteUsesNoSlot(t *testing.T) {
	t.Parallel()
	withDelayedFollower(t, func(t *testing.T, net *testnet.Sim, _ *collections.Map[string, int], setDelay func(time.Duration)) {
		c := connectCounters(t, net.Node(2), passive)
		mustWrite[int](t)(c.Add(collections.WithIdempotencyKey(t.Context(), "activates"), "n", 1))
		setDelay(time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := c.Add(ctx, "n", 1); !errors.Is(err, groups.ErrOutcomeUnknown) {
			t.Errorf("got %v, want an unknown outcome", err)
		}
	})
}

func TestLaggingMemberRemainsUsable(t *testing.T) {
	t.Parallel()
	withDelayedFollower(t, func(t *testing.T, net *testnet.Sim, follower *collections.Map[string, int], setDelay func(time.Duration)) {
		setDelay(2 * time.Second)
		net.WaitFor("the lag", func() bool { return follower.Status().Group.Lagging })
		expect(t, "1 false")(brief(connectCounters(t, net.Node(3)).Add(t.Context(), "n", 1)))
		expect(t, "2 true")(brief(follower.Add(t.Context(), "n", 1)))
		expect(t, "2 true")(follower.Get("n"))
	})
}

// A client ignores short recoveries of the local replica.
func TestClientReturnsToRecoveredReplica(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withDelayedFollower(t, func(t *testing.T, net *testnet.Sim, follower *collections.Map[string, int], setDelay func(time.Duration)) {
		c := connectCounters(t, net.Node(2))
		for _, healthyFor := range []time.Duration{10 * time.Second, 31 * time.Second} {
			setDelay(2 * time.Second)
			net.WaitFor("the lag", func() bool { return follower.Status().Group.Lagging && !c.Connection().Local })
			setDelay(0)
			net.WaitFor("the recovery", func() bool { return follower.Status().Group.Ready })
			time.Sleep(healthyFor)
			expect(t, fmt.Sprint(healthyFor > 30*time.Second))(c.Connection().Local)
		}
	})
}
