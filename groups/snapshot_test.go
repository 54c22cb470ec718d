package groups_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// slowBootstrap gives a joining member enough time to discover the group, even on a busy host, before it bootstraps.
var slowBootstrap = groups.WithConsensus(groups.Consensus{
	Heartbeat: 100 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond, BootstrapDelay: 2 * time.Second,
	Patience: longTimeout,
})

// startCompactedGroup starts a group of n snapCounters, executes commands, and waits until all logs are compacted. It
// also returns the sum of the commands.
func startCompactedGroup(t testing.TB, n int, faults ...*snapFaults) (*testnet.Net, groups.Key, []*counterGroup, int64) {
	t.Helper()
	return startCompactedGroupWith(t, n, smallRetention(64), faults...)
}

func startCompactedGroupWith(t testing.TB, n int, retention groups.Option, faults ...*snapFaults) (*testnet.Net, groups.Key, []*counterGroup, int64) {
	t.Helper()
	return startCompactedGroupOn(t, vtime.Net(t, n), retention, faults...)
}

// startCompactedGroupOn is like startCompactedGroupWith, on all nodes of an existing network.
func startCompactedGroupOn(t testing.TB, net *testnet.Net, retention groups.Option, faults ...*snapFaults) (*testnet.Net, groups.Key, []*counterGroup, int64) {
	t.Helper()
	net.DiscoverAll(t.Context())
	key, n := groups.RandomKey(), len(net.Nodes())
	gs := make([]*counterGroup, n)
	for i := range gs {
		f := new(snapFaults)
		if i < len(faults) && faults[i] != nil {
			f = faults[i]
		}
		gs[i] = joinSnapCounter(t, net.Node(i), key, f, slowBootstrap, retention)
	}
	for _, g := range gs {
		within(t, bootstrapTimeout(), "online", g.When().Online)
	}
	waitForMembership(t, gs)
	sum := int64(0)
	for i := range int64(100) {
		sum = execute(t, gs[i%int64(n)], i).Value
	}
	for _, g := range gs {
		waitForCompaction(t, g)
	}
	return net, key, gs, sum
}

// watch collects a member's events of the given kinds. The returned function returns the events so far.
func watch[C, Q, R any](t testing.TB, g *groups.Group[C, Q, R], kinds ...groups.EventKind) func() []groups.Event {
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var got []groups.Event
	var wg sync.WaitGroup
	events := g.Events(ctx)
	wg.Go(func() {
		for ev := range events {
			for _, k := range kinds {
				if ev.Kind == k {
					mu.Lock()
					got = append(got, ev)
					mu.Unlock()
				}
			}
		}
	})
	t.Cleanup(func() { cancel(); wg.Wait() })
	return func() []groups.Event {
		mu.Lock()
		defer mu.Unlock()
		return append([]groups.Event(nil), got...)
	}
}

// eventually polls ok until it returns true, and fails the test after a timeout.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(scaledTimeout(20 * time.Second)); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// awaitLeader waits until a member is the leader and returns its index. On a busy host the leader can change at any
// time.
func awaitLeader(t testing.TB, gs []*counterGroup) int {
	t.Helper()
	eventually(t, "a leader", func() bool {
		return slices.ContainsFunc(gs, func(g *counterGroup) bool { return g.IsLeader() })
	})
	return leaderOf(t, gs)
}

// A new member fetches a snapshot from several members, and its log continues from the snapshot. Its own calls, the
// calls of other members and strong reads are correct from the start.
func TestJoinWithState(t *testing.T) {
	t.Parallel()
	// in real time, one member can send the whole snapshot before another is scheduled
	synctest.Test(t, testJoinWithState)
}

func testJoinWithState(t *testing.T) {
	sim := testnet.Simulated(t, 3, testnet.Links(testnet.Link{Delay: 5 * time.Millisecond}))
	net, key, gs, sum := startCompactedGroupOn(t, sim.Net, smallRetention(64))
	net.Add()
	net.DiscoverAll(t.Context())
	f := new(snapFaults)
	late := joinSnapCounter(t, net.Node(3), key, f, slowBootstrap, smallRetention(64))
	fetched := watch(t, late, groups.StateFetched)
	within(t, bootstrapTimeout(), "online", late.When().Online)
	equal(t, "committed", late.Committed(), 100)
	equal(t, "weak", query(t, late, groups.Weak), groups.Result[int64]{Value: sum, Index: 100})
	equal(t, "strong", query(t, late, groups.Strong), groups.Result[int64]{Value: sum, Index: 100})
	equal(t, "own call", execute(t, late, 7), groups.Result[int64]{Value: sum + 7, Index: 101})
	equal(t, "another's call", execute(t, gs[1], 3), groups.Result[int64]{Value: sum + 10, Index: 102})
	if f.restores.Load() == 0 {
		t.Error("joined without the state")
	}
	eventually(t, "event of the fetch", func() bool { return len(fetched()) > 0 })
	if reason := fetched()[0].Reason; !strings.Contains(reason, "from 2 members") && !strings.Contains(reason, "from 3 members") {
		t.Errorf("fetched %s, want from both followers", reason)
	}
	waitForMembership(t, append(gs, late))
}

// The group keeps executing commands while a new member fetches a snapshot, and the new member catches up completely.
//
// defects: 39
func TestJoinWithStateUnderLoad(t *testing.T) {
	tier.Need(t, tier.CI, "it executes tens of thousands of commands")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		// Retain the entries that arrive during the fetch. Earlier compaction would make the new member start over.
		retention := groups.WithRetention(groups.Retention{Keep: 10, MaxEntries: 10_000, Chunk: 1000})
		net, key, gs, _ := startCompactedGroupWith(t, 3, retention)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for _, g := range gs {
			for range 8 {
				wg.Go(func() {
					for ctx.Err() == nil {
						if _, err := g.ExecuteMany(ctx, 1, 1, 1, 1, 1, 1, 1, 1); err != nil && ctx.Err() == nil {
							t.Errorf("execute: %v", err)
							return
						}
						time.Sleep(time.Millisecond) // leaves CPU time for the handshakes on a busy host
					}
				})
			}
		}
		net.Add()
		net.DiscoverAll(t.Context())
		started := gs[0].Committed()
		startTime := time.Now()
		f := new(snapFaults)
		late := joinSnapCounter(t, net.Node(3), key, f, slowBootstrap, retention)
		within(t, longTimeout, "online", late.When().Online)
		time.Sleep(time.Second)
		rate := float64(gs[0].Committed()-started) / time.Since(startTime).Seconds()
		cancel()
		wg.Wait()
		t.Logf("%.0f commands/s while a member joined", rate)
		last := execute(t, gs[0], 0)
		waitForIndex(t, late, last.Index)
		// Canceled calls may still be applied. Each of their commands adds one to both the value and the index.
		got := query(t, late, groups.Weak)
		equal(t, "value beyond the index", got.Value-int64(got.Index), last.Value-int64(last.Index))
		if f.restores.Load() == 0 {
			t.Error("joined without the state")
		}
	})
}

// A member whose snapshot differs from the leader's is reported and otherwise harmless. The snapshot is fetched from
// the members that match, here only the leader.
//
// defects: 41
func TestDivergingSnapshotsAreReported(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		faults := []*snapFaults{{}, {diverge: true}, {diverge: true}}
		net, key, gs, sum := startCompactedGroup(t, 3, faults...)
		var reports []func() []groups.Event
		for _, g := range gs {
			reports = append(reports, watch(t, g, groups.StateDiverged))
		}
		net.Add()
		net.DiscoverAll(t.Context())
		late := joinSnapCounter(t, net.Node(3), key, &snapFaults{}, slowBootstrap, smallRetention(64))
		within(t, longTimeout, "online", late.When().Online)
		equal(t, "value", query(t, late, groups.Weak).Value, sum)
		// The members that differ from the leader emit the event, whichever member is the leader.
		reported := func(i int) bool { return len(reports[i]()) > 0 }
		eventually(t, "reports", func() bool { return reported(0) || reported(1) && reported(2) })
		for i, g := range gs {
			eventually(t, "a note on exactly the diverged members", func() bool {
				return strings.Contains(g.Status().Note, "may have diverged from the group: the state after") == reported(i)
			})
		}
	})
}

// Failed calls of Snapshot and Restore are retried.
//
// defects: 38
func TestFailedSnapshotsAreRetried(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		shared := new(snapFaults)
		net, key, _, sum := startCompactedGroup(t, 3, shared, shared, shared)
		shared.failSnapshot.Store(true)
		net.Add()
		net.DiscoverAll(t.Context())
		f := new(snapFaults)
		f.failRestores.Store(2)
		late := joinSnapCounter(t, net.Node(3), key, f, slowBootstrap, smallRetention(64))
		failed := watch(t, late, groups.FetchFailed)
		eventually(t, "catching up", func() bool { return strings.Contains(late.Status().Reason, "catching up") })
		time.Sleep(300 * time.Millisecond) // let Snapshot fail a few times
		if late.Status().Online {
			t.Fatal("online without the state")
		}
		shared.failSnapshot.Store(false)
		eventually(t, "a failed restore", func() bool {
			st := late.Status()
			return st.Online || strings.Contains(st.Reason, "injected restore failure")
		})
		within(t, longTimeout, "online", late.When().Online)
		equal(t, "value", query(t, late, groups.Weak).Value, sum)
		if n := f.restores.Load(); n < 3 {
			t.Errorf("%d calls of Restore, want at least 3", n)
		}
		eventually(t, "a report", func() bool {
			return slices.ContainsFunc(failed(), func(ev groups.Event) bool { return strings.Contains(ev.Reason, "injected restore failure") })
		})
	})
}

// If the leader is killed while a member fetches a snapshot, the member catches up under the next leader.
//
// defects: 38
func TestLeaderDiesDuringFetch(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key, gs, sum := startCompactedGroup(t, 3)
		net.Add()
		net.DiscoverAll(t.Context())
		f := new(snapFaults)
		late := joinSnapCounter(t, net.Node(3), key, f, slowBootstrap, smallRetention(1))
		leader := awaitLeader(t, gs)
		eventually(t, "a fetch", func() bool {
			st := late.Status()
			return st.Online || strings.Contains(st.Reason, "fetching")
		})
		net.Kill(leader)
		within(t, longTimeout, "online", late.When().Online)
		equal(t, "value", query(t, late, groups.Weak).Value, sum)
		other := gs[(leader+1)%3]
		eventually(t, "a leader", func() bool { _, ok := other.Leader(); return ok })
		res := must(t, longTimeout, "execute", func(ctx context.Context) (groups.Result[int64], error) { return other.Execute(ctx, 1) })
		equal(t, "value", res.Value, sum+1)
		waitForIndex(t, late, res.Index)
	})
}

// A member that returns after the entries it needs were compacted replaces its state with a snapshot.
//
// defects: 36
func TestLaggingMemberFetchesSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		// Keep the partitioned member from being removed.
		slowRemoval := groups.WithConsensus(groups.Consensus{RemoveAfter: time.Minute})
		var gs []*counterGroup
		for i := range 3 {
			gs = append(gs, joinSnapCounter(t, net.Node(i), key, new(snapFaults), slowRemoval, smallRetention(64)))
		}
		for _, g := range gs {
			within(t, bootstrapTimeout(), "online", g.When().Online)
		}
		waitForMembership(t, gs)
		leader := awaitLeader(t, gs)
		away := (leader + 1) % 3
		fetched := watch(t, gs[away], groups.StateFetched)
		net.Partition([]int{away})
		eventually(t, "the partition is detected", func() bool { return len(gs[leader].Bonds()) == 1 })
		sum := int64(0)
		for i := range int64(50) {
			sum = execute(t, gs[leader], i).Value
		}
		time.Sleep(3 * time.Second) // let the leader compact the missed entries
		net.Heal()
		within(t, 20*time.Second, "catching up", func(ctx context.Context) error { return gs[away].When().Committed().Reaches(ctx, 50) })
		equal(t, "value", query(t, gs[away], groups.Weak).Value, sum)
		within(t, 10*time.Second, "online", gs[away].When().Online)
		eventually(t, "a fetch", func() bool { return len(fetched()) == 1 })
		equal(t, "own call", execute(t, gs[away], 1).Value, sum+1)
	})
}

// A group can be closed while it fetches or serves a snapshot. Every view is released exactly once.
func TestCloseDuringFetch(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		shared := new(snapFaults)
		net, key, gs, _ := startCompactedGroup(t, 3, shared, shared, shared)
		net.Add()
		net.DiscoverAll(t.Context())
		f := &snapFaults{stall: make(chan struct{})}
		late := joinSnapCounter(t, net.Node(3), key, f, slowBootstrap, smallRetention(1))
		eventually(t, "a restore", func() bool { return f.restores.Load() > 0 })
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			late.Close()
		}()
		time.Sleep(50 * time.Millisecond)
		close(f.stall) // this Restore is not reading, so it would not notice the failure
		select {
		case <-closed:
		case <-time.After(longTimeout):
			t.Fatal("Close hangs")
		}
		for _, g := range gs {
			g.Close()
		}
		if shared.views.Load() == 0 {
			t.Error("there was no view")
		}
		eventually(t, "all views are released", func() bool { return shared.released.Load() == shared.views.Load() })
	})
}

// nonSnapshotter is a snapCounter without the Snapshotter methods.
type nonSnapshotter struct{ d *snapCounter }

func (s nonSnapshotter) Signature() id.ID { return s.d.Signature() }
func (s nonSnapshotter) Apply(ctx groups.ApplyContext, amount int64) int64 {
	return s.d.Apply(ctx, amount)
}
func (s nonSnapshotter) Query(struct{}) int64 { return s.d.sum }

// A member that is not a Snapshotter reports why it cannot join a group with a compacted log.
func TestNonSnapshotterCannotJoinCompactedGroup(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key, _, _ := startCompactedGroup(t, 3)
		net.Add()
		net.DiscoverAll(t.Context())
		late, err := groups.Join(net.Node(3), key, func() nonSnapshotter { return nonSnapshotter{newSnapCounter()} }, slowBootstrap)
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "a reason", func() bool { return strings.Contains(late.Status().Reason, "is not a Snapshotter") })
		if late.Status().Online {
			t.Error("online")
		}
	})
}

// Without a Snapshotter, members keep the whole log, and new members replay it.
func TestWithoutSnapshotterTheLogIsKept(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1)
		key := groups.RandomKey()
		g := join(t, net.Node(0), key, slowBootstrap, smallRetention(1))
		within(t, bootstrapTimeout(), "online", g.When().Online)
		for range 50 {
			execute(t, g, 1)
		}
		eventually(t, "the log in the status", func() bool { return g.Status().LogEntries > 50 })
		if g.Status().LogCut {
			t.Error("the log was compacted")
		}
		net.Add()
		net.DiscoverAll(t.Context())
		late := join(t, net.Node(1), key, slowBootstrap, smallRetention(1))
		within(t, bootstrapTimeout(), "online", late.When().Online)
		equal(t, "value", query(t, late, groups.Weak).Value, 50)
	})
}

func TestRetentionIsChecked(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1)
		for _, r := range []groups.Retention{{Keep: -1}, {Keep: 10, MaxEntries: 5}, {MaxBytes: -1}, {Chunk: -1}, {Chunk: 5 << 20}} {
			if _, err := groups.Join(net.Node(0), groups.RandomKey(), newSnapCounter, groups.WithRetention(r)); err == nil || errors.Is(err, groups.ErrClosed) {
				t.Errorf("%+v: %v", r, err)
			}
		}
	})
}

// Snapshots are served only to bonded members. A malformed request closes its stream and has no other effect.
//
// defects: 43
func TestSnapshotsRequireBond(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key, gs, sum := startCompactedGroup(t, 3)
		net.Add()
		net.DiscoverAll(t.Context())
		stranger, victim := node.Of(net.Node(3)).Host, net.Node(0).ID()
		open := func() transport.Stream {
			t.Helper()
			s, err := stranger.Open(t.Context(), victim, snap.Protocol)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { s.Abort(link.CodeCancelled) })
			s.SetReadDeadline(time.Now().Add(longTimeout))
			return s
		}
		frame := func(body []byte) []byte {
			return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
		}
		ask := func(s transport.Stream, group id.ID) {
			t.Helper()
			if _, err := s.Write(frame(wirefmt.Append(nil, &snap.RequestFrame{Group: group, Root: id.Random(), Manifest: true}))); err != nil {
				t.Fatal(err)
			}
			got := make([]byte, 5)
			if _, err := io.ReadFull(s, got); err != nil || !bytes.Equal(got, []byte{0, 0, 0, 1, byte(snap.StatusRejected)}) {
				t.Fatalf("response %v, %v", got, err)
			}
		}
		s := open()
		ask(s, gs[0].ID())
		ask(s, id.Random())
		for name, bytes := range map[string][]byte{
			"an oversized frame":  {255, 255, 255, 255},
			"an empty frame":      frame(nil),
			"garbage":             frame([]byte("nonsense")),
			"a truncated request": frame(make([]byte, 64)),
		} {
			s := open()
			if _, err := s.Write(bytes); err != nil {
				t.Fatal(err)
			}
			if n, err := io.ReadFull(s, make([]byte, 1)); err == nil {
				t.Errorf("%s: got a response of %d bytes", name, n)
			}
		}
		rejected := 0
		for range 12 {
			s := open()
			s.Write(frame(wirefmt.Append(nil, &snap.RequestFrame{})))
			if _, err := io.ReadFull(s, make([]byte, 5)); err != nil {
				rejected++
			}
		}
		if rejected == 0 || rejected > 6 {
			t.Errorf("%d of 12 concurrent streams were rejected", rejected)
		}
		late := joinSnapCounter(t, net.Node(3), key, new(snapFaults), slowBootstrap, smallRetention(64))
		within(t, longTimeout, "online", late.When().Online)
		equal(t, "value", query(t, late, groups.Weak).Value, sum)
	})
}
