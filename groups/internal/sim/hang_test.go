package sim

import (
	"errors"
	"fmt"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// runHungDisk hangs the disk of one of three voters, usually the leader. The other members must commit more commands
// than a leader can hold unapplied, add and promote a new member, and let a member leave. Once the disk recovers, its
// member must be online again.
func runHungDisk(t *testing.T, seed uint64, injected core.InjectedBugs) error {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	w.Bugs.Core = injected
	w.Tune = func(c *core.Config) { c.MaxUncommitted = 500 }
	for i := range 4 {
		w.Disks[i] = w.newDisk()
	}
	for i := range 3 {
		w.Start(i, core.Normal, 3)
	}
	fail := func(format string, args ...any) error {
		return fmt.Errorf(format+": %v", append(args, (&Scenario{World: w}).describe())...)
	}
	if !w.Until(20*time.Second, func() bool { return w.Converged() && leader(w) != nil && leader(w).Status.Voters == 3 }) {
		return errors.New("the group did not form")
	}
	victim := leader(w)
	if seed%4 == 0 {
		victim = w.nodes[(victim.Index+1)%3]
	}
	caller := w.nodes[(victim.Index+1)%3]
	w.HangDisk(victim.Index, time.Hour)
	start := w.now
	for i := range 100 {
		o := &Op{ID: i + 1, Register: "x", Call: fmt.Sprintf("%d:a x 1", i+1)}
		w.Submit(caller, o, nil)
		if !w.Until(8*time.Second, func() bool { return o.Done }) || !o.OK {
			return fail("command %d on a healthy member", i+1)
		}
	}
	w.Start(3, core.Normal, joinOnly)
	votes := func(n *Node) bool {
		for _, m := range caller.Status.Members {
			if m.Peer == n.Peer {
				return m.Voter
			}
		}
		return false
	}
	if !w.Until(20*time.Second, func() bool { return votes(w.nodes[3]) && !votes(victim) }) {
		return fail("the new member does not replace the voter whose disk hangs")
	}
	if lead := leader(w); lead == victim || lead.Status.Voters != 3 {
		return fail("after the replacement")
	}
	if st := victim.Status; st.Online || st.DiskStalled < start-time.Second || st.DiskStalled > start+time.Second {
		return fail("the member whose disk has hung since %v reports %+v", start, st)
	}
	for _, m := range leader(w).Status.Members {
		if (m.Stalled != 0) != (m.Peer == victim.Peer) {
			return fail("the leader reports %+v", m)
		}
	}
	gone := w.nodes[(victim.Index+2)%3]
	gone.do(func() { gone.eng.Leave(gone.clock()) })
	if !w.Until(2900*time.Millisecond, func() bool { return gone.Left && len(caller.Status.Members) == 3 }) {
		return fail("a member cannot leave")
	}
	w.Crash(gone, false)
	w.Disks[victim.Index].hungUntil = 0
	w.Disks[victim.Index].open.syncing = false
	w.Disks[victim.Index].open.sync()
	if !w.Until(10*time.Second, func() bool {
		return victim.Status.Online && victim.Status.DiskStalled == 0 && len(victim.Log) == 100 && leader(w).Status.Voters == 3
	}) {
		return fail("the member did not recover with its disk")
	}
	return nil
}

// A member whose disk confirms no writes does not block the other members.
func TestHungDisk(t *testing.T) {
	for seed := *first; seed < *first+sample(40); seed++ {
		if err := runHungDisk(t, seed, core.InjectedBugs{}); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestIgnoredHungDiskIsCaught checks that members that ignore hung disks are detected.
func TestIgnoredHungDiskIsCaught(t *testing.T) {
	injectsBugs(t)
	for seed := range uint64(10) {
		if err := runHungDisk(t, seed, core.InjectedBugs{IgnoreStalledDisks: true}); err == nil {
			t.Errorf("not detected with seed %d", seed)
		} else if seed == 1 {
			t.Logf("%.300v", err)
		}
	}
}
