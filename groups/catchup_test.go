package groups_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// snapCounter is a counter that implements Snapshotter. It keeps all amounts, so its state grows. A view shares the
// slice of amounts, which is append-only.
type snapCounter struct {
	sum     int64
	amounts []int64

	faults *snapFaults
}

// snapFaults injects faults into the snapCounters of one node, and counts their calls.
type snapFaults struct {
	restores     atomic.Int32 // number of Restore calls
	failRestores atomic.Int32 // number of initial Restore calls that fail
	diverge      bool         // write snapshots that differ from the other members'
	failSnapshot atomic.Bool

	views, released atomic.Int32
	stall           chan struct{} // if not nil, Restore blocks until it is closed
}

var errRestoreFailed = errors.New("injected restore failure")

func newSnapCounter() *snapCounter { return &snapCounter{faults: new(snapFaults)} }

func (*snapCounter) Signature() id.ID { return id.Of("groups test snapCounter v1") }

func (c *snapCounter) Apply(_ groups.ApplyContext, amount int64) int64 {
	c.sum += amount
	c.amounts = append(c.amounts, amount)
	return c.sum
}

func (c *snapCounter) Query(struct{}) int64 { return c.sum }

func (c *snapCounter) Snapshot() (groups.View, error) {
	if c.faults.failSnapshot.Load() {
		return nil, errors.New("injected snapshot failure")
	}
	c.faults.views.Add(1)
	return snapView{c.amounts[:len(c.amounts):len(c.amounts)], c.faults.diverge, c.faults}, nil
}

type snapView struct {
	amounts []int64
	diverge bool
	faults  *snapFaults
}

func (v snapView) WriteTo(w io.Writer) (int64, error) {
	n := int64(0)
	if v.diverge {
		k, err := w.Write(binary.AppendVarint(nil, 0)) // changes the bytes but not the sum
		n += int64(k)
		if err != nil {
			return n, err
		}
	}
	var b []byte
	for _, a := range v.amounts {
		b = binary.AppendVarint(b[:0], a)
		k, err := w.Write(b)
		n += int64(k)
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (v snapView) Release() { v.faults.released.Add(1) }

func (c *snapCounter) Restore(r io.Reader) error {
	if c.faults.restores.Add(1) <= c.faults.failRestores.Load() {
		return errRestoreFailed
	}
	in := bufio.NewReader(r)
	if c.faults.stall != nil {
		<-c.faults.stall
		if c.faults.restores.Load() <= c.faults.failRestores.Load() {
			return errRestoreFailed
		}
	}
	for {
		a, err := binary.ReadVarint(in)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		c.sum += a
		c.amounts = append(c.amounts, a)
	}
}

// smallRetention makes members compact their logs almost immediately.
func smallRetention(chunk int) groups.Option {
	return groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 4, Chunk: chunk})
}

func joinSnapCounter(t testing.TB, net *mosaik.Network, key groups.Key, faults *snapFaults, opts ...groups.Option) *counterGroup {
	t.Helper()
	g, err := groups.Join(net, key, func() *snapCounter { return &snapCounter{faults: faults} }, opts...)
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	return g
}

// waitForCompaction waits until a member has compacted its log.
func waitForCompaction(t testing.TB, g *counterGroup) {
	t.Helper()
	deadline := time.Now().Add(scaledTimeout(10 * time.Second))
	for st := g.Status(); !st.LogCut; st = g.Status() {
		if time.Now().After(deadline) {
			t.Fatalf("the log was not compacted and has %d entries", st.LogEntries)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// A late follower catches up from the log, or from a snapshot if the log was compacted.
//
// spec: groups/catchup/one_leader_one_follower_small
func TestCatchUpSmall(t *testing.T) {
	t.Parallel()
	for name, machine := range map[string]func(testing.TB, *mosaik.Network, groups.Key) *counterGroup{
		"log": func(t testing.TB, n *mosaik.Network, k groups.Key) *counterGroup { return join(t, n, k) },
		"state": func(t testing.TB, n *mosaik.Network, k groups.Key) *counterGroup {
			return joinSnapCounter(t, n, k, new(snapFaults), smallRetention(3))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				net := vtime.Net(t, 1)
				key := groups.RandomKey()
				leader := machine(t, net.Node(0), key)
				must(t, bootstrapTimeout(), "a leader", leader.When().LeaderElected)
				for _, amount := range []int64{3, 4, -2, 1} {
					execute(t, leader, amount)
				}
				equal(t, "committed", leader.Committed(), 4)
				equal(t, "value", query(t, leader, groups.Weak).Value, 6)
				if name == "state" {
					execute(t, leader, 0) // adds enough entries to trigger compaction
					execute(t, leader, 0)
					waitForCompaction(t, leader)
				}
				before := leader.Committed()

				net.Add()
				net.DiscoverAll(t.Context())
				late := machine(t, net.Node(1), key)
				label := must(t, bootstrapTimeout(), "the leader", late.When().LeaderElected)
				equal(t, "leader", label, net.Node(0).ID())
				within(t, longTimeout, "catching up", func(ctx context.Context) error { return late.When().Committed().Reaches(ctx, before) })
				equal(t, "value of the follower", query(t, late, groups.Weak).Value, 6)
				execute(t, leader, 5)
				last := execute(t, leader, -3).Index
				equal(t, "index", last, before+2)
				waitForIndex(t, late, last)
				equal(t, "value of the follower", query(t, late, groups.Weak).Value, 8)
			})
		})
	}
}

// Followers catch up on a few hundred commands with any chunk size, and can then execute commands.
//
// spec: groups/catchup/one_leader_one_follower_large
//
// defects: 35
func TestCatchUpLarge(t *testing.T) {
	t.Parallel()
	for _, chunk := range []int{7, 20, 100, 1000} {
		t.Run(fmt.Sprint(chunk), func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				net := vtime.Net(t, 1)
				key := groups.RandomKey()
				g := []*counterGroup{joinSnapCounter(t, net.Node(0), key, new(snapFaults), smallRetention(chunk))}
				within(t, bootstrapTimeout(), "online", g[0].When().Online)
				var faults []*snapFaults
				late := func() {
					net.Add()
					net.DiscoverAll(t.Context())
					f := new(snapFaults)
					faults = append(faults, f)
					g = append(g, joinSnapCounter(t, net.Node(len(g)), key, f, smallRetention(chunk)))
				}
				hundred := func(g *counterGroup, from int64, want groups.Range) {
					t.Helper()
					for i := range int64(20) { // ten commands per entry, so that there are entries to compact
						amounts := make([]int64, 10)
						for k := range amounts {
							amounts[k] = (from + i*10 + int64(k)) % 200
						}
						must(t, longTimeout, "execute many", func(ctx context.Context) (groups.Batch[int64], error) {
							return g.ExecuteMany(ctx, amounts...)
						})
					}
					equal(t, "committed", g.Committed(), want.Last)
				}
				reach := func(i int, index groups.Index) {
					t.Helper()
					within(t, longTimeout, "catching up", func(ctx context.Context) error { return g[i].When().Committed().Reaches(ctx, index) })
				}
				hundred(g[0], 0, groups.Range{First: 1, Last: 200})
				waitForCompaction(t, g[0])
				late()
				reach(1, 200)
				equal(t, "value of the follower", query(t, g[1], groups.Weak).Value, 19900)
				hundred(g[1], 0, groups.Range{First: 201, Last: 400})
				reach(0, 400)
				waitForCompaction(t, g[0])
				late()
				reach(2, 400)
				for i := range g {
					equal(t, "value everywhere", query(t, g[i], groups.Weak).Value, 39800)
				}
				for i, f := range faults {
					if f.restores.Load() == 0 {
						t.Errorf("follower %d did not restore a snapshot", i+1)
					}
				}
			})
		})
	}
}

// Without snapshots, a late follower replays the whole log, regardless of its length and its batch sizes.
//
// spec: groups/catchup/one_leader_one_follower_large
//
// defects: 36
func TestCatchUpByLog(t *testing.T) {
	t.Parallel()
	for _, chunkSize := range []int{7, 20, 100, 1000} {
		t.Run(fmt.Sprint(chunkSize), func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				net := vtime.Net(t, 1)
				key := groups.RandomKey()
				g := []*counterGroup{join(t, net.Node(0), key)}
				within(t, bootstrapTimeout(), "online", g[0].When().Online)
				write := func(g *counterGroup, want groups.Range) {
					t.Helper()
					var amounts []int64
					for i := range int64(200) {
						amounts = append(amounts, i)
					}
					first := want.First
					for part := range slices.Chunk(amounts, chunkSize) {
						done := must(t, longTimeout, "execute many", func(ctx context.Context) (groups.Batch[int64], error) {
							return g.ExecuteMany(ctx, part...)
						})
						equal(t, "range", done.Range, groups.Range{First: first, Last: first + groups.Index(len(part)) - 1})
						first = done.Range.Last + 1
					}
					equal(t, "end", first-1, want.Last)
				}
				late := func(index groups.Index, value int64) {
					t.Helper()
					net.Add()
					net.DiscoverAll(t.Context())
					n := join(t, net.Node(len(g)), key)
					g = append(g, n)
					within(t, longTimeout, "catching up", ctxArg(n.When().Committed().Reaches, index))
					equal(t, "value", query(t, n, groups.Weak).Value, value)
				}
				write(g[0], groups.Range{First: 1, Last: 200})
				late(200, 19900)
				write(g[1], groups.Range{First: 201, Last: 400})
				within(t, longTimeout, "the leader catches up", ctxArg(g[0].When().Committed().Reaches, 400))
				late(400, 39800)
				for _, g := range g {
					equal(t, "value everywhere", query(t, g, groups.Weak).Value, 39800)
				}
			})
		})
	}
}
