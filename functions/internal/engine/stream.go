package engine

import (
	"context"
	"errors"
	"fmt"
)

// ErrStopped is returned by Stream if yield returned false.
var ErrLeft = errors.New("the caller stopped reading the stream")

// Stream runs a streaming function on one handler. It passes each item to yield until the stream is complete or yield
// returns false.
func (c *Caller) Stream(ctx context.Context, request []byte, take func(body []byte, types any) bool) error {
	ctx, span := c.span(ctx)
	err := c.stream(ctx, request, take)
	if errors.Is(err, ErrLeft) {
		_ = c.ended(ctx, nil)
		endSpan(span, nil)
		return err
	}
	err = c.ended(ctx, err)
	endSpan(span, err)
	return err
}

func (c *Caller) stream(ctx context.Context, request []byte, take func(body []byte, types any) bool) error {
	var unknown error // error of an earlier attempt whose outcome is unknown
	for {
		k, err := c.pick(ctx)
		if err != nil {
			return after(unknown, err)
		}
		begun := false
		err = c.streamFrom(ctx, k, request, func(x item) error {
			begun = true
			types, err := c.types(x.response)
			if err != nil {
				return err
			}
			if !take(x.body, types) {
				return ErrLeft
			}
			return nil
		})
		if err == nil || begun || !c.again(ctx, err) {
			return after(unknown, err)
		}
		if errors.Is(err, ErrUnknown) {
			unknown = err
		}
	}
}

// streamFrom runs the function on the handler cand. If yield panics, the call is canceled.
func (c *Caller) streamFrom(ctx context.Context, k *candidate, request []byte, take func(item) error) (err error) {
	var r result
	defer func() {
		if err = c.settle(k, &r, err); err != nil {
			c.failed(ctx, k, err)
		}
	}()
	p := &pending{result: make(chan result, 1), items: &items{come: make(chan struct{}, 1)}}
	a, err := c.begin(ctx, k, p, request)
	if err != nil {
		return err
	}
	defer a.stop()
	p.items.took = a.took
	err = ErrLeft // in case yield panics
	r, err = c.receive(ctx, a, p, take)
	return err
}

// receive passes the items of a stream to yield until the stream is complete.
func (c *Caller) receive(ctx context.Context, a attempt, p *pending, take func(item) error) (r result, err error) {
	for ended := false; ; {
		for x, ok := p.items.next(); ok; x, ok = p.items.next() {
			if ctx.Err() != nil { // check here too, because the queue may never be empty
				return result{}, fmt.Errorf("%w: %w", a.stop(), context.Cause(ctx))
			}
			if err := take(x); err != nil {
				return result{}, err
			}
		}
		if ended {
			return r, a.ended(&r)
		}
		if ctx.Err() != nil {
			return result{}, fmt.Errorf("%w: %w", a.stop(), context.Cause(ctx))
		}
		r, ended = p.items.wait(ctx, p.result) // the result may overtake the signal for the last items
	}
}
