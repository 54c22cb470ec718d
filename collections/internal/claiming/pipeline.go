package claiming

import (
	"cmp"
	"time"
)

// pipelineDepth is the number of claims that a pipeline starts per round trip, and also the limit for its claims in flight.
const pipelineDepth = 8

// ConcurrentSource is a [Source] whose method Claim is safe for concurrent use. Await is called only while no claim is in flight.
type ConcurrentSource[J any] interface {
	Source[J]
	// Distance returns the round-trip time of a claim, or zero if claims should not overlap.
	Distance() time.Duration
	// Backlog returns the number of jobs that were ready after the latest claim. Claiming them needs no call of Await.
	Backlog() int
}

// pipeline is like claimBatch. While a claim is in flight and the source has a backlog, it starts further claims for the calls that
// have arrived since, which would otherwise wait for up to two round trips. It returns when no claim is in flight.
func (q *Queue[J]) pipeline(source ConcurrentSource[J], calls []*Call[J], roundTrip time.Duration) (contended bool, err error) {
	type result struct {
		calls     int
		contended bool
		err       error
	}
	results := make(chan result)
	claimsInFlight, callsInFlight := 0, 0
	start := func(calls []*Call[J]) {
		if len(calls) == 0 {
			return
		}
		claimsInFlight++
		callsInFlight += len(calls)
		go func() {
			contended, err := q.claimBatch(source, calls)
			results <- result{len(calls), contended, err}
		}()
	}
	ticker := time.NewTicker(roundTrip / pipelineDepth)
	defer ticker.Stop()
	start(calls)
	for claimsInFlight > 0 {
		select {
		case r := <-results:
			claimsInFlight--
			callsInFlight -= r.calls
			contended, err = r.contended, cmp.Or(err, r.err)
		case <-ticker.C:
			if claimsInFlight < pipelineDepth && err == nil && q.ctx.Err() == nil {
				start(q.dequeue(max(source.Backlog()-callsInFlight, 0)))
			}
		}
	}
	return contended, err
}
