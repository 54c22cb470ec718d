package mergetest

import (
	"slices"
	"strings"
	"time"
)

// This file has the runs of TestRandomMerges in which hosts are destroyed, so that the merge may never complete.

// destroy removes a minority of one side, or a side that has only one host, with its disk.
func (r *randomRun) destroy() bool {
	s := &r.sides[r.rng.IntN(2)]
	if len(s.hosts) == 2 {
		s = &r.sides[0] // After a recovery, this side has one host.
	}
	if len(s.hosts) == 2 || len(r.emptied) > 0 {
		return false
	}
	r.destroyed = pick(r.rng, s.hosts...)
	r.Logf("destroy host %d of history %s", r.destroyed.index, s.history)
	r.stop(r.net.PowerOff, r.destroyed)
	return true
}

// checkSurvivors checks that the surviving disks of each side still have its writes, in their state or in a copy. Only an operator
// could continue from a copy, so the status must name it.
func (r *randomRun) checkSurvivors() {
	time.Sleep(time.Duration(r.rng.Int64N(int64(20 * time.Second))))
	disks := slices.DeleteFunc(r.up(), func(h *host) bool { return h.dir == "" })
	r.stop(r.net.PowerOff, disks...) // Local reads would still show the state from before the merge.
	r.revive(disks...)
	time.Sleep(time.Minute)
	for i := range r.sides {
		own, other := &r.sides[i], &r.sides[1-i]
		survivors := slices.DeleteFunc(slices.Clone(own.hosts), func(h *host) bool { return !slices.Contains(disks, h) })
		correct := r.statesWithWritesOf(own, other)
		isCorrect := func(got state) bool { return slices.ContainsFunc(correct, got.equalsReleased) }
		for _, h := range survivors {
			copies := h.copies()
			inCopy := slices.IndexFunc(copies, func(path string) bool { return isCorrect(r.readCopy(path)) })
			if inCopy >= 0 {
				r.wantNamed(h, copies)
				continue
			}
			if !h.status().Online { // A member applies only what it knows to be committed.
				r.tryRecovery(h)
			}
			if got := h.state(); !isCorrect(got) {
				r.Errorf("host %d has lost writes: it has %v and the copies %q; the correct states are %v", h.index, got, copies, correct)
			}
		}
	}
}

// statesWithWritesOf returns the states in which each write of a side is applied or superseded: that side has absorbed a part of the
// other one, or the other one has absorbed it without dropping anything.
func (r *randomRun) statesWithWritesOf(own, other *side) []state {
	states, won := []state{own.state}, r.mergeOf(own, other)
	for n := range other.writes {
		won.loser = other.writes[:n+1]
		for _, x := range won.results() {
			states = append(states, x.state)
		}
	}
	for _, x := range r.mergeOf(other, own).results() {
		if x.dropped == 0 {
			states = append(states, x.state)
		}
	}
	return states
}

func (r *randomRun) wantNamed(h *host, copies []string) {
	s := h.status()
	if !slices.ContainsFunc(copies, func(path string) bool { return strings.Contains(s.Reason+s.Note, path) }) {
		r.Errorf("host %d names none of its copies %q", h.index, copies)
	}
}

// tryRecovery recovers the history of a host if it has lost its quorum.
func (r *randomRun) tryRecovery(h *host) {
	if plan, err := h.RecoveryPlan(r.Context()); err == nil && plan.Needed && h.Recover(r.Context(), plan) == nil {
		time.Sleep(10 * time.Second)
	}
}
