package engine

import (
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/streams/internal/fan"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// port is the destination of a producerSide: a link or a local consumer. ready is called when the producerSide has
// something to send, and must not block. It is not called again until the port has fetched the data.
type port interface {
	ready(o *producerSide)
}

// producerSide is the producer's end of a subscription: a queue and a port. It queues items from the moment of
// acceptance. However, the producer counts the consumer and sends items only after the consumer has confirmed the
// acceptance, and so knows its starting position. If the connection is lost before that, neither side treats the
// subscription as established.
type producerSide struct {
	sink     *Sink
	channel  *Channel
	number   uint32              // channel number on the link
	keys     map[uint64]struct{} // hashes of the requested keys; nil means all items
	filtered bool
	port     port
	version  uint8 // highest protocol version of the consumer's node; zero for a local consumer
	closed   atomic.Bool

	mu        sync.Mutex // guards all following fields
	lane      *fan.Lane
	begun     bool         // start has been called
	accept    *wire.Accept // accept frame to send before anything else; nil once sent
	heard     bool         // the consumer's confirmation has arrived
	confirmed bool         // the loop has processed the confirmation
	listed    bool         // the port has been notified and has not fetched the data yet
	yielding  bool         // items that do not fit are dropped; see dropOnOverflow
	draining  bool         // the subscription closes when the queue is empty
	over      bool         // no more items are queued or sent
	end       *wire.End    // end frame to send; nil if there is none
	offered   uint64       // matching items of the last run below this number were queued
	held      *fan.Run     // run whose items from blockedFrom on did not fit; nil if none
	heldFrom  int
	moved     time.Time   // when blocked was set, or the consumer last made progress since
	consumed  wire.Credit // latest totals from the consumer
	pieces    []fan.Piece // reused result of dequeueLocked
}

func newProducerSide(s *Sink, ch *Channel, number uint32, window fan.Limits, p port) *producerSide {
	keys := s.keySet(ch.Keys)
	queue := s.cfg.Queue
	queue.Items += s.cfg.History
	var version uint8
	if v, remote := p.(*server); remote {
		version = v.Stream.PeerVersions().Max
	}
	o := &producerSide{
		version: version,
		sink:    s, channel: ch, number: number, keys: keys, filtered: keys != nil, port: p,
		lane: fan.NewLane(s.cfg.Policy, queue, window, keys),
	}
	ch.queued = func() int {
		o.mu.Lock()
		defer o.mu.Unlock()
		n, _ := o.lane.Queued()
		return n
	}
	return o
}

// clampWindow limits a consumer's window to the size of the producer's queue, so that no more is buffered at the
// consumer than the producer would buffer itself.
func narrow(w wire.Window, q fan.Limits) wire.Window {
	return wire.Window{
		Items: uint32(max(1, min(int64(w.Items), int64(q.Items), wire.MaxWindow))),
		Bytes: uint32(max(1, min(int64(w.Bytes), int64(q.Bytes), wire.MaxWindow))),
	}
}

// offer queues the items of r from index from on. next is the index of the first item that was neither queued nor
// dropped. Matching items before the index queued were queued. lagging reports that the queue is full and the caller
// must apply the lag policy.
func (o *producerSide) offer(r *fan.Run, from int) (next, queued int, lagging bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.over {
		return from, from, false
	}
	if o.fullLocked() {
		return from, from, true
	}
	before := o.lane.Stats().Dropped
	next, queued = o.lane.Offer(r, from)
	o.droppedLocked(before)
	o.offered = r.First + uint64(queued)
	switch {
	case next == r.Len():
		o.held, o.heldFrom = nil, 0
	case o.held == nil:
		o.moved = time.Now()
		fallthrough
	default:
		o.held, o.heldFrom = r, next
	}
	o.notifyLocked()
	return next, queued, next < r.Len()
}

// fullLocked reports whether items are blocked and the queue still has no room.
func (o *producerSide) fullLocked() bool { return o.held != nil && !o.yielding && !o.lane.HasRoom() }

// stalledSince returns since when the consumer has blocked the producer without making progress. It returns the zero
// time if the consumer does not block the producer.
func (o *producerSide) stuck() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.over || !o.fullLocked() {
		return time.Time{}
	}
	return o.moved
}

// resetStall restarts the stall timeout at now.
func (o *producerSide) excuse(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.moved = now
}

// countDroppedLocked adds the items that the queue has dropped to the counters. before is the queue's previous total.
func (o *producerSide) droppedLocked(before uint64) {
	if n := o.lane.Stats().Dropped - before; n > 0 {
		o.channel.dropped.Add(n)
		o.sink.metrics.dropped.Add(int(n))
	}
}

// wasQueued reports whether item i of r, the run that was offered last, was queued.
func (o *producerSide) took(r *fan.Run, i int) bool {
	if o.filtered {
		if _, ok := o.keys[r.Keys[i]]; !ok {
			return false
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return r.Number(i) < o.offered
}

// seed queues the items of history whose numbers are at least from.
func (o *producerSide) seed(history []*fan.Run, from uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range history {
		if r.Last() >= from {
			o.lane.Seed(r, sort.Search(r.Len(), func(i int) bool { return r.Number(i) >= from }))
		}
	}
}

// start schedules the accept frame, which precedes all other frames of the subscription.
func (o *producerSide) begin(a wire.Accept) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.accept, o.begun = &a, true
	o.notifyLocked()
}

func (o *producerSide) somethingLocked() bool {
	if o.accept != nil || o.end != nil {
		return true
	}
	return !o.over && (o.confirmed && o.lane.Ready() || o.draining && o.emptyLocked())
}

func (o *producerSide) emptyLocked() bool {
	n, _ := o.lane.Queued()
	return n == 0
}

// notifyLocked notifies the port if there is something to send and the port has not been notified yet.
func (o *producerSide) notifyLocked() {
	if o.begun && !o.listed && o.somethingLocked() {
		o.listed = true
		o.port.ready(o)
	}
}

// signalRoomLocked wakes the sink if it is blocked on this consumer, so that it offers the blocked items again.
func (o *producerSide) roomLocked() {
	if o.held == nil {
		return
	}
	o.moved = time.Now()
	select {
	case o.sink.again <- struct{}{}:
	default:
	}
}

// dropOnOverflow makes the subscription drop items that do not fit, instead of blocking or disconnecting. It is used
// while the producer is closing; the end frame reports the dropped items.
func (o *producerSide) yield() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.yielding = true
	o.lane.Yield()
	o.roomLocked()
}

// credit records the totals that the consumer has consumed. The first credit also confirms the acceptance.
func (o *producerSide) credit(c wire.Credit) {
	o.mu.Lock()
	if c.Items >= o.consumed.Items && c.Bytes >= o.consumed.Bytes {
		o.lane.Consumed(int(c.Items-o.consumed.Items), int(c.Bytes-o.consumed.Bytes))
		if o.held != nil && c != o.consumed {
			o.moved = time.Now()
		}
		o.consumed = c
		o.notifyLocked()
	}
	first := o.begun && !o.heard
	o.heard = o.heard || first
	o.mu.Unlock()
	if first {
		o.sink.svc.post(o.confirm)
	}
}

// consumedItems returns the number of items that the consumer has consumed.
func (o *producerSide) taken() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return uint64(o.consumed.Items)
}

// confirm establishes the subscription after the consumer's confirmation. It runs in the loop, so that the producer's
// online state is updated before a program can see the channel.
func (o *producerSide) confirm() {
	o.sink.roster.admit(o.channel)
	o.mu.Lock()
	o.heard, o.confirmed = true, true // a local consumer sends no initial credit
	o.notifyLocked()
	o.mu.Unlock()
	if !o.channel.Live() { // closed in the meantime
		o.sink.roster.remove(o.channel)
	}
}

// confirmTimedOut reports whether the consumer has failed to confirm within confirmTimeout.
func (o *producerSide) overdue(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.confirmed && now.Sub(o.channel.Since) > confirmAfter
}

// dequeueLocked removes as many items as the credit allows, up to about one frame. The chunks are valid until the next
// call.
func (o *producerSide) takeLocked() ([]fan.Piece, fan.Batch, bool) {
	if o.over || !o.confirmed {
		return nil, fan.Batch{}, false
	}
	pieces, b, ok := o.lane.Take(o.pieces[:0], wire.MaxBatch)
	o.pieces = pieces
	if !ok {
		return nil, b, false
	}
	if b.Items > 0 {
		o.roomLocked()
		o.channel.items.Add(uint64(b.Items))
		o.channel.bytes.Add(uint64(b.Payload))
		o.sink.metrics.sent(b.Items, b.Payload)
	}
	return pieces, b, true
}

// Fill implements link.Source.
func (o *producerSide) Fill(out *link.Batch) (more bool) {
	o.mu.Lock()
	if a := o.accept; a != nil {
		o.accept = nil
		out.Frame(a.Append)
	}
	if pieces, b, ok := o.takeLocked(); ok {
		o.sendTraces(out, pieces)
		out.Frame(wire.Data{Channel: o.number, Last: b.Last, Lost: b.Lost}.Append)
		for _, p := range pieces {
			out.Extend(p.Bytes())
		}
		clear(pieces)
	}
	drained := o.drainedLocked()
	if e := o.end; e != nil {
		o.end = nil
		out.Frame(e.Append)
	}
	o.listed = o.somethingLocked()
	more = o.listed
	o.mu.Unlock()
	if drained {
		o.done(link.CodeShutdown, "the producer was closed")
	}
	return more
}

// finishDrainLocked stops a draining subscription whose queue is empty. It reports whether it did.
func (o *producerSide) drainedLocked() bool {
	if !o.draining || o.over || !o.emptyLocked() {
		return false
	}
	o.endLocked(link.CodeShutdown, "the producer was closed", true)
	return true
}

// stopLocked stops the flow of items and drops the queue. If notify is set, it schedules an end frame.
func (o *producerSide) endLocked(code link.Code, detail string, tell bool) {
	o.over = true
	o.roomLocked()
	before := o.lane.Stats().Dropped
	if o.held != nil {
		o.lane.Refuse(o.held, o.heldFrom)
		o.held = nil
	}
	lost, last := o.lane.Abandon()
	o.droppedLocked(before)
	if !tell {
		return
	}
	o.end = &wire.End{Channel: o.number, Code: code, Detail: detail}
	if code == link.CodeShutdown {
		// This is the last chance to report the loss. With any other code the consumer may reconnect, and recover the
		// items from the history.
		o.end.Lost, o.end.Last = lost, last
	}
}

// drain closes the subscription once all queued items have been sent.
func (o *producerSide) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.draining = true
	o.notifyLocked()
}

// disconnect closes the subscription and sends the reason to the consumer.
func (o *producerSide) cut(code link.Code, detail string) { o.close(code, detail, true) }

// close closes the subscription immediately. If notify is set, it sends the reason to the consumer.
func (o *producerSide) close(code link.Code, detail string, tell bool) {
	o.mu.Lock()
	if !o.over {
		o.endLocked(code, detail, tell)
		o.notifyLocked()
	}
	o.mu.Unlock()
	o.done(code, detail)
}

// remove detaches the subscription from its sink and closes its channel. Only the first call has an effect.
func (o *producerSide) done(code link.Code, detail string) {
	if o.closed.Swap(true) {
		return
	}
	o.sink.detach(o, o.stats())
	o.channel.end(code, detail)
	o.sink.lastEnded.Store(o.channel)
	o.sink.roster.remove(o.channel)
	o.sink.svc.freed(o)
}

func (o *producerSide) stats() fan.Stats {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lane.Stats()
}
