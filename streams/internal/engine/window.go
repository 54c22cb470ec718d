package engine

import (
	"cmp"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/flow"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// The window of a subscription grows with the link; see package flow. Its items and bytes grow by the same factor, up to the sizes
// that the programs have set. Credit still follows the accepted window, so the consumer need not know the producer's limits.

// newFlow returns the flow control for a subscription over c. It is nil if the window cannot grow.
func (s *Service) newFlow(c *client, set fanout.Limits) *flow.Window {
	if set.Items > 0 && set.Bytes > 0 {
		return nil
	}
	return s.node.Windows.NewRevocableWindow(func() (time.Duration, bool) { return s.host.RTT(c.Peer) })
}

// windowOf returns the window that corresponds to a size of the flow control.
func (cs *ConsumerSide) windowOf(size int) wire.Window {
	scale := func(accepted uint32, set int) uint32 {
		return uint32(min(int64(accepted)*int64(size)/flow.Base, int64(cmp.Or(set, wire.MaxWindow))))
	}
	set := cs.src.cfg.SetLimits
	return wire.Window{Items: scale(cs.window.Items, set.Items), Bytes: scale(cs.window.Bytes, set.Bytes)}
}

// loadOf is the inverse of windowOf for the dimension that is fuller.
func (cs *ConsumerSide) loadOf(x fanout.Limits) int {
	items, bytes := int64(x.Items)*flow.Base/int64(max(cs.window.Items, 1)), int64(x.Bytes)*flow.Base/int64(max(cs.window.Bytes, 1))
	return int(min(max(items, bytes), flow.Max))
}

// adaptWindow records what was consumed since the previous credit. It is called by the caller of Source.Next.
func (cs *ConsumerSide) adaptWindow(consumed fanout.Limits) {
	cs.src.mu.Lock()
	backlog := cs.src.buffered[cs.peer]
	cs.src.mu.Unlock()
	cs.growth.Store(int64(cs.flow.Consumed(cs.loadOf(consumed), cs.loadOf(backlog)) - flow.Base))
}

// resize applies the consumer's new window. A producer with a history keeps the accepted window, because the history has to cover
// the items that a lost connection had in flight.
func (ps *producerSide) resize(w wire.Window) {
	cfg := &ps.sink.cfg
	if cfg.History > 0 {
		return
	}
	w = clampWindow(w, fanout.Limits{Items: cmp.Or(cfg.SetLimits.Items, wire.MaxWindow), Bytes: cfg.Queue.Bytes})
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.queue.SetWindow(fanout.Limits{Items: int(w.Items), Bytes: int(w.Bytes)})
	ps.notifyLocked()
}
