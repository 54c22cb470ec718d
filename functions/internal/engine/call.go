package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// Response is the encoded result of a function.
type Response struct {
	Body  []byte
	Types any // result of CallerConfig.Resolve; nil if Body has the caller's type
}

// Failure is an error that a function has returned.
type Failure struct{ wire.Failure }

func (f *Failure) Error() string { return f.Text }

// Call runs the function on one handler and returns its response. An error is either a *Failure from the function, or
// wraps ErrNotBegun or ErrUnknown.
func (c *Caller) Call(ctx context.Context, request []byte) (Response, error) {
	start := time.Now()
	ctx, span := c.startSpan(ctx)
	ctx, timeout := withDefaultTimeout(ctx, c.cfg.Timeout)
	defer timeout.cancel()
	a, err := c.call(ctx, request)
	took := time.Since(start)
	c.latency.Observe(took.Seconds())
	c.recent.add(took)
	err = c.finishCall(ctx, err)
	endSpan(span, err)
	return a, err
}

// finishCall counts a call in the metrics and returns its final error. If ctx was done before a response arrived, the
// error wraps the cause of ctx.
func (c *Caller) finishCall(ctx context.Context, err error) error {
	if _, failed := errors.AsType[*Failure](err); failed || err == nil {
		c.metrics.responded.Add(1)
		return err
	}
	if errors.Is(err, ErrUnknown) {
		c.metrics.unknown.Add(1)
	} else {
		c.metrics.failed.Add(1)
		if ctx.Err() != nil {
			err = c.withRelayRejection(err)
		}
	}
	if ctx.Err() != nil && !errors.Is(err, context.Cause(ctx)) { // for example, err is from an earlier attempt
		return fmt.Errorf("%w; then %w", err, context.Cause(ctx))
	}
	return err
}

// withRelayRejection adds the reason to err if a full relay has rejected the link to a handler.
func (c *Caller) withRelayRejection(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cand := range c.candidates {
		if cand.relayFull != nil {
			return fmt.Errorf("%w (%v)", err, cand.relayFull)
		}
	}
	return err
}

func (c *Caller) call(ctx context.Context, request []byte) (Response, error) {
	var unknown error // error of an earlier attempt whose outcome is unknown
	for first := true; ; first = false {
		cand, err := c.pick(ctx)
		if err != nil {
			return Response{}, combineErrors(unknown, err)
		}
		if !first {
			c.metrics.retried.Add(1)
		}
		var a Response
		if c.cfg.Hedge > 0 {
			a, err = c.hedge(ctx, cand, request)
		} else {
			a, err = c.callCandidate(ctx, cand, true, request)
		}
		if err == nil || !c.shouldRetry(ctx, err) {
			return a, combineErrors(unknown, err)
		}
		if errors.Is(err, ErrUnknown) {
			unknown = err
		}
	}
}

// combineErrors returns the error of a call whose last attempt failed with err. unknown is the error of an earlier
// attempt with an unknown outcome, or nil.
func combineErrors(unknown, err error) error {
	if unknown == nil || !errors.Is(err, ErrNotBegun) {
		return err
	}
	return fmt.Errorf("%w; then %w", unknown, err)
}

// shouldRetry reports whether a call may be retried with another handler after err.
func (c *Caller) shouldRetry(ctx context.Context, err error) bool {
	return errors.Is(err, errTryOther) || c.cfg.Idempotent && errors.Is(err, ErrUnknown) && ctx.Err() == nil
}

// errTryOther reports that a handler did not start the call, so that it can be retried with another handler.
var errTryOther = errors.New("handler unavailable")

// errBusy is the errTryOther of a handler that may accept the call soon.
var errBusy = fmt.Errorf("busy: %w", errTryOther)

// pick chooses the handler for a call. It blocks while no handler is available.
func (c *Caller) pick(ctx context.Context) (*candidate, error) {
	for {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotBegun, context.Cause(ctx))
		}
		now := time.Now()
		c.mu.Lock()
		if c.closed {
			c.mu.Unlock()
			return nil, fmt.Errorf("%w: %w", ErrNotBegun, ErrClosed)
		}
		cand, nextReady := c.chooseLocked(now, nil)
		if cand != nil {
			cand.inFlight++
			if cand.full { // let only one call probe the handler; the others wait for its response
				cand.postpone(now, rand.Float64())
			}
			c.mu.Unlock()
			return cand, nil
		}
		rejected := c.rejectedByAllLocked(now)
		changed, lateAt := c.changed, c.lateAtLocked(ctx)
		c.mu.Unlock()
		if rejected != nil {
			return nil, rejected
		}
		handOffs := c.handOffs
		if now.Before(lateAt) {
			nextReady = backoff.Earlier(nextReady, lateAt)
		} else if !lateAt.IsZero() {
			handOffs = c.leftovers
		}
		var due <-chan time.Time
		if !nextReady.IsZero() {
			due = time.After(time.Until(nextReady))
		}
		select {
		case cand := <-handOffs:
			return cand, nil
		case <-changed:
		case <-due:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %s: %w", ErrNotBegun, c.WaitReason(), context.Cause(ctx))
		}
	}
}

// rejectedError is the error of a call that all handlers reject.
type rejectedError struct {
	text string
	all  []error
}

func (r *rejectedError) Error() string   { return "rejected by all handlers: " + r.text }
func (r *rejectedError) Unwrap() []error { return r.all }

// rejectedByAllLocked returns an error if all handlers reject this caller, in which case waiting is pointless.
func (c *Caller) rejectedByAllLocked(now time.Time) error {
	if len(c.candidates) == 0 {
		return nil
	}
	for _, cand := range c.candidates {
		if cand.rejection == nil || !now.Before(cand.retryAt) {
			return nil
		}
	}
	out := &rejectedError{all: []error{ErrNotBegun}}
	var reasons []string
	for _, cand := range c.candidates {
		out.all = append(out.all, cand.rejection)
		reasons = append(reasons, c.svc.peerName(cand.peer)+": "+cand.rejection.Error())
	}
	out.text = strings.Join(reasons, "; ")
	return out
}

// callCandidate sends the call to one handler and waits for the response. The candidate's inFlight must already include
// the call, as it does after pick or pickPeer. balanced is false after pickPeer.
func (c *Caller) callCandidate(ctx context.Context, cand *candidate, balanced bool, request []byte) (Response, error) {
	start := time.Now()
	cand.health.inFlight.Add(1)
	p := c.svc.getPending()
	a, err := c.startAttempt(ctx, cand, p, request)
	var r result
	if err == nil {
		if r, err = p.await(ctx); err == nil {
			err = a.stopUpload(&r)
			c.svc.putPending(p)
		} else {
			err = fmt.Errorf("%w: %w", a.cancel(), err)
		}
	}
	cand.health.inFlight.Add(-1)
	c.observe(ctx, cand, balanced, time.Since(start), &r, err)
	if err = c.finishAttempt(cand, &r, err); err != nil {
		c.traceAttemptFailed(ctx, cand, err)
		return Response{}, err
	}
	types, err := c.decoderFor(r.response)
	return Response{r.body, types}, err
}

// CallPeer runs the function on the given node. It waits while that node is busy, and never retries with another node.
func (c *Caller) CallPeer(ctx context.Context, peer id.PeerID, request []byte) (Response, error) {
	ctx, span := c.startSpan(ctx)
	a, err := c.callPeer(ctx, peer, request)
	err = c.finishCall(ctx, err)
	endSpan(span, err)
	return a, err
}

func (c *Caller) callPeer(ctx context.Context, peer id.PeerID, request []byte) (Response, error) {
	for {
		cand := c.pickPeer(peer)
		if cand == nil {
			return Response{}, fmt.Errorf("%w: the node has stopped serving the function", ErrNotBegun)
		}
		a, err := c.callCandidate(ctx, cand, false, request)
		if !errors.Is(err, errTryOther) {
			return a, err
		}
		c.mu.Lock()
		refused, retryAt, changed, closed := cand.rejection, cand.retryAt, c.changed, c.closed
		c.mu.Unlock()
		switch {
		case closed:
			return a, fmt.Errorf("%w: %w", ErrNotBegun, ErrClosed)
		case refused != nil:
			return a, fmt.Errorf("%w: %w", ErrNotBegun, refused)
		case !errors.Is(err, errBusy):
			return a, fmt.Errorf("%w: the handler is unreachable", ErrNotBegun)
		}
		select {
		case <-changed:
		case <-time.After(time.Until(retryAt)):
		case <-ctx.Done():
			return a, fmt.Errorf("%w: the handler is busy: %w", ErrNotBegun, context.Cause(ctx))
		}
	}
}

// pickPeer is like pick for the given peer. It returns nil if the peer is not a candidate.
func (c *Caller) pickPeer(peer id.PeerID) *candidate {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cand := range c.candidates {
		if cand.peer == peer {
			cand.inFlight++
			return cand
		}
	}
	return nil
}
