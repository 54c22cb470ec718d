package engine

import (
	"math"
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	outcomeWindow = 64 // number of recent outcomes that are kept for a handler
	minStreak     = 3  // number of consecutive calls that show that a handler is failing, slow or has recovered

	// A handler that is not chosen is probed after probeDelay and probeCalls calls to other handlers. The number of
	// calls limits the share of probes at low call rates. Both double with each probe, up to maxProbeLevel times.
	probeDelay    = time.Second
	probeCalls    = 25
	maxProbeLevel = 2
)

// health is what this node has observed of one handler. The mutex of its scoreboard guards the fields that are not
// atomic.
type health struct {
	inFlight atomic.Int64 // attempts of all callers on this node
	failing  atomic.Bool  // the handler receives only probes; see Caller.judgeLocked

	faults    uint64 // one bit per outcome, set for a fault; the lowest bit is the latest
	outcomes  int    // number of valid bits in faults
	lastFault uint64 // error code of the latest fault

	latest  [minStreak]time.Duration // latest response times
	mean    time.Duration            // moving average of the response times
	samples int64                    // total number of response times

	saturatedAt time.Time // time of the latest success after which the handler had no free slot

	chosenAt   time.Time // when the handler was last chosen
	chosenCall uint64    // scoreboard.calls at that time
	probeLevel int
}

// addOutcome records a success or a fault. The faults of a failing handler are forgotten when it has recovered.
func (h *health) addOutcome(fault bool) {
	h.faults <<= 1
	h.outcomes = min(h.outcomes+1, outcomeWindow)
	if fault {
		h.faults |= 1
	}
	if h.failing.Load() && bits.TrailingZeros64(h.faults) >= minStreak {
		h.faults, h.outcomes = 0, minStreak
		h.failing.Store(false)
	}
}

func (h *health) faultCount() int { return bits.OnesCount64(h.faults) }

// streak returns the number of faults since the latest success.
func (h *health) streak() int { return bits.TrailingZeros64(^h.faults) }

// failsMoreThan reports whether the handler has too many faults, in a row or in its window, for a handler that fails
// with the probability p. It uses the Chernoff bound of the binomial distribution.
func (h *health) failsMoreThan(p float64) bool {
	const evidence = 11 // negative logarithm of the probability that the faults are a coincidence
	p = max(p, 0.02)    // with this minimum, the evidence takes minStreak faults
	if -float64(h.streak())*math.Log(p) > evidence {
		return true
	}
	n, f := float64(h.outcomes), float64(h.faultCount())
	return f > 2*p*n && f < n && f*math.Log(f/n/p)+(n-f)*math.Log((1-f/n)/(1-p)) > evidence
}

func (h *health) addResponseTime(took time.Duration) {
	h.latest[h.samples%minStreak] = took
	h.samples++
	h.mean += (took - h.mean) / time.Duration(min(h.samples, 16))
}

// measured reports whether the handler has a response time. h may be nil.
func (h *health) measured() bool { return h != nil && h.samples > 0 }

// fastest returns the shortest of the latest response times, or zero if there are too few.
func (h *health) fastest() time.Duration { return min(h.latest[0], h.latest[1], h.latest[2]) }

// typical returns the expected response time, or zero if it is unknown.
func (h *health) typical() time.Duration { return max(h.mean, h.fastest()) }

// slowerThan reports whether each of the latest calls took much longer than a typical call to o. A single expensive
// request thus does not count against a handler, and a single fast probe restores it.
func (h *health) slowerThan(o *health) bool {
	return h.measured() && o.measured() && h.fastest() > 2*o.typical()+time.Millisecond
}
