package monitor

import (
	"maps"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// counterKey identifies one counter of one node.
type counterKey struct {
	node   id.PeerID
	object id.ID // the group, stream or function
	kind   counterKind
	peer   id.PeerID // the peer at the other end of a channel; zero for the total
	index  int       // distinguishes equal keys on one node, such as several callers of a function
}

type counterKind uint8

const (
	commands counterKind = iota
	producers
	consumers
	handlers
	callers
	dropped counterKind = 1 << 7 // a flag that selects the dropped items or failed calls of another counter
)

// minRateWindow is the shortest time over which a rate is measured. Shorter windows make the rate erratic.
const minRateWindow = 900 * time.Millisecond

// rateTracker converts counters to rates.
type rateTracker struct {
	readings map[counterKey]*reading
	round    uint64
}

type reading struct {
	count uint64
	at    time.Time
	rate  float64 // per second, in the latest window
	round uint64  // the round in which the counter was last read
}

// startRound starts a round. finishRound forgets the counters that were not read in it.
func (t *rateTracker) startRound() {
	if t.readings == nil {
		t.readings = make(map[counterKey]*reading)
	}
	t.round++
}

// read records the value of a counter and returns its rate. The rate is zero for the first value, and after the counter
// has decreased, as it does when a node restarts.
func (t *rateTracker) read(k counterKey, count uint64, at time.Time) float64 {
	r := t.readings[k]
	for r != nil && r.round == t.round {
		k.index++
		r = t.readings[k]
	}
	if r == nil || count < r.count {
		r = &reading{count: count, at: at}
		t.readings[k] = r
	}
	if span := at.Sub(r.at); span >= minRateWindow {
		r.rate = float64(count-r.count) / span.Seconds()
		r.count, r.at = count, at
	}
	r.round = t.round
	return r.rate
}

func (t *rateTracker) finishRound() {
	maps.DeleteFunc(t.readings, func(_ counterKey, r *reading) bool { return r.round != t.round })
}
