// Package health compares the handlers of a function by their failures and response times, and schedules the probes of
// those that are avoided. A handler is a node or an HTTP worker.
package health

import (
	"fmt"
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

// The states of a handler, from best to worst.
const (
	healthy int32 = iota
	limited       // an outlier that receives at most an equal share of the calls
	avoided       // an outlier that receives only probes
	faulty        // a handler that receives only probes because of its faults
)

// Record is what a node has observed of one handler. The zero value is ready to use. Only Failing and Faulty are safe
// for concurrent use.
type Record struct {
	verdict  atomic.Int32 // set by Judge to healthy, avoided or faulty
	compared comparison

	faults   uint64 // one bit per outcome, set for a fault; the lowest bit is the latest
	outcomes int    // number of valid bits in faults

	latest  [minStreak]time.Duration // latest response times
	mean    time.Duration            // moving average of the response times
	samples int64                    // total number of response times

	chosenAt   time.Time // when the handler was last chosen
	chosenCall uint64    // the number of that call
	probeLevel int
}

// state returns the worst state that applies to the handler.
func (h *Record) state() int32 {
	if h.compared.outlier {
		return max(h.verdict.Load(), limited)
	}
	return h.verdict.Load()
}

// AddOutcome records a success or a fault. The faults of a failing handler are forgotten when it has recovered.
func (h *Record) AddOutcome(fault bool) {
	h.faults = shiftIn(h.faults, fault)
	h.outcomes = min(h.outcomes+1, outcomeWindow)
	if h.Faulty() && bits.TrailingZeros64(h.faults) >= minStreak {
		h.faults, h.outcomes = 0, minStreak
		h.verdict.Store(avoided) // Judge decides whether the comparison still excludes the handler.
	}
}

func (h *Record) faultCount() int { return bits.OnesCount64(h.faults) }

// streak returns the number of faults since the latest success.
func (h *Record) streak() int { return bits.TrailingZeros64(^h.faults) }

// failsMoreThan reports whether the handler has too many faults, in a row or in its window, for a handler that fails
// with the probability p. It uses the Chernoff bound of the binomial distribution.
func (h *Record) failsMoreThan(p float64) bool {
	const evidence = 11 // negative logarithm of the probability that the faults are a coincidence
	p = max(p, 0.02)    // with this minimum, the evidence takes minStreak faults
	if -float64(h.streak())*math.Log(p) > evidence {
		return true
	}
	n, f := float64(h.outcomes), float64(h.faultCount())
	return f > 2*p*n && f < n && f*math.Log(f/n/p)+(n-f)*math.Log((1-f/n)/(1-p)) > evidence
}

// AddResponseTime records the duration of a call.
func (h *Record) AddResponseTime(took time.Duration) {
	h.latest[h.samples%minStreak] = took
	h.samples++
	h.mean += (took - h.mean) / time.Duration(min(h.samples, 16))
}

// Measured reports whether the handler has a response time.
func (h *Record) Measured() bool { return h.samples > 0 }

// Fastest returns the shortest of the latest response times, or zero if there are too few.
func (h *Record) Fastest() time.Duration { return min(h.latest[0], h.latest[1], h.latest[2]) }

// Typical returns the expected response time, or zero if it is unknown.
func (h *Record) Typical() time.Duration { return max(h.mean, h.Fastest()) }

// SlowerThan reports whether each of the latest calls took much longer than a typical call to o. A single expensive
// request thus does not count against a handler, and a single fast probe restores it.
func (h *Record) SlowerThan(o *Record) bool {
	return h.Measured() && o.Measured() && h.Fastest() > 2*o.Typical()+time.Millisecond
}

// Failing reports whether the handler should receive only probes.
func (h *Record) Failing() bool { return h.verdict.Load() >= avoided }

// Recovering reports whether the handler is failing, but its latest probe has succeeded.
func (h *Record) Recovering() bool {
	return h.Failing() && h.streak() == 0 && (!h.compared.excludes() || h.compared.errors == 0)
}

// Reason explains why a failing handler is avoided.
func (h *Record) Reason() string {
	if c := &h.compared; !h.Faulty() {
		own, peers := c.counts(c.pairs)
		return fmt.Sprintf("avoided because it failed %d of %d compared calls, and its peers failed %d", own, c.pairs, peers)
	}
	return fmt.Sprintf("avoided because %d of its last %d calls failed", h.faultCount(), h.outcomes)
}

// Choose records that the handler receives a call. The calls to all handlers are numbered from 1.
func (h *Record) Choose(now time.Time, call uint64, probe bool) {
	h.chosenAt, h.chosenCall = now, call
	if probe {
		h.probeLevel = min(h.probeLevel+1, maxProbeLevel)
	} else if h.faults == 0 && h.outcomes == outcomeWindow {
		h.probeLevel = 0
	}
}

// Untried reports whether the handler has never been chosen.
func (h *Record) Untried() bool { return h.chosenCall == 0 }

// ProbeDue reports whether the record is outdated, given the total numbers of calls and handlers.
func (h *Record) ProbeDue(now time.Time, calls uint64, handlers int) bool {
	interval := uint64(probeCalls*max(1, handlers/3)) << h.probeLevel
	return calls-h.chosenCall >= interval && now.Sub(h.chosenAt) >= probeDelay<<h.probeLevel
}

// Faulty reports whether the handler has too many errors for which [IsFault] is true. It is safe for concurrent use.
func (h *Record) Faulty() bool { return h.verdict.Load() == faulty }
