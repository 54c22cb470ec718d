package engine

import (
	"sync/atomic"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/policy/flow"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// ConsumerSide is the consumer's end of one attempt to subscribe, from the request until it is rejected or closed.
type ConsumerSide struct {
	src      *Source
	peer     id.PeerID
	sub      *subscription
	number   uint32 // channel number on the link
	window   wire.Window
	slow     bool // the previous channel was closed because the consumer was too slow
	epoch    uint64
	latest   bool                    // the producer has the policy KeepLatest
	channel  atomic.Pointer[Channel] // nil until the producer accepts
	client   *client                 // link to the producer; nil for a local producer
	producer *producerSide           // the producer's end; nil for a remote producer
	decoder  any                     // converts the items; nil if they have the consumer's type
	closed   atomic.Bool
	linkLost bool // the link was closed without an end frame; owned by the loop

	// lastBatch is the 1-based position of this subscription's latest batch among all batches ever queued in src. It is
	// guarded by the source's mutex.
	lastBatch int
	// overflowed is set once the buffer has exceeded latestWindow. It is guarded by the source's mutex.
	overflowed bool

	// traces holds the trace contexts of the next items to be queued. It is owned by the goroutine that queues them:
	// the link's reader, or the caller of ready.
	traces []fanout.Trace
	// keys holds the keys of the next data frame under KeepLatest. It is owned by the link's reader.
	keys wire.Keys

	// The following fields are owned by the caller of Source.Next. The counters are the totals that the program has
	// consumed, and the totals at the time of the last credit.
	aborted, skipLogged          bool
	consumedItems, consumedBytes uint64
	reportedItems, reportedBytes uint64

	// creditItems and creditBytes are the totals for the next credit frame.
	creditItems, creditBytes atomic.Uint64
	// flow sizes the window, and is nil if that is fixed. growth is its size beyond flow.Base, and sentGrowth is the value that the
	// link's writer has last sent.
	flow       *flow.Window
	growth     atomic.Int64
	sentGrowth int64
	// scheduled is set while the link's writer is due to call Fill.
	scheduled atomic.Bool
	// creditShift sets how often credit is sent: after window>>creditShift items or bytes have been consumed.
	creditShift atomic.Uint32

	// receivedItems and receivedBytes are the totals that have arrived. They are owned by the link's reader.
	receivedItems, receivedBytes uint64
}

// Producer returns the producer's node.
func (cs *ConsumerSide) Producer() id.PeerID { return cs.peer }

// Decoder returns the result of [SourceConfig.Resolve] for the items of this subscription, or nil if the items have the
// consumer's type.
func (cs *ConsumerSide) Decoder() any { return cs.decoder }

// Skip counts an item whose value does not fit into the consumer's type. The subscription stays open. Skip must not be
// called concurrently with Source.Next.
func (cs *ConsumerSide) Skip(err error) {
	cs.src.lost++
	cs.src.metrics.missed.Add(1)
	if !cs.skipLogged {
		cs.skipLogged = true
		cs.src.svc.log.Warn("skipped an item that does not fit this program's type; further skips are not logged",
			"stream", cs.src.cfg.Name, "peer", cs.peer, "err", err)
	}
}

// Abort counts an item that cannot be decoded, and closes the subscription. Buffered items are not affected. Abort must
// not be called concurrently with Source.Next.
func (cs *ConsumerSide) Abort(err error) {
	cs.src.lost++
	cs.src.metrics.missed.Add(1)
	if cs.aborted {
		return
	}
	cs.aborted = true
	cs.src.svc.log.Warn("cannot decode an item", "stream", cs.src.cfg.Name, "peer", cs.peer, "err", err)
	cs.fail(link.CodeProtocolViolation, err.Error())
}

// fail makes the loop close the subscription and retry it later.
func (cs *ConsumerSide) fail(code link.Code, detail string) {
	cs.src.svc.post(func() {
		if sub := cs.sub; sub.side == cs {
			cs.src.svc.unsubscribe(sub, code, detail)
			cs.src.svc.recordFailure(sub, code, detail, false)
		}
	})
}

// Values of ConsumerSide.creditShift. Each pass of the loop makes the next credit go out early, so that a blocked
// producer sees progress about once a second.
const (
	creditShiftDefault   = 2  // after a quarter of the window, which keeps credit frames rare
	creditShiftEarly     = 6  // after 1/64 of the window, because the rest may be in flight on a slow link
	creditShiftImmediate = 31 // after one item, because the backlog is large enough to block the producer
)

// markConsumed counts a consumed item, and sends credit to the producer if enough has been consumed.
func (cs *ConsumerSide) markConsumed(size int) {
	cs.consumedItems++
	cs.consumedBytes += uint64(size)
	shift := cs.creditShift.Load()
	if cs.consumedItems-cs.reportedItems < uint64(max(1, cs.window.Items>>shift)) &&
		cs.consumedBytes-cs.reportedBytes < uint64(max(1, cs.window.Bytes>>shift)) {
		return
	}
	cs.creditShift.Store(creditShiftDefault)
	consumed := fanout.Limits{Items: int(cs.consumedItems - cs.reportedItems), Bytes: int(cs.consumedBytes - cs.reportedBytes)}
	cs.reportedItems, cs.reportedBytes = cs.consumedItems, cs.consumedBytes
	if cs.closed.Load() || cs.latest {
		return
	}
	if cs.flow != nil {
		cs.adaptWindow(consumed)
	}
	cs.creditBytes.Store(cs.consumedBytes)
	cs.creditItems.Store(cs.consumedItems)
	if ps := cs.producer; ps != nil {
		ps.credit(wire.Credit{Items: cs.consumedItems, Bytes: cs.consumedBytes})
		return
	}
	cs.scheduleCredit()
}

// scheduleCredit makes the link's writer send a credit frame.
func (cs *ConsumerSide) scheduleCredit() {
	if !cs.scheduled.Swap(true) {
		cs.client.AddSource(cs)
	}
}

// Fill implements link.Source. It writes a credit frame, preceded by a change of the window.
func (cs *ConsumerSide) Fill(out *link.Batch) (more bool) {
	cs.scheduled.Store(false)
	if cs.closed.Load() {
		return false
	}
	if growth := cs.growth.Load(); growth != cs.sentGrowth {
		cs.sentGrowth = growth
		out.Frame(wire.Resize{Channel: cs.number, Window: cs.windowOf(flow.Base + int(growth))}.Append)
	}
	items := cs.creditItems.Load() // load the items first, so that the bytes cover at least these items
	out.Frame(wire.Credit{Channel: cs.number, Items: items, Bytes: cs.creditBytes.Load()}.Append)
	return false
}

// checkCredit counts received items, and returns an error if they exceed the granted credit. It is called by the link's
// reader.
func (cs *ConsumerSide) checkCredit(count, size int) error {
	items := cs.receivedItems + uint64(count) - cs.creditItems.Load()
	bytes := cs.receivedBytes + uint64(size) - cs.creditBytes.Load()
	window := cs.window
	if peak := cs.flow.Peak(); peak > flow.Base {
		window = cs.windowOf(peak)
	}
	if items > uint64(window.Items) || bytes > uint64(window.Bytes)+wire.MaxItem+wire.MaxBatch {
		return link.Violation("%d items and %d bytes exceed the granted credit", items, bytes)
	}
	cs.receivedItems += uint64(count)
	cs.receivedBytes += uint64(size)
	return nil
}

// ready implements port for a local producer. It immediately transfers as many items as the credit allows. The caller
// holds ps.mu.
func (cs *ConsumerSide) ready(ps *producerSide) {
	for {
		chunks, b, ok := ps.dequeueLocked(wire.MaxBatch)
		if !ok {
			break
		}
		if cs.latest {
			cs.transferLatest(ps.latest, chunks, b)
			continue
		}
		for i, p := range chunks {
			gap := Gap{}
			if i == 0 && b.Lost > 0 {
				gap = Gap{Lost: b.Lost, Exact: true, Cause: Lagged, ByPolicy: true}
			}
			n := p.To - p.From
			cs.traces = p.Run.AppendTraces(nil, p.From, p.To, 0)
			cs.src.put(cs, itemBuffer{items: p.Bytes()}, n, gap, p.Run.Number(p.To-1))
		}
		if b.Items == 0 {
			cs.src.put(cs, itemBuffer{}, 0, Gap{Lost: b.Lost, Exact: true, Cause: Lagged, ByPolicy: true}, b.Last)
		}
		if ch := cs.channel.Load(); ch != nil {
			ch.items.Add(uint64(b.Items))
			ch.bytes.Add(uint64(b.Payload))
			ch.dropped.Add(b.Lost)
		}
		clear(chunks)
	}
	for ps.hasForgottenLocked() {
		cs.src.putForgotten(cs, ps.latest.TakeForgotten())
	}
	ps.accept = nil
	drained := ps.finishDrainLocked()
	if e := ps.end; e != nil {
		ps.end = nil
		cs.src.svc.post(func() { cs.src.svc.handleEnd(cs, *e) })
	}
	if drained {
		cs.src.svc.post(func() { ps.remove(link.CodeShutdown, "the producer was closed") })
	}
	ps.scheduled = false
}
