package groups_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// gatedStore is an in-memory store with lasting images, in which one method blocks until resume is called.
type gatedStore struct {
	logstore.Store
	method  atomic.Value // name of that method
	blocked atomic.Int32 // number of calls that have blocked
	gate    chan struct{}
	resume  func()
}

func newGatedStore() *gatedStore {
	s := &gatedStore{Store: logstore.Memory(), gate: make(chan struct{})}
	s.resume = sync.OnceFunc(func() { close(s.gate) })
	return s
}

func (s *gatedStore) enter(method string) {
	if s.method.Load() == method {
		s.blocked.Add(1)
		<-s.gate
	}
}

func (s *gatedStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	return gatedLog{l, s}, err
}

type gatedLog struct {
	logstore.Log
	store *gatedStore
}

func (l gatedLog) Images() logstore.Images {
	return gatedImages{lastingImages{Images: l.Log.Images()}, l.store}
}

func (l gatedLog) Submit(b logstore.Batch) (uint64, bool, error) {
	l.store.enter("Submit")
	return l.Log.Submit(b)
}

func (l gatedLog) Close() error {
	l.store.enter("Close")
	return l.Log.Close()
}

type gatedImages struct {
	logstore.Images
	store *gatedStore
}

func (im gatedImages) Drop(name uint64) error {
	im.store.enter("Drop")
	return im.Images.Drop(name)
}

func (im gatedImages) Open(name uint64) (logstore.Image, error) {
	im.store.enter("Open")
	return im.Images.Open(name)
}

// gatedListStore is a durable gatedStore that can list its groups.
type gatedListStore struct{ *gatedStore }

func (gatedListStore) Durable() bool { return true }

func (s gatedListStore) Groups() ([]id.ID, error) {
	s.enter("Groups")
	return nil, nil
}

// lastingPair returns a network of two nodes that store their snapshots.
func lastingPair(t *testing.T) *testnet.Sim {
	net := testnet.Simulated(t, 0)
	for range 2 {
		net.Add(mosaik.WithStorage(newGatedStore()))
	}
	return net
}

// startGatedGroup starts three members with a compacted log. The last member has the store and the options.
func startGatedGroup(t *testing.T, store *gatedStore, opts ...mosaik.Option) (*testnet.Sim, []*counterGroup) {
	net := lastingPair(t)
	net.Add(append(opts, mosaik.WithStorage(store))...)
	_, _, gs, _ := startCompactedGroupOn(t, net.Net, smallRetention(64))
	return net, gs
}

// A member stays current while its store blocks in deleting a snapshot, or in opening the snapshot that it has fetched.
func TestBlockedImagesDoNotBlockMember(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Drop", "Open"} {
		synctest.Test(t, func(t *testing.T) {
			net, store := lastingPair(t), newGatedStore()
			defer store.resume()
			store.method.Store(method)
			_, key, _, _ := startCompactedGroupOn(t, net.Net, smallRetention(64))
			g := joinSnapCounter(t, net.Add(mosaik.WithStorage(store)), key, new(snapFaults), smallRetention(64))
			net.DiscoverAll(t.Context())
			within(t, time.Minute, "online", g.When().Online)
			for range 100 {
				execute(t, g, 1)
				time.Sleep(500 * time.Millisecond)
			}
			if store.blocked.Load() == 0 || !g.Status().Ready {
				t.Errorf("%d calls of %s have blocked: %v", store.blocked.Load(), method, g.Status())
			}
		})
	}
}

// A member whose log blocks goes offline, lets its callers return, and continues when the log does.
func TestBlockedLogIsReported(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, leader := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			store, reg := newGatedStore(), prometheus.NewRegistry()
			defer store.resume()
			net, gs := startGatedGroup(t, store, mosaik.WithMetrics(reg))
			g := gs[2]
			within(t, 10*time.Second, "transfer", ctxArg(gs[0].LeadershipTransfer, net.Node(leader).ID()))
			sum := execute(t, g, 0).Value
			events := watch(t, g, groups.WentOffline, groups.WentOnline)
			briefly := func(call func(context.Context) error) error {
				ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
				defer cancel()
				start := time.Now()
				err := call(ctx)
				if took := time.Since(start); err == nil || took > 600*time.Millisecond {
					t.Errorf("a call with a deadline has returned %v after %v", err, took)
				}
				return err
			}
			add := func(ctx context.Context, amount int64) error {
				_, err := g.Execute(ctx, amount)
				return err
			}

			store.method.Store("Submit")
			start, inFlight := time.Now(), make(chan error, 1)
			go func() { inFlight <- add(t.Context(), 0) }()
			wantError(t, briefly(ctxArg(add, 0)), groups.ErrOutcomeUnknown, context.DeadlineExceeded)
			wantError(t, briefly(g.Verify), context.DeadlineExceeded)
			wantError(t, briefly(g.Leave), context.DeadlineExceeded)
			within(t, 3300*time.Millisecond-time.Since(start), "offline", g.When().Offline)
			synctest.Wait()
			if st := g.Status(); st.Ready || g.IsLeader() || !strings.Contains(st.Reason, "is blocked") {
				t.Errorf("status: %v", st)
			}
			equal(t, "code", net.Node(2).Status().Groups[0].Code, status.CodeMemberBlocked)
			equal(t, "blocked seconds", metric(t, reg, "mosaik_groups_blocked_seconds"), 3)
			equal(t, "online metric", metric(t, reg, "mosaik_groups_online"), 0)
			wantError(t, briefly(ctxArg(add, 1)), groups.ErrNotApplied)
			_, err := g.Query(t.Context(), struct{}{}, groups.Strong)
			wantError(t, err, groups.ErrStuck)
			wantError(t, <-inFlight, groups.ErrStuck, groups.ErrOutcomeUnknown)
			wantError(t, add(t.Context(), 1), groups.ErrStuck, groups.ErrNotApplied)
			execute(t, gs[0], 10)

			store.resume()
			within(t, 20*time.Second, "online", g.When().Online)
			net.WaitFor("the member accepts commands", func() bool { return add(t.Context(), 0) == nil })
			equal(t, "sum", query(t, g, groups.Strong).Value, sum+10)
			equal(t, "blocked seconds", metric(t, reg, "mosaik_groups_blocked_seconds"), 0)
			synctest.Wait()
			got := events()
			changes := slices.CompactFunc(slices.Clone(got), func(a, b groups.Event) bool { return a.Kind == b.Kind })
			if len(got) < 2 || got[0].Kind != groups.WentOffline || len(changes) != len(got) {
				t.Errorf("events: %v", got)
			}
		})
	}
}

// Network.Close keeps its limit while the store blocks.
func TestCloseWhileStoreBlocks(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Submit", "Drop", "Close"} {
		synctest.Test(t, func(t *testing.T) {
			store := newGatedStore()
			defer store.resume()
			net, gs := startGatedGroup(t, store)
			within(t, 10*time.Second, "transfer", ctxArg(gs[0].LeadershipTransfer, net.Node(0).ID()))
			store.method.Store(method)
			for method != "Close" && store.blocked.Load() == 0 {
				execute(t, gs[0], 1)
				time.Sleep(100 * time.Millisecond)
			}
			defer time.AfterFunc(11*time.Second, store.resume).Stop()
			err := net.Node(2).Close()
			wantError(t, err, groups.ErrMachineBusy)
			if !strings.Contains(err.Error(), "check the disk") {
				t.Errorf("blocked in %s: %v", method, err)
			}
			store.resume()
			net.Kill(2) // the test network must not report the error again
		})
	}
}

// A Join that blocks in a new store delays neither the status nor Network.Close.
func TestJoinBlockedInStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		node, store := net.Node(0), gatedListStore{newGatedStore()}
		within(t, time.Minute, "online", join(t, node, groups.RandomKey()).When().Online)
		store.method.Store("Groups")
		joined := make(chan error)
		go func() {
			_, err := groups.Join(node, groups.RandomKey(), newCounter, groups.WithStorage(store))
			joined <- err
		}()
		synctest.Wait()
		equal(t, "groups", len(node.Status().Groups), 1)
		err := node.Close()
		store.resume()
		wantError(t, err, groups.ErrMachineBusy)
		net.Kill(0) // the test network must not report the error again
		wantError(t, <-joined, groups.ErrClosed)
	})
}

// Requests in flight fail when the member stays blocked, long before their deadline.
func TestRequestsOnBlockedMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := newGatedStore()
		defer store.resume()
		net, gs := startGatedGroup(t, store)
		store.method.Store("Submit")
		go gs[0].Execute(t.Context(), 1)
		net.WaitFor("the blocked call", func() bool { return store.blocked.Load() > 0 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		errs := make(chan error, 2)
		go func() { errs <- gs[2].Configure(ctx, groups.ExpectMembers(3)) }()
		go func() { errs <- gs[2].LeadershipTransfer(ctx, net.Node(1).ID()) }()
		synctest.Wait()
		left := gs[2].Leave(ctx)
		for range 2 {
			wantError(t, <-errs, groups.ErrStuck, groups.ErrOutcomeUnknown)
		}
		wantError(t, left, groups.ErrStuck)
		equal(t, "context", ctx.Err(), nil)
	})
}

// Closing a group or a network does not wait for the deadline of a Leave that the store blocks.
func TestCloseInterruptsBlockedLeave(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Submit", "Close"} {
		for _, network := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				store := newGatedStore()
				defer store.resume()
				net, gs := startGatedGroup(t, store)
				store.method.Store(method)
				left := make(chan error, 1)
				go func() { left <- gs[2].Leave(t.Context()) }()
				net.WaitFor("the blocked call", func() bool { return store.blocked.Load() > 0 })
				stop, limit := gs[2].Close, 7*time.Second
				if network {
					stop, limit = net.Node(2).Close, 11*time.Second
				}
				start := time.Now()
				err := stop()
				if took := time.Since(start); took > limit {
					t.Errorf("blocked in %s: Close has returned %v after %v, want at most %v", method, err, took, limit)
				}
				wantError(t, <-left, groups.ErrMachineBusy)
				store.resume()
				net.Kill(2)
			})
		}
	}
}

func TestJoinWaitsForSlowLogClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node, key, store := testnet.Simulated(t, 1).Node(0), groups.RandomKey(), newGatedStore()
		defer store.resume()
		g := join(t, node, key, groups.WithStorage(store))
		store.method.Store("Close")
		wantError(t, g.Close(), groups.ErrMachineBusy)
		_, err := groups.Join(node, key, newCounter, groups.WithStorage(store))
		wantError(t, err, groups.ErrMachineBusy)
		equal(t, "the error names the store", strings.Contains(err.Error(), "store"), true)
		time.AfterFunc(7*time.Second, store.resume)
		join(t, node, key, groups.WithStorage(store))
	})
}

func TestLeaveWaitsForSlowLogClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := newGatedStore()
		defer store.resume()
		_, gs := startGatedGroup(t, store)
		store.method.Store("Close")
		time.AfterFunc(4*time.Second, store.resume)
		within(t, time.Second, "leave", gs[2].Leave)
	})
}
