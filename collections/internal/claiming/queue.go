// Package claiming schedules the claims of jobs, for queues and for the worker groups of logs. A [Queue] batches the calls that
// wait on one handle, and runs the claim loop. [Held] tracks the jobs that a handle has claimed. [Offers] distributes ready jobs
// among the clients of a member. A [Source] executes the commands that claim jobs.
//
// Its tests are in package collections.
package claiming

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// MaxBatch is the maximum number of claims that are proposed together.
const MaxBatch = 256

// ContentionDelay is the step of the linear backoff after other nodes have claimed the jobs first.
const ContentionDelay = time.Millisecond

// maxContentionSteps limits that backoff.
const maxContentionSteps = 16

// Source claims the jobs of one queue or worker group. J is what a caller receives for a job. Only one goroutine uses a
// Source, unless it is a [ConcurrentSource]. An error that it returns fails all waiting calls.
type Source[J any] interface {
	// Await waits until jobs may be ready, and returns the number of calls to pass to Claim. waiting is the number of waiting
	// calls, and is positive. After a result of zero, Await is called again.
	Await(ctx context.Context, waiting int) (ready int, err error)
	// Claim tries to claim a job for each call. It returns the calls to which it has not responded, also with an error.
	// contended reports that other nodes have claimed the jobs first.
	Claim(ctx context.Context, calls []*Call[J]) (remaining []*Call[J], contended bool, err error)
}

// Call is a call that waits for a job.
type Call[J any] struct {
	// Lease is the duration for which the caller wants the job.
	Lease time.Duration

	ctx context.Context
	// response is unbuffered, so that a job that the caller does not receive can be released.
	response chan response[J]
}

type response[J any] struct {
	job J
	err error
}

// Respond delivers a job or an error. It returns false if the caller has given up, and the job must then be released.
func (c *Call[J]) Respond(job J, err error) bool {
	select {
	case c.response <- response[J]{job, err}:
		return true
	case <-c.ctx.Done():
		return false
	}
}

// ErrClosed reports that a [Queue] accepts no more calls.
var ErrClosed = errors.New("the queue of calls is closed")

// Queue holds the calls that wait for a job, in FIFO order. A single goroutine serves all of them, so that they do not compete
// with each other. That goroutine runs only while calls are waiting. A Queue is safe for concurrent use.
type Queue[J any] struct {
	ctx       context.Context
	start     func(func()) bool
	newSource func() Source[J]

	mu      sync.Mutex // guards the following fields
	waiting []*Call[J]
	serving bool
}

// NewQueue returns a queue that accepts calls until ctx is done. start runs a function in a goroutine, or returns false if the
// owner of the queue is closed. Each such goroutine calls newSource once.
func NewQueue[J any](ctx context.Context, start func(func()) bool, newSource func() Source[J]) *Queue[J] {
	return &Queue[J]{ctx: ctx, start: start, newSource: newSource}
}

// Wait waits for a job. It fails with the error of the source, with [ErrClosed] or, if ctx is done first, with ctx.Err().
func (q *Queue[J]) Wait(ctx context.Context, lease time.Duration) (job J, err error) {
	if ctx.Err() != nil {
		return job, ctx.Err()
	}
	call := &Call[J]{lease, ctx, make(chan response[J])}
	if !q.enqueue(call) {
		return job, ErrClosed
	}
	select {
	case r := <-call.response:
		return r.job, r.err
	case <-ctx.Done():
		q.mu.Lock()
		defer q.mu.Unlock()
		q.waiting = slices.DeleteFunc(q.waiting, func(other *Call[J]) bool { return other == call })
		return job, ctx.Err()
	}
}

// Len returns the number of waiting calls, without those that a Source is serving.
func (q *Queue[J]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting)
}

// enqueue adds a call and makes sure that a goroutine serves it. It returns false if the queue is closed.
func (q *Queue[J]) enqueue(call *Call[J]) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ctx.Err() != nil {
		return false
	}
	q.serving = q.serving || q.start(q.serve)
	if q.serving {
		q.waiting = append(q.waiting, call)
	}
	return q.serving
}

// serve claims jobs until no call is waiting.
func (q *Queue[J]) serve() {
	source, losses := q.newSource(), 0
	for waiting := q.demand(); waiting > 0; waiting = q.demand() {
		ready, err := source.Await(q.ctx, waiting)
		contended := false
		if err == nil {
			contended, err = q.claim(source, ready)
		}
		switch {
		case err != nil:
			var none J
			for _, call := range q.dequeue(math.MaxInt) {
				call.Respond(none, err)
			}
		case contended:
			losses = min(losses+1, maxContentionSteps)
			backoff.Sleep(q.ctx, rand.N(time.Duration(losses)*ContentionDelay)+1)
		default:
			losses = 0
		}
	}
}

// claim passes up to n calls to a source. A distant source may also get the calls that arrive meanwhile.
func (q *Queue[J]) claim(source Source[J], n int) (contended bool, err error) {
	calls := q.dequeue(n)
	if len(calls) == 0 {
		return false, nil
	}
	if concurrent, ok := source.(ConcurrentSource[J]); ok {
		if roundTrip := concurrent.Distance(); roundTrip > 0 {
			return q.pipeline(concurrent, calls, roundTrip)
		}
	}
	return q.claimBatch(source, calls)
}

// claimBatch passes calls to a source, and returns those without a response to the front of the queue.
func (q *Queue[J]) claimBatch(source Source[J], calls []*Call[J]) (contended bool, err error) {
	calls, contended, err = source.Claim(q.ctx, calls)
	q.mu.Lock()
	defer q.mu.Unlock()
	calls = slices.DeleteFunc(calls, func(c *Call[J]) bool { return c.ctx.Err() != nil })
	q.waiting = append(calls, q.waiting...)
	return contended, err
}

// demand returns the number of waiting calls. If there are none, the serving goroutine must exit.
func (q *Queue[J]) demand() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.serving = len(q.waiting) > 0
	return len(q.waiting)
}

// dequeue removes up to n waiting calls.
func (q *Queue[J]) dequeue(n int) []*Call[J] {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = min(n, len(q.waiting))
	calls := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	return calls
}
