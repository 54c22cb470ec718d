package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/tracing"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// exchange is a request of a client together with its response. A replica on the client's node serves it in place, without
// encoding it.
type exchange interface {
	method() method
	// request and response encode or decode the fields of the request and of the response. response must overwrite all of
	// its fields, because it is called once per chunk.
	request(c *wirefmt.Coder)
	response(c *wirefmt.Coder)
	// serve runs on a member's proxy and sets the fields of the response. A stream calls flush to send them as a
	// chunk; the client may then change the fields of the request.
	serve(ctx context.Context, m *member, flush func() error) error
}

// method identifies the type of an exchange.
type method uint8

// The methods. The numbers are part of the protocol.
const (
	methodDescribe  method = 1
	methodRow       method = 2
	methodPage      method = 3
	methodWatch     method = 4
	methodExport    method = 5
	methodWrite     method = 6
	methodRecorded  method = 7
	methodAwaitTurn method = 8
	methodAwaitJobs method = 9
	methodClaim     method = 10
	methodCounter   method = 11
	methodSources   method = 12

	methodJobStatus     method = 13
	methodCompletedJobs method = 14
	methodPolicy        method = 15
	methodSchedules     method = 16

	methodLogLocate    method = 32
	methodLogRead      method = 33
	methodLogInspect   method = 34
	methodCursorWait   method = 35
	methodLogAwaitJobs method = 36
	methodLogFetch     method = 37
	methodLogItemMark  method = 38
	methodLogTrimPoint method = 39
)

// methods returns an empty exchange for each method.
var methods = map[method]func() exchange{
	methodDescribe:  func() exchange { return new(describeExchange) },
	methodRow:       func() exchange { return new(rowExchange) },
	methodPage:      func() exchange { return new(pageExchange) },
	methodWatch:     func() exchange { return new(watchExchange) },
	methodExport:    func() exchange { return new(exportExchange) },
	methodWrite:     func() exchange { return new(writeExchange) },
	methodRecorded:  func() exchange { return new(recordedExchange) },
	methodAwaitTurn: func() exchange { return new(turnExchange) },
	methodAwaitJobs: func() exchange { return new(jobsExchange) },
	methodClaim:     func() exchange { return new(claimExchange) },
	methodCounter:   func() exchange { return new(counterExchange) },
	methodSources:   func() exchange { return new(sourcesExchange) },

	methodJobStatus:     func() exchange { return new(jobStatusExchange) },
	methodCompletedJobs: func() exchange { return new(completedExchange) },
	methodPolicy:        func() exchange { return new(policyExchange) },
	methodSchedules:     func() exchange { return new(schedulesExchange) },

	methodLogLocate:    func() exchange { return new(logLocate) },
	methodLogRead:      func() exchange { return new(logRead) },
	methodLogInspect:   func() exchange { return new(logInspect) },
	methodCursorWait:   func() exchange { return new(cursorWait) },
	methodLogAwaitJobs: func() exchange { return new(logAwaitJobs) },
	methodLogFetch:     func() exchange { return new(logFetch) },
	methodLogItemMark:  func() exchange { return new(logItemMark) },
	methodLogTrimPoint: func() exchange { return new(logTrimPoint) },
}

// maxWireText limits the strings in exchanges, in bytes.
const maxWireText = 2 << 20

// requestMessage is an encoded request.
type requestMessage struct {
	x exchange
	// digest identifies the client's types.
	digest uint64
	parent *tracing.Parent // nil if the call has no trace context
}

// Fields implements [wirefmt.Message].
func (m *requestMessage) Fields(c *wirefmt.Coder) {
	var number method
	if c.Writes() {
		number = m.x.method()
	}
	wirefmt.Byte(c, &number)
	if !c.Writes() {
		create := methods[number]
		if create == nil {
			c.Fail("unknown method %d", number)
			return
		}
		m.x = create()
	}
	c.Fixed64(&m.digest)
	if optionalField(c, &m.parent) {
		m.parent.FieldsWithBaggage(c)
	}
	m.x.request(c)
}

// responseMessage is an encoded chunk or response.
type responseMessage struct {
	x   exchange
	err *memberError
}

// Fields implements [wirefmt.Message].
func (m *responseMessage) Fields(c *wirefmt.Coder) {
	if optionalField(c, &m.err) {
		m.err.Fields(c)
	} else {
		m.x.response(c)
	}
}

// optionalField encodes or decodes whether a pointer is set, and returns that. When decoding, it allocates the value.
func optionalField[T any](c *wirefmt.Coder, p **T) bool {
	set := *p != nil
	c.Bool(&set)
	if !c.Writes() {
		*p = nil
		if set {
			*p = new(T)
		}
	}
	return set
}

// callMode describes what a call needs from a member, and whether it may be repeated.
type callMode uint8

const (
	callRead      callMode = iota // needs a quorum and changes nothing
	callStale                     // changes nothing, and works without a quorum
	callPoll                      // like callRead, but may wait for any time
	callWrite                     // a write that takes effect once even if it is repeated
	callWriteOnce                 // a write that must not be repeated after an unknown outcome
)

// staleReadsKey is the context key that WithStaleReads sets.
type staleReadsKey struct{}

// WithStaleReads returns a context with which the reads of a client are not linearizable. They return the state of one
// member as it is, which may be behind the client's own writes and earlier reads. In return they save the member a round
// trip to the leader, and work without a quorum. Writes ignore it, and so do replica handles other than a [Log].
func WithStaleReads(ctx context.Context) context.Context {
	return context.WithValue(ctx, staleReadsKey{}, true)
}

func isStale(ctx context.Context) bool { return ctx.Value(staleReadsKey{}) != nil }

func readMode(ctx context.Context) callMode { return modeOf(isStale(ctx)) }

func modeOf(stale bool) callMode {
	if stale {
		return callStale
	}
	return callRead
}

func consistencyOf(stale bool) groups.Consistency {
	if stale {
		return groups.Weak
	}
	return groups.Strong
}

// perform implements backend. If the member fails, it repeats the exchange at another member as far as the mode allows,
// until the collection has been unavailable for Consensus.Patience. The error wraps [ErrNotApplied], or [ErrOutcomeUnknown]
// for a write.
func (cl *client) perform(ctx context.Context, x exchange, mode callMode) error {
	return cl.stream(ctx, x, mode, nil)
}

// retryBackoff spaces the attempts of a call while the client's view does not change.
var retryBackoff = backoff.Exponential(5*time.Millisecond, 250*time.Millisecond)

// maxRetryTime limits the repetitions of a call, so that the collection still remembers the first attempt of a write.
const maxRetryTime = 30 * time.Second

// rejectedRetry is the error of a write that a member has rejected after an earlier attempt with an unknown outcome.
type rejectedRetry struct {
	error
	rejection error
}

func (e *rejectedRetry) Unwrap() error { return e.error }

// stream is like perform for an exchange with chunks. It calls each for every chunk, and stops without an error if each
// returns false.
func (cl *client) stream(ctx context.Context, x exchange, mode callMode, each func() bool) error {
	var deadline time.Time // zero until the call has to wait or an attempt has failed
	maybeApplied, long := false, mode == callPoll || each != nil
	for failures := 1; ; failures++ {
		v, err := cl.router.AwaitRoute(ctx, mode == callStale, &deadline)
		if err != nil {
			return cl.callError(err, maybeApplied)
		}
		var started time.Time
		if long {
			started = time.Now()
		}
		err = cl.attemptChecked(ctx, v.Route, x, mode, each)
		if err == nil || err == errStopped {
			return nil
		}
		rejected, unknown := classify(err)
		earlier := maybeApplied
		maybeApplied = maybeApplied || unknown && mode >= callWrite
		switch {
		case ctx.Err() != nil:
			return cl.callError(context.Cause(ctx), maybeApplied)
		case cl.lifetime.Err() != nil:
			return cl.callError(ErrClosed, maybeApplied)
		case rejected && earlier && !errors.Is(err, ErrKeyReused) && !errors.Is(err, ErrResultDropped):
			return &rejectedRetry{cl.callError(err, true), err}
		case rejected:
			return err
		case maybeApplied && mode == callWriteOnce:
			return cl.callError(fmt.Errorf("the member failed, and the collection does not deduplicate writes: %v", err), true)
		case deadline.IsZero(), long && time.Since(started) > routing.StallTimeout:
			deadline, failures = time.Now().Add(min(cl.instance.access.Patience, maxRetryTime)), 1
		case !time.Now().Before(deadline):
			return cl.callError(routing.Offline(err), maybeApplied)
		}
		backoff.SleepOrWake(ctx, retryBackoff.Delay(failures, rand.Float64()), v.Changed)
	}
}

// classify interprets the error of an attempt. rejected reports that another member would return the same error, and
// unknown that the member may have executed the request.
func classify(err error) (rejected, unknown bool) {
	if _, ok := errors.AsType[*remote.NotStartedError](err); ok {
		return false, false
	}
	if _, lost := err.(lostResponse); lost || errors.Is(err, ErrOutcomeUnknown) {
		return false, true
	}
	return !errors.Is(memberErrorOf(err), groups.ErrOffline), false
}

// lostResponse is the error of an attempt that has no response.
type lostResponse struct{ error }

// errStopped ends a stream whose consumer has stopped.
var errStopped = errors.New("the consumer has stopped")

// attempt performs an exchange at one member.
func (cl *client) attempt(ctx context.Context, r *routing.Route, x exchange, mode callMode, each func() bool) error {
	class := remote.Quorum
	switch {
	case mode == callPoll || each != nil:
		class = remote.Waiting
	case mode == callStale:
		class = remote.Local
	}
	interrupt := r.Retired
	if mode == callWriteOnce {
		interrupt = cl.lifetime
	}
	if r.Local == nil {
		return cl.attemptRemote(ctx, interrupt.Done(), r.Session, x, class, each)
	}
	if class == remote.Waiting || !cl.passive && class == remote.Quorum { // passive clients serve HTTP requests, and save the cost
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(interrupt, cancel)()
	}
	var flush func() error
	if each != nil {
		flush = func() error {
			if !each() {
				return errStopped
			}
			return nil
		}
	}
	return x.serve(ctx, &r.Local.(*clientHost).proxy(cl.types.digest()).member, flush)
}

func (cl *client) attemptRemote(ctx context.Context, abandon <-chan struct{}, s *remote.Session, x exchange, class remote.Class, each func() bool) error {
	if err := adaptToMember(x, s.Version()); err != nil {
		return err
	}
	if class != remote.Waiting {
		if !acquire(ctx, cl.inFlight, abandon) {
			return &remote.NotStartedError{Cause: remote.ErrAbandoned}
		}
		defer func() { <-cl.inFlight }()
	}
	var onChunk func([]byte) error
	if each != nil {
		onChunk = func(chunk []byte) error {
			err := wirefmt.Decode(chunk, &responseMessage{x: x})
			if err == nil && !each() {
				return errStopped
			}
			return err
		}
	}
	request := requestMessage{x, cl.types.digest(), cmp.Or(tracing.Forwarded(ctx), cl.tracer.Parent(ctx))}
	body, err := s.Call(ctx, abandon, class, &request, onChunk)
	response := responseMessage{x: x}
	if err == nil {
		err = wirefmt.Decode(body, &response)
	}
	switch _, notStarted := err.(*remote.NotStartedError); {
	case err == nil && response.err != nil:
		return response.err
	case notStarted && link.CodeOf(err) == link.CodeFrameTooLarge && s.Health().Err == nil:
		return fmt.Errorf("collections: %w", groups.ErrTooLarge)
	case err == nil, err == errStopped, notStarted:
		return err
	default:
		return lostResponse{err}
	}
}

// acquire sends to a semaphore. It returns false if ctx is done or abandon is closed first.
func acquire(ctx context.Context, semaphore chan<- struct{}, abandon <-chan struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	default:
	}
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
	case <-abandon:
	}
	return false
}
