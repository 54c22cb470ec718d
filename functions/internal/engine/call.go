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
)

// Response is the encoded result of a function.
type Answer struct {
	Body  []byte
	Types any // result of CallerConfig.Resolve; nil if Body has the caller's type
}

// Failure is an error that a function has returned.
type Failure struct{ wire.Failure }

func (f *Failure) Error() string { return f.Text }

// Call runs the function on one handler and returns its response. An error is either a *Failure from the function, or
// wraps ErrNotBegun or ErrUnknown.
func (c *Caller) Call(ctx context.Context, request []byte) (Answer, error) {
	began := time.Now()
	ctx, span := c.span(ctx)
	ctx, end := limit(ctx, c.cfg.Timeout)
	defer end.end()
	a, err := c.call(ctx, request)
	took := time.Since(began)
	c.took.Observe(took.Seconds())
	c.latest.add(took)
	err = c.ended(ctx, err)
	endSpan(span, err)
	return a, err
}

// finishCall counts a call in the metrics and returns its final error. If ctx was done before a response arrived, the
// error wraps the cause of ctx.
func (c *Caller) ended(ctx context.Context, err error) error {
	if _, failed := errors.AsType[*Failure](err); failed || err == nil {
		c.numbers.answered.Add(1)
		return err
	}
	if errors.Is(err, ErrUnknown) {
		c.numbers.unknown.Add(1)
	} else {
		c.numbers.failed.Add(1)
	}
	if ctx.Err() != nil && !errors.Is(err, context.Cause(ctx)) { // for example, err is from an earlier attempt
		return fmt.Errorf("%w; then %w", err, context.Cause(ctx))
	}
	return err
}

func (c *Caller) call(ctx context.Context, request []byte) (Answer, error) {
	var unknown error // error of an earlier attempt whose outcome is unknown
	for first := true; ; first = false {
		k, err := c.pick(ctx)
		if err != nil {
			return Answer{}, after(unknown, err)
		}
		if !first {
			c.numbers.retried.Add(1)
		}
		var a Answer
		if c.cfg.Hedge > 0 {
			a, err = c.hedge(ctx, k, request)
		} else {
			a, err = c.ask(ctx, k, request)
		}
		if err == nil || !c.again(ctx, err) {
			return a, after(unknown, err)
		}
		if errors.Is(err, ErrUnknown) {
			unknown = err
		}
	}
}

// combineErrors returns the error of a call whose last attempt failed with err. unknown is the error of an earlier
// attempt with an unknown outcome, or nil.
func after(unknown, err error) error {
	if unknown == nil || !errors.Is(err, ErrNotBegun) {
		return err
	}
	return fmt.Errorf("%w; then %w", unknown, err)
}

// shouldRetry reports whether a call may be retried with another handler after err.
func (c *Caller) again(ctx context.Context, err error) bool {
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
		k, again := choose(c.candidates, now, c.cfg.Nearest, rand.IntN, nil)
		if k != nil {
			k.inFlight++
			if k.full { // let only one call probe the handler; the others wait for its response
				k.postpone(now, rand.Float64())
			}
			c.mu.Unlock()
			return k, nil
		}
		refused := c.refusedByAll(now)
		changed := c.changed
		c.mu.Unlock()
		if refused != nil {
			return nil, refused
		}
		var due <-chan time.Time
		if !again.IsZero() {
			due = time.After(time.Until(again))
		}
		select {
		case k := <-c.places:
			return k, nil
		case <-changed:
		case <-due:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %s: %w", ErrNotBegun, c.Why(), context.Cause(ctx))
		}
	}
}

// rejectedError is the error of a call that all handlers reject.
type refusals struct {
	text string
	all  []error
}

func (r *refusals) Error() string   { return "rejected by all handlers: " + r.text }
func (r *refusals) Unwrap() []error { return r.all }

// rejectedByAllLocked returns an error if all handlers reject this caller, in which case waiting is pointless.
func (c *Caller) refusedByAll(now time.Time) error {
	if len(c.candidates) == 0 {
		return nil
	}
	for _, k := range c.candidates {
		if k.refused == nil || !now.Before(k.retryAt) {
			return nil
		}
	}
	out := &refusals{all: []error{ErrNotBegun}}
	var reasons []string
	for _, k := range c.candidates {
		out.all = append(out.all, k.refused)
		reasons = append(reasons, c.svc.called(k.peer)+": "+k.refused.Error())
	}
	out.text = strings.Join(reasons, "; ")
	return out
}

// callCandidate sends the call to one handler and waits for the response. The candidate's inFlight must already include
// the call, as it does after pick or pickPeer.
func (c *Caller) ask(ctx context.Context, k *candidate, request []byte) (Answer, error) {
	p := c.svc.pending()
	a, err := c.begin(ctx, k, p, request)
	var r result
	if err == nil {
		if r, err = p.await(ctx); err == nil {
			err = a.ended(&r)
			c.svc.done(p)
		} else {
			err = fmt.Errorf("%w: %w", a.stop(), err)
		}
	}
	if err = c.settle(k, &r, err); err != nil {
		c.failed(ctx, k, err)
		return Answer{}, err
	}
	types, err := c.types(r.response)
	return Answer{r.answer, types}, err
}

// CallPeer runs the function on the given node. It waits while that node is busy, and never retries with another node.
func (c *Caller) Ask(ctx context.Context, peer id.PeerID, request []byte) (Answer, error) {
	ctx, span := c.span(ctx)
	a, err := c.askPeer(ctx, peer, request)
	err = c.ended(ctx, err)
	endSpan(span, err)
	return a, err
}

func (c *Caller) askPeer(ctx context.Context, peer id.PeerID, request []byte) (Answer, error) {
	for {
		k := c.take(peer)
		if k == nil {
			return Answer{}, fmt.Errorf("%w: the node has stopped serving the function", ErrNotBegun)
		}
		a, err := c.ask(ctx, k, request)
		if !errors.Is(err, errTryOther) {
			return a, err
		}
		c.mu.Lock()
		refused, retryAt, changed, closed := k.refused, k.retryAt, c.changed, c.closed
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
func (c *Caller) take(peer id.PeerID) *candidate {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.candidates {
		if k.peer == peer {
			k.inFlight++
			return k
		}
	}
	return nil
}
