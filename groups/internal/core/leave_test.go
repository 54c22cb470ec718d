package core

import (
	"testing"
	"time"
)

// A departure takes its steps at the right time, whatever the others do: it ends with their consent, or, if it need not
// have that, without progress for long enough.
func TestStepsOfADeparture(t *testing.T) {
	t.Parallel()
	idle := situation{member: true, drained: true}
	for _, c := range []struct {
		name          string
		keep, patient bool
		now           situation
		change        func(*leaving, *situation) // after the first step
		after         time.Duration
		first, last   leaveStep
	}{
		{name: "in no history", now: situation{drained: true}, first: leaveEnd},
		{name: "alone", now: situation{member: true, drained: true, alone: true}, first: leaveEnd},
		{name: "deserted", now: situation{member: true, drained: true, deserted: true}, first: leaveAbandon},
		{name: "with consent", now: idle, first: leaveAsk, after: 1, last: leaveEnd, change: func(v *leaving, _ *situation) { v.agreed() }},
		{name: "asks again", now: idle, first: leaveAsk, after: leaveEvery, last: leaveAsk},
		{name: "asks not too often", now: idle, first: leaveAsk, after: leaveEvery - 1, last: leaveWait},
		{name: "not acknowledged", now: idle, first: leaveAsk, after: leaveGiveUp, last: leaveAbandon},
		{name: "resigned, not acknowledged", patient: true, now: idle, first: leaveAsk, after: leaveMost, last: leaveAsk},
		{name: "calls under way", now: situation{member: true}, first: leaveWait, after: leaveDrain, last: leaveAsk},
		{name: "an heir that may come", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: heirGiveUp - 1, last: leaveAsk},
		{name: "an heir that does not come", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: heirGiveUp, last: leaveAbandon},
		{name: "an heir that comes", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: heirGiveUp, last: leaveAsk,
			change: func(_ *leaving, s *situation) { s.progress++ }},
		{name: "an heir that reads", now: situation{member: true, drained: true, heir: true}, first: leaveAsk, after: leaveMost, last: leaveAbandon,
			change: func(_ *leaving, s *situation) { s.reads = true }},
		{name: "stops, hands over", keep: true, now: idle, first: leaveAsk, after: leaveEvery, last: leaveEnd,
			change: func(_ *leaving, s *situation) { s.replaced = true }},
		{name: "stops, calls under way", keep: true, now: situation{member: true, replaced: true}, first: leaveWait, after: leaveGiveUp, last: leaveEnd},
		{name: "stops, alone", keep: true, now: situation{member: true, drained: true, alone: true, replaced: true}, first: leaveEnd},
	} {
		v := &newParts().leaving
		v.now = time.Hour
		if v.begin(c.keep, c.patient); v.begin(true, true) {
			t.Errorf("%s: a second departure began", c.name)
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
			t.Errorf("%s: then step %d, want %d", c.name, got, c.last)
		}
	}
}

// Only a member that waits for consent can stay, and only until it has it.
func TestStay(t *testing.T) {
	t.Parallel()
	v := &newParts().leaving
	v.begin(false, false)
	if v.stay() {
		t.Error("a departure that needs no consent was taken back")
	}
	v = &newParts().leaving
	v.begin(false, true)
	if !v.stay() || !v.idle() || !v.out.LeaveCanceled {
		t.Error("cannot stay")
	}
	v.begin(false, true)
	if v.end(); v.stay() {
		t.Error("stays after the end")
	}
}
