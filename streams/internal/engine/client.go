package engine

import (
	"sync"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// client is the consumer's end of a link to a peer that has producers.
type client struct {
	*peerlink.Link
	svc         *Service
	lastChannel uint32 // number of the most recent channel; owned by the loop

	mu      sync.Mutex               // guards all following fields
	subs    map[uint32]*ConsumerSide // by channel number; nil once the link is closed
	retries map[id.ID]struct{}       // streams for which the peer has requested a retry
}

// Serve implements peerlink.Handler. It handles the frames from the producer's node.
func (c *client) Serve() error {
	c.In.AcceptFragments(nil)
	return readFrames(c.In, c.handle)
}

func (c *client) handle(kind wire.Kind, body []byte) error {
	switch kind {
	case wire.KindData:
		var f wire.Data
		if err := f.Decode(body); err != nil {
			return link.Violation("data: %w", err)
		}
		return c.handleData(&f)
	case wire.KindTraces, wire.KindBaggage:
		f := wire.Traces{Baggage: kind == wire.KindBaggage}
		if err := f.Decode(body); err != nil {
			return link.Violation("traces: %w", err)
		}
		if cs := c.sub(f.Channel); cs != nil && c.svc.node.Tracer != nil {
			cs.traces = f.Items
		}
	case wire.KindKeys:
		var f wire.Keys
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("keys: %w", err)
		}
		if cs := c.sub(f.Channel); cs != nil {
			cs.keys = f
		}
	case wire.KindForget:
		var f wire.Forget
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("forget: %w", err)
		}
		if cs := c.sub(f.Channel); cs != nil && cs.latest {
			cs.src.putForgotten(cs, f.Keys)
		}
	case wire.KindPing:
	case wire.KindAccept, wire.KindAcceptLatest:
		var a wire.Accept
		if err := wirefmt.Decode(body, &a); err != nil {
			return link.Violation("accept: %w", err)
		}
		cs := c.sub(a.Channel)
		if cs == nil {
			return nil // the subscription was canceled in the meantime
		}
		if cs.channel.Load() != nil {
			return link.Violation("channel %d was accepted twice", a.Channel)
		}
		cs.latest = kind == wire.KindAcceptLatest
		c.svc.openChannel(cs, a)
		c.Control(wire.Credit{Channel: cs.number}.Append) // confirms the acceptance
		c.svc.post(func() { c.svc.handleAccept(cs, a) })
	case wire.KindRefuse:
		var f wire.Refuse
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("refuse: %w", err)
		}
		if cs := c.sub(f.Channel); cs != nil {
			if cs.channel.Load() != nil {
				return link.Violation("channel %d was accepted and then rejected", f.Channel)
			}
			c.forget(cs)
			c.svc.post(func() { c.svc.handleReject(cs, f.Code, names.Line(f.Detail, wire.MaxDetail)) })
		}
	case wire.KindEnd:
		var e wire.End
		if err := wirefmt.Decode(body, &e); err != nil {
			return link.Violation("end: %w", err)
		}
		e.Detail = names.Line(e.Detail, wire.MaxDetail)
		if cs := c.sub(e.Channel); cs != nil {
			c.forget(cs)
			c.svc.post(func() { c.svc.handleEnd(cs, e) })
		}
	case wire.KindFinal:
		var f wire.Final
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("final: %w", err)
		}
		c.svc.handleFinal(c.Peer, f)
	case wire.KindRetry:
		stream, err := wire.DecodeRetry(body)
		if err != nil {
			return link.Violation("retry: %w", err)
		}
		if c.addRetry(stream) {
			c.svc.post(func() { c.svc.processRetries(c) })
		}
	default:
		return link.Violation("unknown frame kind %d", kind)
	}
	return nil
}

// handleData validates a data frame and adds its items to the consumer's queue.
func (c *client) handleData(f *wire.Data) error {
	cs := c.sub(f.Channel)
	if cs == nil {
		return nil // the subscription was canceled in the meantime
	}
	ch := cs.channel.Load()
	if ch == nil {
		return link.Violation("items on channel %d, which was not accepted", f.Channel)
	}
	count, payload, ok := fanout.Measure(f.Items)
	if !ok {
		return link.Violation("malformed items")
	}
	if cs.latest {
		return cs.receiveLatest(f.Items, count, payload)
	}
	if err := cs.checkCredit(count, len(f.Items)); err != nil {
		return err
	}
	if n := len(cs.traces); n > 0 && cs.traces[n-1].Item >= count {
		return link.Violation("trace context for item %d in a frame of %d items", cs.traces[n-1].Item, count)
	}
	gap := Gap{}
	if f.Lost > 0 {
		gap = Gap{Lost: f.Lost, Exact: true, Cause: Lagged, ByPolicy: true}
		ch.dropped.Add(f.Lost)
	}
	ch.items.Add(uint64(count))
	ch.bytes.Add(uint64(payload))
	cs.src.put(cs, copyItems(f.Items, count == 1 && cs.src.cfg.OwnItems), count, gap, f.Last)
	return nil
}

func (c *client) sub(channel uint32) *ConsumerSide {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.subs[channel]
}

func (c *client) forget(cs *ConsumerSide) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.subs, cs.number)
}

// addRetry records that the peer has requested a retry for a stream. It reports whether this is the first request since
// processRetries last ran.
func (c *client) addRetry(stream id.ID) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, exists := c.retries[stream]; exists || len(c.retries) >= maxRetries {
		return false
	}
	c.retries[stream] = struct{}{}
	return len(c.retries) == 1
}

// processRetries schedules a new attempt for all subscriptions for which the peer has requested a retry.
func (s *Service) processRetries(c *client) {
	c.mu.Lock()
	streams := c.retries
	c.retries = make(map[id.ID]struct{})
	c.mu.Unlock()
	_, sources := s.snapshot()
	for _, src := range sources {
		if _, ok := streams[src.cfg.Stream]; ok {
			s.retryProducer(src, c.Peer)
		}
	}
}
