package groups_test

import (
	"context"
	"errors"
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
	"github.com/mosaik-go/mosaik/testnet"
)

// hangingStore is an in-memory store that accepts writes without confirming them while hangs is set.
type hangingStore struct {
	logstore.Store
	hangs   atomic.Bool
	mu      sync.Mutex
	pending []func() // confirmations of the writes submitted during the hang
}

func newHangingStore() *hangingStore { return &hangingStore{Store: logstore.Memory()} }

func (s *hangingStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	return &hangingLog{l, s, notify, 0}, err
}

// resume ends the hang and confirms the pending writes.
func (s *hangingStore) resume() {
	s.hangs.Store(false)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, confirm := range s.pending {
		confirm()
	}
	s.pending = nil
}

type hangingLog struct {
	logstore.Log
	store  *hangingStore
	notify func(uint64, error)
	seq    uint64
}

func (l *hangingLog) Submit(b logstore.Batch) (uint64, bool, error) {
	_, _, err := l.Log.Submit(b)
	l.seq++
	if !l.store.hangs.Load() {
		return l.seq, true, err
	}
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	l.store.pending = append(l.store.pending, func(seq uint64) func() { return func() { l.notify(seq, nil) } }(l.seq))
	return l.seq, false, err
}

// When the leader's disk hangs, another member becomes the leader within seconds, and a new node takes over the vote.
// The affected member and the new leader both report the stall.
func TestHungDiskIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		bad, log, others, reg := newHangingStore(), new(logBuffer), new(logBuffer), prometheus.NewRegistry()
		net.Add(mosaik.WithStorage(bad), mosaik.WithLogger(log.logger()), mosaik.WithMetrics(reg))
		net.Add(mosaik.WithLogger(others.logger()))
		net.Add(mosaik.WithLogger(others.logger()))
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		gs := joinAll(t, net.Net, key)
		net.WaitFor("node 0 leads three voters", func() bool {
			gs[1].LeadershipTransfer(t.Context(), net.Node(0).ID())
			return gs[0].IsLeader() && gs[0].Status().Voters == 3
		})
		equal(t, "metric at first", metric(t, reg, "mosaik_groups_disk_stalled_seconds"), 0)

		bad.hangs.Store(true)
		execute(t, gs[1], 1)
		within(t, 5*time.Second, "another leader", gs[0].When().IsFollower)
		execute(t, gs[2], 1)
		time.Sleep(5 * time.Second)
		const want = "waiting for the disk of this member; the disk has confirmed no write for "
		if st := gs[0].Status(); st.Online || !strings.Contains(st.Reason, want) {
			t.Errorf("the node with the disk: %v", st)
		}
		if s := metric(t, reg, "mosaik_groups_disk_stalled_seconds"); s < 6 || s > 12 {
			t.Errorf("the metric is %v s", s)
		}
		equal(t, "voters that may fail, according to the stalled node", metric(t, reg, "mosaik_groups_voters_expendable"), 0)
		if n := log.count(`"level":"WARN"`, "the disk does not confirm writes"); n != 1 {
			t.Errorf("%d warnings on the node with the disk", n)
		}
		if n := others.count(`"level":"WARN"`, "does not confirm writes", net.Node(0).ID().Short()); n != 1 {
			t.Errorf("%d warnings on the leader", n)
		}
		leader := gs[1]
		if gs[2].IsLeader() {
			leader = gs[2]
		}
		if st := leader.Status().String(); !strings.Contains(st, "voter "+net.Node(0).Discovery().Describe(net.Node(0).ID())+" is connected, and its disk has confirmed no writes for ") {
			t.Errorf("the leader: %s", st)
		}

		fresh := join(t, net.Add(), key)
		net.DiscoverAll(t.Context())
		net.WaitFor("the new node has the vote", func() bool {
			voters := 0
			for _, m := range fresh.Members() {
				if m.Voter && m.Peer != net.Node(0).ID() {
					voters++
				}
			}
			return voters == 3
		})
		execute(t, fresh, 1)

		// Calls on the stalled node fail and report the cause.
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_, err := gs[0].Execute(ctx, 1)
		wantError(t, err, groups.ErrStuck)
		if !strings.Contains(err.Error(), "its disk is stalled") {
			t.Errorf("execute on the node with the disk: %v", err)
		}
	})
}

// Calls without a deadline fail within Patience (10 s) on a member whose disk hangs, and on other members if the quorum
// depends on that disk. Those members go offline and report the cause. They recover when the disk resumes.
func TestCallsFailWhenDisksHang(t *testing.T) {
	t.Parallel()
	const needed = "commands cannot be committed: the disks of 1 of "
	for name, c := range map[string]struct{ nodes, leader, hung int }{
		"the only voter":       {1, 0, 0},
		"one of two leads":     {2, 0, 0},
		"one of two follows":   {2, 0, 1},
		"one of three leads":   {3, 0, 0},
		"one of three follows": {3, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net, bad := testnet.Simulated(t, 0), newHangingStore()
				for i := range c.nodes {
					if i == c.hung {
						net.Add(mosaik.WithStorage(bad))
					} else {
						net.Add()
					}
				}
				net.DiscoverAll(t.Context())
				gs := joinAll(t, net.Net, groups.RandomKey())
				within(t, 10*time.Second, "transfer", ctxArg(gs[0].LeadershipTransfer, net.Node(c.leader).ID()))
				bad.hangs.Store(true)
				for round := range 3 {
					for i, g := range gs {
						startTime := time.Now()
						_, err := g.Execute(t.Context(), 1)
						_, queried := g.Query(t.Context(), struct{}{}, groups.Strong)
						if took := time.Since(startTime); took > 21*time.Second {
							t.Errorf("round %d: two calls on node %d took %v: %v, %v", round, i, took, err, queried)
						}
						st := g.Status()
						switch works := c.nodes > 2 && i != c.hung; {
						case works != (err == nil) || works != st.Online:
							t.Errorf("round %d on node %d: %v; %v", round, i, err, st)
						case !works && !errors.Is(err, groups.ErrNotApplied) && !errors.Is(err, groups.ErrOutcomeUnknown):
							t.Errorf("round %d on node %d: %v", round, i, err)
						case !works && i != c.hung && !strings.Contains(st.Reason, needed):
							t.Errorf("round %d: node %d reports %s", round, i, st.Reason)
						}
					}
				}
				bad.resume()
				for _, g := range gs {
					within(t, 20*time.Second, "online", g.When().Online)
					execute(t, g, 1)
				}
			})
		})
	}
}

// Any other member can remove a connected member whose disk hangs. The removed member rejoins when its disk resumes.
func TestRemoveMemberWithHungDisk(t *testing.T) {
	t.Parallel()
	for by := range 2 {
		synctest.Test(t, func(t *testing.T) {
			net, bad := testnet.Simulated(t, 2), newHangingStore()
			net.Add(mosaik.WithStorage(bad))
			net.DiscoverAll(t.Context())
			gs, peer := joinAll(t, net.Net, groups.RandomKey()), net.Node(2).ID()
			within(t, 10*time.Second, "transfer", ctxArg(gs[0].LeadershipTransfer, net.Node(0).ID()))
			err := gs[by].RemoveMember(t.Context(), peer)
			wantError(t, err, groups.ErrNotApplied)
			if !strings.Contains(err.Error(), "is connected") {
				t.Errorf("before: %v", err)
			}
			bad.hangs.Store(true)
			execute(t, gs[0], 1)
			net.WaitFor("the stall is detected", func() bool {
				return slices.ContainsFunc(gs[by].Members(), func(m groups.Member) bool { return m.Peer == peer && !m.Stalled.IsZero() })
			})
			within(t, 3*time.Second, "removal", ctxArg(gs[by].RemoveMember, peer))
			time.Sleep(20 * time.Second)
			if st := gs[by].Status(); len(st.Members) != 2 || st.Voters != 2 {
				t.Errorf("after the removal: %v", st)
			}
			bad.resume()
			net.WaitFor("all three vote", func() bool { return gs[2].Status().Online && gs[2].Status().Voters == 3 })
			equal(t, "sum", query(t, gs[2], groups.Strong).Value, 1)
		})
	}
}

// A member that is partitioned or loses power is not reported as having a stalled disk.
func TestUnreachableMemberIsNotStalled(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*testnet.Sim, int){
		"partition": func(net *testnet.Sim, i int) { net.Isolate(i) },
		"power":     func(net *testnet.Sim, i int) { net.PowerOff(i) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net, log := testnet.Simulated(t, 0), new(logBuffer)
				for range 3 {
					net.Add(mosaik.WithLogger(log.logger()))
				}
				net.DiscoverAll(t.Context())
				gs := joinAll(t, net.Net, groups.RandomKey())
				within(t, 10*time.Second, "transfer", ctxArg(gs[0].LeadershipTransfer, net.Node(0).ID()))
				lose(net, 1)
				for range 80 {
					execute(t, gs[0], 1)
					for _, m := range gs[0].Members() {
						if !m.Stalled.IsZero() {
							t.Fatal(m)
						}
					}
					time.Sleep(100 * time.Millisecond)
				}
				net.Heal()
				execute(t, gs[0], 1)
				equal(t, "lines about disks", log.count("disk"), 0)
			})
		})
	}
}
