package mdns

import "time"

// firstRoundDuration covers the first two queries, one of which may be lost, and the delay of the responses.
const firstRoundDuration = 2 * time.Second

// firstRound tracks the source's first search for peers.
type firstRound struct {
	start time.Time
	done  bool
}

// tryComplete returns true exactly once, when the first round completes. That is when responses have had time to arrive
// and all have been checked, or immediately if there is no link.
func (f *firstRound) tryComplete(now time.Time, links int, h hints) bool {
	if f.start.IsZero() {
		f.start = now
	}
	if f.done || links > 0 && (now.Sub(f.start) < firstRoundDuration || h.unchecked()) {
		return false
	}
	f.done = true
	return true
}

// unchecked reports whether the first check of any endpoint is scheduled or in flight.
func (h hints) unchecked() bool {
	for _, n := range h {
		for _, k := range n.hints {
			if k.checks == 0 && !k.due.IsZero() {
				return true
			}
		}
	}
	return false
}
