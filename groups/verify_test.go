package groups_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// tallyFaults selects the mistakes of the tally on one node, and counts its views.
type tallyFaults struct {
	skew      atomic.Int64 // added to each command
	numbers   atomic.Bool  // Apply uses a field that snapshots omit
	mapOrder  atomic.Bool  // snapshots range over a map
	fails     atomic.Bool  // Snapshot returns an error
	writeTime atomic.Int64 // duration of WriteTo
	padding   atomic.Int64 // spaces at the end of a snapshot

	views, released atomic.Int64
}

// tally is a counter with the usual mistakes.
type tally struct {
	Sum    int64
	next   int64
	faults *tallyFaults
}

func (*tally) Signature() id.ID            { return id.Of("tally") }
func (m *tally) Query(struct{}) int64      { return m.Sum }
func (m *tally) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(m) }

func (m *tally) Apply(_ groups.ApplyContext, n int64) int64 {
	if m.faults.numbers.Load() {
		m.next++
	}
	m.Sum += n + m.next + m.faults.skew.Load()
	return m.Sum
}

func (m *tally) Snapshot() (groups.View, error) {
	if m.faults.fails.Load() {
		return nil, errors.New("injected failure")
	}
	data, err := json.Marshal(m)
	if m.faults.mapOrder.Load() {
		for key := range map[byte]bool{0: true, 1: true, 2: true, 3: true, 4: true, 5: true, 6: true, 7: true} {
			data = append(data, key)
		}
	}
	data = append(data, strings.Repeat(" ", int(m.faults.padding.Load()))...)
	m.faults.views.Add(1)
	return tallyView{data, m.faults}, err
}

type tallyView struct {
	data   []byte
	faults *tallyFaults
}

func (v tallyView) Release() { v.faults.released.Add(1) }

func (v tallyView) WriteTo(w io.Writer) (int64, error) {
	for left := time.Duration(v.faults.writeTime.Load()); left > 0; left -= time.Second {
		time.Sleep(time.Second)
		if _, err := w.Write(nil); err != nil {
			return 0, err
		}
	}
	return groups.BytesView(v.data).WriteTo(w)
}

// tallies is a group of tallies on a simulated network.
type tallies struct {
	*testnet.Sim
	t       *testing.T
	key     groups.Key
	members []*counterGroup
	faults  []*tallyFaults
	reports []func() []groups.Event
}

// withTallies runs a test on three members that have applied one command. It checks that all views are released.
func withTallies(t *testing.T, test func(*testing.T, *tallies), opts ...groups.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &tallies{t: t, key: groups.RandomKey()}
		t.Cleanup(func() {
			for _, f := range c.faults {
				equal(t, "released views", f.released.Load(), f.views.Load())
			}
		})
		c.Sim = testnet.Simulated(t, 0)
		for range 3 {
			c.add(append(opts, groups.ExpectMembers(3))...)
		}
		waitForMembership(t, c.members)
		c.write()
		test(t, c)
	})
}

func (c *tallies) add(opts ...groups.Option) {
	node, f := c.Add(), new(tallyFaults)
	c.DiscoverAll(c.t.Context())
	g, err := groups.Join(node, c.key, func() *tally { return &tally{faults: f} }, opts...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.members, c.faults = append(c.members, g), append(c.faults, f)
	c.reports = append(c.reports, watch(c.t, g, groups.StateDiverged))
}

// write executes a command, and waits until all members have applied it.
func (c *tallies) write() {
	index := execute(c.t, c.members[c.Up()[0]], 1).Index
	for _, i := range c.Up() {
		waitForIndex(c.t, c.members[i], index)
	}
}

func (c *tallies) hasNote(i int, code status.Code) bool {
	return slices.Contains(c.Node(i).Status().Groups[0].NoteCodes, code)
}

// wantVerify checks that Verify fails with the given texts.
func (c *tallies) wantVerify(i int, diverged bool, texts ...string) {
	c.t.Helper()
	err := c.members[i].Verify(c.t.Context())
	for _, text := range texts {
		if err == nil || errors.Is(err, groups.ErrStateDiverged) != diverged || !strings.Contains(err.Error(), text) {
			c.t.Fatalf("Verify on member %d: got %v, want %q and diverged = %v", i, err, text, diverged)
		}
	}
}

func TestDivergedMemberIsNamed(t *testing.T) {
	t.Parallel()
	for offset, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			withTallies(t, func(t *testing.T, c *tallies) {
				time.Sleep(time.Minute)
				odd := (awaitLeader(t, c.members) + offset) % 3
				c.faults[odd].skew.Store(1)
				c.write()
				time.Sleep(time.Minute)
				who, when := fmt.Sprint("from the majority on node-", odd), "last agreed at index 1"
				for i, g := range c.members {
					if note := g.Status().Note; !strings.Contains(note, who) || !strings.Contains(note, when) {
						t.Errorf("member %d has the note %q", i, note)
					}
					equal(t, "own code", c.hasNote(i, status.CodeStateDiverged), i == odd)
					equal(t, "code for another member", c.hasNote(i, status.CodeMemberDiverged), i != odd)
					equal(t, "event", len(c.reports[i]()) > 0, i == odd)
				}
				for i := range c.members {
					c.wantVerify(i, true, who, when)
				}
				if events := c.reports[odd](); len(events) != 1 || !strings.Contains(events[0].Reason, who) {
					t.Errorf("events: %v", events)
				}

				c.faults[odd].skew.Store(-1) // The group continues, and the report ends when the states are equal.
				c.write()
				time.Sleep(time.Minute)
				for _, g := range c.members {
					equal(t, "note", g.Status().Note, "")
				}
			})
		})
	}
}

// A correct member is not blamed when the other correct member stops, and the idle group then rests.
func TestReportOutlastsMajority(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		leader := awaitLeader(t, c.members)
		odd := (leader + 1) % 3
		c.faults[odd].skew.Store(1)
		c.write()
		time.Sleep(time.Minute)
		c.faults[odd].fails.Store(true) // A round without the member does not clear the suspicion.
		c.wantVerify(leader, false, "failed to write")
		c.faults[odd].fails.Store(false)
		c.Kill((leader + 2) % 3)
		c.write()
		time.Sleep(2 * time.Minute)
		views := c.faults[leader].views.Load()
		time.Sleep(2 * time.Minute)
		equal(t, "views", c.faults[leader].views.Load(), views)
		equal(t, "events of the correct member", len(c.reports[leader]()), 0)
		equal(t, "report of the wrong member", c.hasNote(odd, status.CodeStateDiverged), true)

		c.Close(odd)
		c.WaitFor("the end of the report", func() bool { return !c.hasNote(leader, status.CodeMemberDiverged) })
	})
}

// Neither a failed nor a stalled snapshot delays the next comparison.
func TestComparisonAfterTransientFaults(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		f := c.faults[1]
		f.writeTime.Store(int64(5 * time.Second))
		time.Sleep(time.Minute)
		f.writeTime.Store(0)
		f.fails.Store(true)
		f.skew.Store(1)
		c.write()
		time.Sleep(time.Minute)
		f.fails.Store(false)
		c.WaitFor("the report", func() bool { return len(c.reports[1]()) > 0 })
	})
}

func TestDivergenceWithoutMajority(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		for i, f := range c.faults {
			f.skew.Store(int64(i))
		}
		c.write()
		time.Sleep(time.Minute)
		for _, events := range c.reports {
			equal(t, "events", len(events()), 1)
		}
		c.wantVerify(0, true, "no state has a majority", "no earlier comparison")
	})
}

// A member restores a snapshot that omits a field, and differs after the next command.
func TestIncompleteSnapshotIsReported(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		for _, f := range c.faults {
			f.numbers.Store(true)
		}
		for range 30 {
			c.write()
		}
		time.Sleep(time.Minute)
		c.add()
		c.faults[3].numbers.Store(true)
		within(t, time.Minute, "online", c.members[3].When().Online)
		c.write()
		c.WaitFor("the report", func() bool { return len(c.reports[3]()) > 0 })
	}, groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 10}))
}

// A member that joins an idle group is compared without a further command.
func TestNewMemberIsCompared(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		time.Sleep(time.Minute)
		c.add(groups.WithPreference(groups.Observer))
		c.faults[3].skew.Store(1)
		c.WaitFor("the report", func() bool { return len(c.reports[3]()) > 0 })
	})
}

func TestUnstableEncodingIsReported(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		c.faults[1].mapOrder.Store(true)
		c.WaitFor("the report", func() bool { return len(c.reports[1]()) > 0 })
		if text := c.reports[1]()[0].Reason; !strings.Contains(text, "encoded differently twice by node-1") {
			t.Errorf("the event says %q", text)
		}
		c.wantVerify(0, true, "not canonical")
	})
}

// The search for an unstable encoding stops after 32 encodings of a large state, and the difference is still reported.
func TestEncodingsOfLargeStateAreLimited(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		c.faults[1].padding.Store(64 << 10)
		c.wantVerify(0, true, "node-1")
		if n := c.faults[1].views.Load(); n < 32 || n > 34 {
			t.Errorf("got %d views", n)
		}
	}, groups.WithoutStateComparison())
}

// fixedTally is a tally after a correction of its code.
type fixedTally struct{ *tally }

func (fixedTally) Signature() id.ID { return id.Of("tally 2") }

// The manual's repair of a mistake in the code keeps the state of the chosen member, even if it is in the minority.
func TestRepairFromBackupOfOneMember(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		c.faults[1].skew.Store(40)
		c.write()
		file, err := os.Create(filepath.Join(t.TempDir(), "backup"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.members[1].Backup(t.Context(), file)
		equal(t, "Backup", errors.Join(err, file.Close()), nil)
		start := groups.StartFrom(groups.BackupIn(file.Name(), "tally"))
		for i, f := range c.faults {
			f.skew.Store(0)
			c.members[i], err = groups.Join(c.Node(i), c.key, func() fixedTally { return fixedTally{&tally{faults: f}} }, start, groups.ExpectMembers(3))
			if err != nil {
				t.Fatal(err)
			}
		}
		waitForMembership(t, c.members)
		equal(t, "the sum", execute(t, c.members[0], 0).Value, 42)
		equal(t, "Verify", c.members[0].Verify(t.Context()), nil)
	}, groups.WithName("tally"))
}

// An idle group is compared once, also if its leader changes.
func TestIdleGroupIsComparedOnce(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		time.Sleep(time.Minute)
		c.Close(awaitLeader(t, c.members))
		time.Sleep(3 * time.Minute)
		for _, f := range c.faults {
			equal(t, "views", f.views.Load(), 1)
		}
	})
}

// The member that needs the most time for a hash determines the interval.
func TestLargeStateIsComparedLessOften(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		slow := c.faults[(awaitLeader(t, c.members)+1)%3]
		slow.writeTime.Store(int64(time.Second))
		for range 30 {
			c.write()
			time.Sleep(10 * time.Second)
		}
		equal(t, "views in 300 s", slow.views.Load(), 4)
	})
}

func TestWithoutStateComparison(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		c.faults[2].skew.Store(1)
		c.write()
		time.Sleep(2 * time.Minute)
		equal(t, "views", c.faults[2].views.Load(), 0)
		c.wantVerify(0, true, "node-2")
	}, groups.WithoutStateComparison())
}

// Concurrent calls on all members find equal states while commands are in flight.
func TestVerifyUnderLoad(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		ctx, stop := context.WithCancel(t.Context())
		var writers, verifiers sync.WaitGroup
		for _, g := range c.members {
			writers.Go(func() {
				for ctx.Err() == nil {
					g.Execute(ctx, 1)
				}
			})
			verifiers.Go(func() {
				for range 20 {
					if err := g.Verify(ctx); err != nil {
						t.Error(err)
					}
				}
			})
		}
		verifiers.Wait()
		stop()
		writers.Wait()
	})
}

func TestVerifyNamesMembersThatWereNotCompared(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		leader := awaitLeader(t, c.members)
		caller, other := (leader+1)%3, (leader+2)%3
		name := fmt.Sprint("1 of 3 members could not be compared: node-", other)
		c.faults[other].fails.Store(true)
		c.wantVerify(caller, false, name, "failed to write its state")

		c.faults[other].fails.Store(false)
		c.faults[other].writeTime.Store(int64(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, c.members[caller].Verify(ctx), context.DeadlineExceeded)
		c.wantVerify(caller, false, name, "did not respond in time")
		equal(t, "views of the slow member", c.faults[other].views.Load(), 1)

		c.PowerOff(other)
		c.wantVerify(caller, false, name, "not connected")
		c.PowerOff(leader)
		wantError(t, c.members[caller].Verify(t.Context()), groups.ErrOffline)
		equal(t, "events", len(c.reports[caller]()), 0)

		plain := join(t, c.Node(caller), groups.RandomKey())
		wantError(t, plain.Verify(t.Context()), groups.ErrNotSnapshotter)
		plain.Close()
		wantError(t, plain.Verify(t.Context()), groups.ErrClosed)
	})
}

// Verify continues with the next leader.
func TestVerifyDuringLeaderChange(t *testing.T) {
	withTallies(t, func(t *testing.T, c *tallies) {
		leader := awaitLeader(t, c.members)
		c.faults[leader].writeTime.Store(int64(time.Hour))
		result := make(chan error)
		go func() { result <- c.members[(leader+1)%3].Verify(t.Context()) }()
		c.WaitFor("the round", func() bool { return c.faults[leader].views.Load() > 0 })
		c.Kill(leader)
		if err := <-result; err == nil || !strings.Contains(err.Error(), "not connected") {
			t.Errorf("got %v, want an error about the old leader", err)
		}
	})
}

// narrowTally is a tally with another command type and another encoding of its state.
type narrowTally struct{ *tally }

func (m narrowTally) Apply(ctx groups.ApplyContext, n any) []string {
	m.tally.Apply(ctx, int64(n.(int32)))
	return nil
}

func (narrowTally) Query(struct{}) []string { return nil }

func (m narrowTally) Snapshot() (groups.View, error) {
	return groups.BytesView(fmt.Appendf(nil, `{ "Sum": %d }`, m.Sum)), nil
}

func TestChangeOfTypesIsNoDivergence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &tallies{t: t, key: groups.RandomKey(), Sim: testnet.Simulated(t, 1)}
		old, err := groups.Join(c.Node(0), c.key, func() narrowTally { return narrowTally{&tally{faults: new(tallyFaults)}} }, commandsOf[int32]())
		if err != nil {
			t.Fatal(err)
		}
		reports := watch(t, old, groups.StateDiverged)
		if _, err := old.Execute(t.Context(), int32(1)); err != nil {
			t.Fatal(err)
		}
		c.add()
		c.add()
		time.Sleep(time.Minute)
		c.wantVerify(0, false, "node-0", "another release or command type")
		equal(t, "events", len(reports())+len(c.reports[0]())+len(c.reports[1]()), 0)
	})
}

// partTally stores its tag in a part for each command.
type partTally struct {
	*tally
	parts *groups.Parts
	tag   byte
}

func (m *partTally) UseParts(p *groups.Parts) { m.parts = p }

func (m *partTally) Apply(ctx groups.ApplyContext, n int64) int64 {
	m.parts.Put(uint64(ctx.Index), []byte{m.tag * byte(n)})
	return 0
}

func TestPartsAreCompared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &tallies{t: t, key: groups.RandomKey(), Sim: testnet.Simulated(t, 3)}
		c.DiscoverAll(t.Context())
		for i, tag := range []byte{1, 1, 2} {
			g, err := groups.Join(c.Node(i), c.key, func() *partTally { return &partTally{tally: &tally{faults: new(tallyFaults)}, tag: tag} })
			if err != nil {
				t.Fatal(err)
			}
			c.members = append(c.members, g)
		}
		waitForMembership(t, c.members)
		execute(t, c.members[0], 0)
		within(t, time.Second, "equal parts", c.members[0].Verify)
		c.write()
		c.wantVerify(0, true, "from the majority on node-2")
	})
}
