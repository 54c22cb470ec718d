package engine

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// pending is the caller's state of a call in flight.
type pending struct {
	result  chan result // capacity 1; every call gets exactly one result
	timer   *time.Timer // used by await; stopped otherwise
	binding *clientBinding
	items   *itemQueue // received items of a stream; nil for a single response
	upload  *remainder // unsent part of the request; nil if there was none

	// The following fields describe the message that is being received. They are guarded by the client's mutex.
	body     []byte
	response string // its type (see result.response); a later wire.KindBound does not affect it
	missing  int    // bytes that have not arrived yet
	item     bool   // the message is an item of a stream
	load     uint64 // the handler's load, from the first frame
}

// result is the outcome of an attempt.
type result struct {
	body     []byte
	response string // type of body; empty if it is the requested type
	load     uint64
	failure  *wire.Failure
	lost     bool // the link was closed before the response arrived
	stream   bool // the call is a streaming call
}

// getPending returns a pending call from the pool. Return it with putPending only after its result has been received,
// because until then another goroutine may still send one.
func (s *Service) getPending() *pending {
	if p, ok := s.pendingPool.Get().(*pending); ok {
		return p
	}
	p := &pending{result: make(chan result, 1), timer: time.NewTimer(time.Hour)}
	p.timer.Stop()
	return p
}

func (s *Service) putPending(p *pending) {
	*p = pending{result: p.result, timer: p.timer}
	s.pendingPool.Put(p)
}

// await blocks until the result arrives or ctx is done.
func (p *pending) await(ctx context.Context) (result, error) {
	select { // a local call may already have its result
	case r := <-p.result:
		return r, nil
	default:
	}
	var timeout <-chan time.Time
	if l, ok := ctx.(*timeoutContext); ok && l.materialized() == nil {
		p.timer.Reset(time.Until(l.deadline))
		defer p.timer.Stop()
		ctx, timeout = l.Context, p.timer.C
	}
	select {
	case r := <-p.result:
		return r, nil
	case <-timeout:
		return result{}, context.DeadlineExceeded
	case <-ctx.Done():
		return result{}, context.Cause(ctx)
	}
}

// receive handles a frame from the handler. After the last frame, it returns the result and true.
func (p *pending) receive(f *wire.Frame) (r result, ended bool, err error) {
	switch f.Kind {
	case wire.KindEnd:
		return result{load: f.Load}, true, nil
	case wire.KindFail:
		failure := f.Failure
		return result{load: f.Load, failure: &failure}, true, nil
	case wire.KindPart:
		if len(f.Body) > p.missing {
			return r, false, link.Violation("call %d has more bytes than were announced", f.Call)
		}
		p.body = appendPart(p.body, f.Body, p.missing)
		p.missing -= len(f.Body)
	default:
		if p.missing > 0 {
			return r, false, link.Violation("a message of call %d starts inside another message", f.Call)
		}
		p.body, p.missing, p.item, p.load = appendPart(nil, f.Body, int(f.Size)), int(f.Size)-len(f.Body), f.Kind == wire.KindItem, f.Load
		p.response = p.binding.response
	}
	if p.missing > 0 {
		return r, false, nil
	}
	whole := p.body
	p.body = nil
	if !p.item {
		return result{body: whole, response: p.response, load: p.load}, true, nil
	}
	if p.items == nil || !p.items.put(whole, p.response) {
		return r, false, link.Violation("call %d has more items than were requested", f.Call)
	}
	return r, false, nil
}
