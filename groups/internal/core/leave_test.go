package core

import (
	"testing"
	"time"
)

// A departure ends when the group confirms it or, unless confirmation is required, when it times out.
func TestStepsOfADeparture(t *testing.T) {
	t.Parallel()
	idle := situation{member: true, drained: true}
	for _, c := range []struct {
		name          string
		keep, patient bool
		now           situation
		change        func(*leaving, *situation) // applied after the first step
		after         time.Duration
		first, last   leaveStep
	}{
		{name: "in no history", now: situation{drained: true}, first: leaveEnd},
		{name: "alone", now: situation{member: true, drained: true, alone: true}, first: leaveEnd},
		{name: "isolated", now: situation{member: true, drained: true, deserted: true}, first: leaveAbandon},
		{name: "confirmed", now: idle, first: leaveAsk, after: 1, last: leaveEnd, change: func(v *leaving, _ *situation) { v.agreed() }},
		{name: "retries", now: idle, first: leaveAsk, after: leaveEvery, last: leaveAsk},
		{name: "waits before retrying", now: idle, first: leaveAsk, after: leaveEvery - 1, last: leaveWait},
		{name: "unconfirmed", now: idle, first: leaveAsk, after: leaveGiveUp, last: leaveAbandon},
		{name: "unconfirmed, confirmation required", patient: true, now: idle, first: leaveAsk, after: leaveMost, last: leaveAsk},
		{name: "calls in flight", now: situation{member: true}, first: leaveWait, after: leaveDrain, last: leaveAsk},
		{name: "successor within its timeout", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: heirGiveUp - 1, last: leaveAsk},
		{name: "successor times out", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: heirGiveUp, last: leaveAbandon},
		{name: "successor makes progress", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: heirGiveUp, last: leaveAsk,
			change: func(_ *leaving, s *situation) { s.progress++ }},
		{name: "successor restores too long", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: leaveMost, last: leaveAbandon,
			change: func(_ *leaving, s *situation) { s.reads = true }},
		{name: "shutdown with transfer", keep: true, now: idle, first: leaveAsk, after: leaveEvery, last: leaveEnd,
			change: func(_ *leaving, s *situation) { s.replaced = true }},
		{name: "shutdown with calls in flight", keep: true, now: situation{member: true, replaced: true}, first: leaveWait, after: leaveGiveUp, last: leaveEnd},
		{name: "shutdown of a sole member", keep: true, now: situation{member: true, drained: true, alone: true, replaced: true}, first: leaveEnd},
	} {
		v := &newParts().leaving
		v.now = time.Hour
		if v.begin(c.keep, c.patient); v.begin(true, true) {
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
func TestStay(t *testing.T) {
	t.Parallel()
	v := &newParts().leaving
	v.begin(false, false)
	if v.stay() {
		t.Error("a departure that needs no confirmation was canceled")
	}
	v = &newParts().leaving
	v.begin(false, true)
	if !v.stay() || !v.idle() || !v.out.LeaveCanceled {
		t.Error("the departure could not be canceled")
	}
	v.begin(false, true)
	if v.end(); v.stay() {
		t.Error("a completed departure was canceled")
	}
}
