package core

import (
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
