package groups_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/testnet"
)

// wei is like uint256.Int. In a map, encoding/json writes it as an array, and reads it only from a string.
type wei [4]uint64

func (*wei) UnmarshalJSON([]byte) error { return errors.New("wei must be a string") }

// fees can restore its snapshots only while it is empty. A command of zero changes nothing.
type fees struct{ byNonce map[int64]wei }

func newFees() *fees { return &fees{map[int64]wei{}} }

func (*fees) Signature() id.ID            { return id.Of("groups test fees") }
func (f *fees) Query(struct{}) int64      { return int64(len(f.byNonce)) }
func (f *fees) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&f.byNonce) }

func (f *fees) Apply(_ groups.ApplyContext, nonce int64) int64 {
	if nonce != 0 {
		f.byNonce[nonce] = wei{uint64(nonce)}
	}
	return int64(len(f.byNonce))
}

func (f *fees) Snapshot() (groups.View, error) {
	data, err := json.Marshal(f.byNonce)
	return groups.BytesView(data), err
}

// trialHooks controls the trialCounters of one member, and counts their calls.
type trialHooks struct {
	padding int                       // bytes that follow the sum in a snapshot
	restore func(*trialCounter) error // may be nil

	open, restores atomic.Int32
}

// trialCounter is a counter that must be closed, and has a part for each command.
type trialCounter struct {
	counter
	hooks *trialHooks
	parts *groups.Parts
}

func (h *trialHooks) newCounter() *trialCounter {
	h.open.Add(1)
	return &trialCounter{hooks: h}
}

func (c *trialCounter) CloseState()              { c.hooks.open.Add(-1) }
func (c *trialCounter) UseParts(p *groups.Parts) { c.parts = p }

func (c *trialCounter) Apply(ctx groups.ApplyContext, amount int64) int64 {
	c.parts.Put(uint64(ctx.Index), []byte("part"))
	return c.counter.Apply(ctx, amount)
}

func (c *trialCounter) Snapshot() (groups.View, error) {
	data, err := json.Marshal(c.sum)
	return groups.BytesView(append(data, bytes.Repeat([]byte{' '}, c.hooks.padding)...)), err
}

// Restore does not read the padding.
func (c *trialCounter) Restore(r io.Reader) error {
	c.hooks.restores.Add(1)
	if c.hooks.restore != nil {
		if err := c.hooks.restore(c); err != nil {
			return err
		}
	}
	return json.NewDecoder(r).Decode(&c.sum)
}

// joinForTrial joins a group that compacts its log early. The store may be nil.
func joinForTrial[M groups.Machine[int64, struct{}, int64]](t *testing.T, net *mosaik.Network, newMachine func() M, store *lastingStore, members int) *counterGroup {
	t.Helper()
	opts := []groups.Option{groups.ExpectMembers(members), groups.WithRetention(groups.Retention{Keep: 5, MaxEntries: 20})}
	if store != nil {
		opts = append(opts, groups.WithStorage(store))
	}
	g, err := groups.Join(net, groups.KeyFrom("trial"), newMachine, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// inMemoryAndStored runs a test without a store, and with stores that keep snapshots.
func inMemoryAndStored(t *testing.T, nodes int, test func(t *testing.T, net *testnet.Sim, newStore func() *lastingStore)) {
	t.Parallel()
	for name, newStore := range map[string]func() *lastingStore{
		"in memory": func() *lastingStore { return nil },
		"stored":    func() *lastingStore { return &lastingStore{Store: logstore.Memory(), durable: true} },
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, nodes, func(t *testing.T, net *testnet.Sim) { test(t, net, newStore) })
		})
	}
}

// exceedRetention executes 50 commands, and allows time for a compaction.
func exceedRetention(t *testing.T, g *counterGroup, command func(i int64) int64) {
	t.Helper()
	within(t, time.Minute, "online", g.When().Online)
	for i := range int64(50) {
		execute(t, g, command(i))
	}
	time.Sleep(10 * time.Second)
}

func distinctCommand(i int64) int64 { return i + 1 }

func wantLogKept(t *testing.T, g *counterGroup, cause string) {
	t.Helper()
	if s := g.Status(); s.LogCut || !strings.Contains(s.Note, "the log is kept") || !strings.Contains(s.Note, cause) {
		t.Fatalf("LogCut is %v and the note is %q, want a complete log and a note with %q", s.LogCut, s.Note, cause)
	}
}

// A group keeps its log if its snapshots cannot be restored, so a new member still gets the state.
func TestSnapshotThatCannotBeRestored(t *testing.T) {
	inMemoryAndStored(t, 4, func(t *testing.T, net *testnet.Sim, newStore func() *lastingStore) {
		stores := []*lastingStore{newStore(), newStore(), newStore()}
		var gs []*counterGroup
		for i, store := range stores {
			gs = append(gs, joinForTrial(t, net.Node(i), newFees, store, 3))
		}
		waitForVoters(t, net.Net, 3, gs)
		exceedRetention(t, gs[0], distinctCommand)
		for i, g := range gs {
			wantLogKept(t, g, "wei must be a string")
			if stores[i] != nil {
				equal(t, "snapshots that a restart would read", len(stores[i].list(t)), 0)
			}
		}
		late := joinForTrial(t, net.Node(3), newFees, newStore(), 3)
		within(t, time.Minute, "online", late.When().Online)
		equal(t, "fees", query(t, late, groups.Strong).Value, 50)
	})
}

// The trial of an empty state does not vouch for later snapshots.
func TestTrialIsRepeatedWhenStateGrows(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		g := joinForTrial(t, net.Node(0), newFees, &lastingStore{Store: logstore.Memory(), durable: true}, 1)
		exceedRetention(t, g, func(int64) int64 { return 0 })
		equal(t, "LogCut", g.Status().LogCut, true)
		exceedRetention(t, g, distinctCommand)
		if s := g.Status(); s.LogEntries < 50 || !strings.Contains(s.Note, "wei must be a string") {
			t.Errorf("the log has %d entries, and the note is %q", s.LogEntries, s.Note)
		}
		late := joinForTrial(t, net.Node(1), newFees, nil, 1)
		within(t, time.Minute, "online", late.When().Online)
		equal(t, "fees", query(t, late, groups.Strong).Value, 50)
	})
}

// A trial that fails or blocks holds up only the compaction, which follows without further commands once Restore works.
func TestFailedTrialIsRetried(t *testing.T) {
	t.Parallel()
	for cause, fail := range map[string]func(repaired <-chan struct{}) error{
		"an error":         func(<-chan struct{}) error { return errors.New("an error") },
		"a panic":          func(<-chan struct{}) error { panic("a panic") },
		"has been reading": func(repaired <-chan struct{}) error { <-repaired; return nil },
	} {
		t.Run(cause, func(t *testing.T) {
			inMemoryAndStored(t, 1, func(t *testing.T, net *testnet.Sim, newStore func() *lastingStore) {
				repaired := make(chan struct{})
				hooks := &trialHooks{restore: func(*trialCounter) error {
					select {
					case <-repaired:
						return nil
					default:
						return fail(repaired)
					}
				}}
				g := joinForTrial(t, net.Node(0), hooks.newCounter, newStore(), 1)
				exceedRetention(t, g, distinctCommand)
				time.Sleep(2 * time.Minute)
				wantLogKept(t, g, cause)
				if n := hooks.restores.Load(); n > 12 {
					t.Errorf("%d trials, want a backoff", n)
				}
				equal(t, "the sum", execute(t, g, 0).Value, 50*51/2)
				time.Sleep(5 * time.Second)
				close(repaired)
				time.Sleep(time.Minute)
				if s := g.Status(); !s.LogCut || s.Note != "" {
					t.Errorf("LogCut is %v, and the note is %q", s.LogCut, s.Note)
				}
				equal(t, "open instances", hooks.open.Load(), 1)
			})
		})
	}
}

// The instance of a trial has the parts of its snapshot, and does not affect the live instance. Later snapshots need no trial.
func TestTrialIsIsolated(t *testing.T) {
	inMemoryAndStored(t, 1, func(t *testing.T, net *testnet.Sim, newStore func() *lastingStore) {
		hooks := &trialHooks{padding: 100 << 10, restore: func(c *trialCounter) error {
			part, err := c.parts.Open(1)
			if err != nil {
				return err
			}
			c.parts.Delete(1)
			c.parts.Erase()
			return part.Close()
		}}
		var live atomic.Pointer[trialCounter]
		g := joinForTrial(t, net.Node(0), func() *trialCounter {
			c := hooks.newCounter()
			live.CompareAndSwap(nil, c)
			return c
		}, newStore(), 1)
		for range 2 {
			exceedRetention(t, g, distinctCommand)
			time.Sleep(2 * time.Minute) // for an erasure
			if s := g.Status(); !s.LogCut || s.LogEntries < 5 {
				t.Errorf("LogCut is %v, and the log has %d entries", s.LogCut, s.LogEntries)
			}
		}
		equal(t, "trials", hooks.restores.Load(), 1)
		equal(t, "open instances", hooks.open.Load(), 1)
		part, err := live.Load().parts.Open(1)
		if err != nil {
			t.Fatal(err)
		}
		part.Close()
	})
}

// The log is compacted without a trial if that could exhaust the memory, or overwrite the live state.
func TestTrialIsSkipped(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		padding     int
		heapMiB     int64
		oneInstance bool
	}{
		"large snapshot": {padding: 16 << 20},
		"little memory":  {padding: 4 << 20, heapMiB: 170},
		"one instance":   {oneInstance: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
				var heap memorytest.Heap
				heap.SetMiB(c.heapMiB)
				net.Add(heap.Option)
				hooks := &trialHooks{padding: c.padding}
				newMachine := hooks.newCounter
				if c.oneInstance {
					only := hooks.newCounter()
					newMachine = func() *trialCounter { return only }
				}
				g := joinForTrial(t, net.Node(0), newMachine, nil, 1)
				exceedRetention(t, g, distinctCommand)
				equal(t, "LogCut", g.Status().LogCut, true)
				equal(t, "trials", hooks.restores.Load(), 0)
				equal(t, "open instances", hooks.open.Load(), 1)
			})
		})
	}
}
