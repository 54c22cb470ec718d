package core

import (
	"slices"
	"testing"
	"time"
)

// A departure ends when the group confirms it or, unless confirmation is required, when it times out.
func TestDepartureSteps(t *testing.T) {
	t.Parallel()
	idle := departureState{member: true, drained: true}
	for _, c := range []struct {
		name              string
		keep, mustConfirm bool
		now               departureState
		change            func(*departure, *departureState) // applied after the first step
		after             time.Duration
		first, last       leaveStep
	}{
		{name: "in no history", now: departureState{drained: true}, first: leaveFinish},
		{name: "alone", now: departureState{member: true, drained: true, alone: true}, first: leaveFinish},
		{name: "isolated", now: departureState{member: true, drained: true, isolated: true}, first: leaveAbandon},
		{name: "confirmed", now: idle, first: leaveRequest, after: 1, last: leaveFinish, change: func(v *departure, _ *departureState) { v.confirm() }},
		{name: "retries", now: idle, first: leaveRequest, after: leaveRetryInterval, last: leaveRequest},
		{name: "waits before retrying", now: idle, first: leaveRequest, after: leaveRetryInterval - 1, last: leaveWait},
		{name: "unconfirmed", now: idle, first: leaveRequest, after: leaveTimeout, last: leaveAbandon},
		{name: "unconfirmed, confirmation required", mustConfirm: true, now: idle, first: leaveRequest, after: maxLeaveDuration, last: leaveRequest},
		{name: "calls in flight", now: departureState{member: true}, first: leaveWait, after: drainTimeout, last: leaveRequest},
		{name: "successor within its timeout", now: departureState{member: true, drained: true, hasSuccessor: true}, first: leaveRequest, after: successorTimeout - 1, last: leaveRequest},
		{name: "successor times out", now: departureState{member: true, drained: true, hasSuccessor: true}, first: leaveRequest, after: successorTimeout, last: leaveAbandon},
		{name: "successor makes progress", now: departureState{member: true, drained: true, hasSuccessor: true}, first: leaveRequest, after: successorTimeout, last: leaveRequest,
			change: func(_ *departure, s *departureState) { s.progress++ }},
		{name: "successor restores too long", now: departureState{member: true, drained: true, hasSuccessor: true}, first: leaveRequest, after: maxLeaveDuration, last: leaveAbandon,
			change: func(_ *departure, s *departureState) { s.restoring = true }},
		{name: "shutdown with transfer", keep: true, now: idle, first: leaveRequest, after: leaveRetryInterval, last: leaveFinish,
			change: func(_ *departure, s *departureState) { s.transferDone = true }},
		{name: "shutdown with calls in flight", keep: true, now: departureState{member: true, transferDone: true}, first: leaveWait, after: leaveTimeout, last: leaveFinish},
		{name: "shutdown of a sole member", keep: true, now: departureState{member: true, drained: true, alone: true, transferDone: true}, first: leaveFinish},
	} {
		v := &newBareReplica().departure
		v.now = time.Hour
		v.activate(c.keep, c.mustConfirm)
		if v.activate(true, true) {
			t.Errorf("%s: a second departure started", c.name)
		}
		s := c.now
		if got := v.next(&s); got != c.first {
			t.Errorf("%s: first step %d, want %d", c.name, got, c.first)
		}
		if c.after == 0 {
			continue
		}
		v.now += c.after
		if c.change != nil {
			c.change(v, &s)
		}
		if got := v.next(&s); got != c.last {
			t.Errorf("%s: second step %d, want %d", c.name, got, c.last)
		}
	}
}

// Only a departure that requires confirmation can be canceled, and only before it is complete.
func TestCancelDeparture(t *testing.T) {
	t.Parallel()
	v := &newBareReplica().departure
	v.activate(false, false)
	if v.cancel() {
		t.Error("a departure that needs no confirmation was canceled")
	}
	v = &newBareReplica().departure
	v.activate(false, true)
	if !v.cancel() || !v.idle() || !v.out.LeaveCanceled {
		t.Error("the departure could not be canceled")
	}
	v.activate(false, true)
	v.finish()
	if v.cancel() {
		t.Error("a completed departure was canceled")
	}
}

// The successor of a departing leader hears from a distant spare last. It must still promote the spare before the removal, unless the
// spare does not respond.
func TestSpareReplacesDepartingLeaderFirst(t *testing.T) {
	t.Parallel()
	for responds, want := range map[bool]int{true: 3, false: 2} {
		c := newCluster()
		c.formGroup("a", "b", "c", "d")
		leaver := c.leader()
		spare := c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return !n.eng.isVoter() })]
		leaver.eng.Leave(c.now)
		leaver.flush()
		start, fewest := c.now, 3
		c.stepUntil(t, "the departure", func() bool {
			fromSpare := func(p packet) bool { return p.from == spare }
			delayed := slices.DeleteFunc(slices.Clone(c.queue), func(p packet) bool { return !responds || !fromSpare(p) })
			c.queue = append(slices.DeleteFunc(c.queue, fromSpare), delayed...)
			for _, n := range c.nodes {
				fewest = min(fewest, n.eng.table.Voters())
			}
			return leaver.left
		})
		if took := c.now - start; fewest != want || took > 2*planInterval {
			t.Errorf("spare responds=%v: the departure took %v and left %d voters, want %d", responds, took, fewest, want)
		}
	}
}
