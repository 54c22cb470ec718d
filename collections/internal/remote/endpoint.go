package remote

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Handler serves a request and returns the response. It may call send for chunks first, which blocks while the client
// has not consumed the earlier chunks. It must return promptly once ctx is done.
type Handler func(ctx context.Context, request []byte, send func(wirefmt.Message) error) wirefmt.Message

// Metrics counts the work of an [Endpoint].
type Metrics struct {
	Sessions metric.Number // open sessions
	Requests metric.Number // requests that were started
	Rejected metric.Number // requests that exceeded a limit
	Denied   metric.Number // sessions that were closed because of a secret or a ticket
}

// Endpoint is the member's side of the sessions of one collection. It is safe for concurrent use.
type Endpoint struct {
	guard   *Guard
	handler Handler
	state   func() State
	metrics *Metrics
	// draining is set once Close has started.
	draining atomic.Bool
	// quorumCalls is the number of Quorum calls in progress.
	quorumCalls atomic.Int64

	// mu guards sessions. It is held while a state is read and sent, so that each client receives the states in order.
	mu       sync.Mutex
	sessions map[*serverSession]struct{}
}

// NewEndpoint returns an endpoint that owns guard. state returns the current state of the replica. The caller must close
// the endpoint.
func NewEndpoint(guard *Guard, handler Handler, state func() State, metrics *Metrics) *Endpoint {
	return &Endpoint{guard: guard, handler: handler, state: state, metrics: metrics, sessions: make(map[*serverSession]struct{})}
}

// Announce sends the current state to all clients.
func (e *Endpoint) Announce() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.sessions) == 0 {
		return
	}
	state := e.currentState()
	state.Delay.Transferring = false // no heartbeat may follow to end it
	for s := range e.sessions {
		s.sendDelay(state.Delay)
		m := &control{state: state}
		s.link.writer.Control(header{kind: frameState, session: s.id}.with(m))
	}
}

const closedReason = "the member has closed the collection"

func (e *Endpoint) currentState() State {
	if e.draining.Load() {
		return State{Reason: closedReason}
	}
	return e.state()
}

// accept starts a session whose client has passed all checks.
func (e *Endpoint) accept(s *serverSession, p proofs) {
	e.mu.Lock()
	draining := e.draining.Load()
	if !draining && s.ctx.Err() == nil {
		e.sessions[s] = struct{}{}
		e.metrics.Sessions.Add(1)
		s.accepted.Store(true)
		state := e.state()
		s.sendDelay(state.Delay)
		s.link.writer.Control(header{kind: frameAccept, session: s.id}.with(&control{proofs: p, state: state}))
	}
	e.mu.Unlock()
	if draining {
		s.close(false, closedReason)
	}
}

func (e *Endpoint) remove(s *serverSession) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, ok := e.sessions[s]; ok {
		delete(e.sessions, s)
		e.metrics.Sessions.Add(-1)
	}
}

// drainInterval is the interval at which Close checks for unfinished calls.
const drainInterval = 2 * time.Millisecond

// Close sends the clients to other members. It lets the Quorum calls in progress finish for up to grace, so that the
// clients learn the outcome of their writes, and then cancels all calls. It is idempotent.
func (e *Endpoint) Close(grace time.Duration) {
	e.draining.Store(true)
	e.Announce()
	for deadline := time.Now().Add(grace); e.quorumCalls.Load() > 0 && time.Now().Before(deadline); {
		time.Sleep(drainInterval)
	}
	e.mu.Lock()
	sessions := slices.Collect(maps.Keys(e.sessions))
	e.mu.Unlock()
	for _, s := range sessions {
		s.close(false, closedReason)
	}
	e.guard.Close()
}
