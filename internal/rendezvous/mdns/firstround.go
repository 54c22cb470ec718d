package mdns

import "time"

// firstRoundTakes covers the first two queries, of which one may be lost, and the delay of the responses.
const firstRoundTakes = 2 * time.Second

// firstRound tracks the source's first search for peers.
type firstRound struct {
	began time.Time
	done  bool
}

// ends reports, once, that the first round is over: the responses have had time to arrive and each of them has been checked,
// or there is no link to ask on.
func (f *firstRound) ends(now time.Time, links int, h hints) bool {
	if f.began.IsZero() {
		f.began = now
	}
	if f.done || links > 0 && (now.Sub(f.began) < firstRoundTakes || h.unchecked()) {
		return false
	}
	f.done = true
	return true
}

// unchecked reports whether the first check of a place is due or in flight.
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
