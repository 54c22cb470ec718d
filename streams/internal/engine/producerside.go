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

// port is where a producerSide leads. ready is called, without blocking, when that has something to give; it is not
// called again until the port has asked for it.
type port interface {
	ready(o *producerSide)
}

// producerSide is a subscription at the producer: a queue and where it leads. From its acceptance on items are queued,
// but only when the consumer has confirmed that, and so knows where it has begun, does the producer count it as a
// consumer and send items. If the connection breaks before, neither side takes it for a subscription.
type producerSide struct {
	sink     *Sink
	channel  *Channel
	number   uint32 // on the link
	keys     map[uint64]struct{}
	filtered bool
	port     port
	version  uint8 // the latest protocol version of the consumer's node; zero for a consumer on this node
	closed   atomic.Bool

	mu        sync.Mutex // guards all following fields
	lane      *fan.Lane
	begun     bool         // the acceptance was told, or is told first
	accept    *wire.Accept // to be told first
	heard     bool         // the consumer has confirmed it
	confirmed bool         // and the loop has seen that
	listed    bool         // the port knows that there is something
	yielding  bool         // items that find no room are dropped
	draining  bool
	over      bool // no more items
	end       *wire.End
	offered   uint64   // of the run that was offered last: items before this number were queued, if they match
	held      *fan.Run // which found no room and was not dropped, from index heldFrom on; nil: none
	heldFrom  int
	moved     time.Time // held: when it came to that, or when the consumer last took something after that
	consumed  wire.Credit
	pieces    []fan.Piece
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

// narrow returns the smaller of a consumer's window and the producer's queue: what a producer would not let wait here
// should not wait there.
func narrow(w wire.Window, q fan.Limits) wire.Window {
	return wire.Window{
		Items: uint32(max(1, min(int64(w.Items), int64(q.Items), wire.MaxWindow))),
		Bytes: uint32(max(1, min(int64(w.Bytes), int64(q.Bytes), wire.MaxWindow))),
	}
}

// offer queues items of a run from index from on. It returns the index of the first that it did not deal with, how far
// those that match were queued, and whether the queue is full and something must be done about it.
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

// fullLocked reports whether items are held back and still find no room.
func (o *producerSide) fullLocked() bool { return o.held != nil && !o.yielding && !o.lane.HasRoom() }

// stuck returns since when the producer has waited for the consumer and that has taken nothing; zero when it does not
// wait.
func (o *producerSide) stuck() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.over || !o.fullLocked() {
		return time.Time{}
	}
	return o.moved
}

// excuse counts the time until now as if the consumer had taken something.
func (o *producerSide) excuse(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.moved = now
}

// droppedLocked counts what the lane has dropped since it had dropped before.
func (o *producerSide) droppedLocked(before uint64) {
	if n := o.lane.Stats().Dropped - before; n > 0 {
		o.channel.dropped.Add(n)
		o.sink.metrics.dropped.Add(int(n))
	}
}

// took reports whether item i of the run that was offered last went into the queue.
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

// seed queues history from the number on.
func (o *producerSide) seed(history []*fan.Run, from uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range history {
		if r.Last() >= from {
			o.lane.Seed(r, sort.Search(r.Len(), func(i int) bool { return r.Number(i) >= from }))
		}
	}
}

// begin has the acceptance told, and then what comes.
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

// notifyLocked tells the port, once, that there is something to give.
func (o *producerSide) notifyLocked() {
	if o.begun && !o.listed && o.somethingLocked() {
		o.listed = true
		o.port.ready(o)
	}
}

// roomLocked lets the producer, if it waits for this consumer, offer again what is held back.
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

// yield drops items that find no room from now on instead of waiting or cutting the consumer off: the producer is being
// closed, and the consumer is told at the end.
func (o *producerSide) yield() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.yielding = true
	o.lane.Yield()
	o.roomLocked()
}

// credit takes in how much the consumer has consumed in all. The first word of it confirms the acceptance.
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

// taken returns how many items the consumer has consumed.
func (o *producerSide) taken() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return uint64(o.consumed.Items)
}

// confirm begins the subscription: the consumer knows of it. Only the loop calls it, so that a program that sees the
// channel finds the producer online, if that makes it so.
func (o *producerSide) confirm() {
	o.sink.roster.admit(o.channel)
	o.mu.Lock()
	o.heard, o.confirmed = true, true // a consumer on this node says nothing first
	o.notifyLocked()
	o.mu.Unlock()
	if !o.channel.Live() { // was ended meanwhile
		o.sink.roster.remove(o.channel)
	}
}

// overdue reports whether the consumer has not confirmed for too long.
func (o *producerSide) overdue(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.confirmed && now.Sub(o.channel.Since) > confirmAfter
}

// takeLocked takes what credit allows, at most about a frame's worth. The pieces are valid until the next call.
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

// drainedLocked ends a subscription that was to be drained and is.
func (o *producerSide) drainedLocked() bool {
	if !o.draining || o.over || !o.emptyLocked() {
		return false
	}
	o.endLocked(link.CodeShutdown, "the producer was closed", true)
	return true
}

// endLocked stops the flow, and has the consumer told if tell is set.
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
		// The last chance to tell. Otherwise the consumer may come back, and history may have what it lost.
		o.end.Lost, o.end.Last = lost, last
	}
}

// drain ends the subscription once all that is queued was sent.
func (o *producerSide) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.draining = true
	o.notifyLocked()
}

// cut ends the subscription because of its consumer.
func (o *producerSide) cut(code link.Code, detail string) { o.close(code, detail, true) }

// close ends the subscription now; tell says whether the consumer is to be told why.
func (o *producerSide) close(code link.Code, detail string, tell bool) {
	o.mu.Lock()
	if !o.over {
		o.endLocked(code, detail, tell)
		o.notifyLocked()
	}
	o.mu.Unlock()
	o.done(code, detail)
}

// done takes the subscription off its sink, once.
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
