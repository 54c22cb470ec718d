package engine

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrStopped is returned by Stream if yield returned false.
var ErrStopped = errors.New("the caller stopped reading the stream")

// Stream runs a streaming function on one handler. It passes each item to yield until the stream is complete or yield
// returns false.
func (c *Caller) Stream(ctx context.Context, request []byte, yield func(body []byte, types any) bool) error {
	ctx, span := c.startSpan(ctx)
	err := c.stream(ctx, request, yield)
	if errors.Is(err, ErrStopped) {
		_ = c.finishCall(ctx, nil)
		endSpan(span, nil)
		return err
	}
	err = c.finishCall(ctx, err)
	endSpan(span, err)
	return err
}

func (c *Caller) stream(ctx context.Context, request []byte, yield func(body []byte, types any) bool) error {
	var unknown error // error of an earlier attempt whose outcome is unknown
	for {
		cand, err := c.pick(ctx)
		if err != nil {
			return combineErrors(unknown, err)
		}
		started := false
		err = c.streamFrom(ctx, cand, request, func(x item) error {
			started = true
			types, err := c.decoderFor(x.response)
			if err != nil {
				return err
			}
			if !yield(x.body, types) {
				return ErrStopped
			}
			return nil
		})
		if err == nil || started || !c.shouldRetry(ctx, err) {
			return combineErrors(unknown, err)
		}
		if errors.Is(err, ErrUnknown) {
			unknown = err
		}
	}
}

// streamFrom runs the function on the handler cand. If yield panics, the call is canceled.
func (c *Caller) streamFrom(ctx context.Context, cand *candidate, request []byte, yield func(item) error) (err error) {
	var r result
	started := false
	cand.health.inFlight.Add(1)
	defer func() {
		cand.health.inFlight.Add(-1)
		r.stream = true
		if !started || r.failure != nil && ctx.Err() == nil {
			c.observe(ctx, cand, true, untimed, &r, err)
		}
		if err = c.finishAttempt(cand, &r, err); err != nil {
			c.traceAttemptFailed(ctx, cand, err)
		}
	}()
	p := &pending{result: make(chan result, 1), items: &itemQueue{signal: make(chan struct{}, 1)}}
	if cand.peer != c.svc.self {
		p.items.window = c.svc.node.Windows.NewWindow(func() (time.Duration, bool) { return c.svc.host.RTT(cand.peer) })
		defer p.items.window.Close()
	}
	a, err := c.startAttempt(ctx, cand, p, request)
	if err != nil {
		return err
	}
	defer a.cancel()
	p.items.sendCredit = a.sendCredit
	err = ErrStopped // in case yield panics
	r, err = c.receive(ctx, a, p, func(x item) error {
		if !started {
			started = true
			c.observeFirstItem(ctx, cand)
		}
		return yield(x)
	})
	return err
}

// receive passes the items of a stream to yield until the stream is complete.
func (c *Caller) receive(ctx context.Context, a attempt, p *pending, yield func(item) error) (r result, err error) {
	for ended := false; ; {
		for x, ok := p.items.next(); ok; x, ok = p.items.next() {
			if ctx.Err() != nil { // check here too, because the queue may never be empty
				return result{}, fmt.Errorf("%w: %w", a.cancel(), context.Cause(ctx))
			}
			if err := yield(x); err != nil {
				return result{}, err
			}
		}
		if ended {
			return r, a.stopUpload(&r)
		}
		if ctx.Err() != nil {
			return result{}, fmt.Errorf("%w: %w", a.cancel(), context.Cause(ctx))
		}
		r, ended = p.items.wait(ctx, p.result) // the result may overtake the signal for the last items
	}
}
