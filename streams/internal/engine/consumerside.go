package engine

import (
	"sync/atomic"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/streams/internal/fan"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// ConsumerSide identifies the subscription that delivered an item.
type ConsumerSide = consumerSide

// consumerSide is the consumer's end of one attempt to subscribe, from the request until it is rejected or closed.
type consumerSide struct {
	src      *Source
	peer     id.PeerID
	sub      *subscription
	number   uint32 // channel number on the link
	window   wire.Window
	slow     bool // the previous channel was closed because the consumer was too slow
	epoch    uint64
	channel  atomic.Pointer[Channel] // nil until the producer accepts
	client   *client                 // link to the producer; nil for a local producer
	producer *producerSide           // the producer's end; nil for a remote producer
	decoder  any                     // converts the items; nil if they have the consumer's type
	closed   atomic.Bool

	// lastBatch is the 1-based position of this subscription's latest batch among all batches ever queued in src. It is
	// guarded by the source's mutex.
	lastParcel int

	// traces holds the trace contexts of the next items to be queued. It is owned by the goroutine that queues them:
	// the link's reader, or the caller of ready.
	traces []fan.Trace

	// The following fields are owned by the caller of Source.Next. The counters are the totals that the program has
	// consumed, and the totals at the time of the last credit.
	refused, unfit       bool
	tookItems, tookBytes uint64
	toldItems, toldBytes uint64

	// creditItems and creditBytes are the totals for the next credit frame.
	creditItems, creditBytes atomic.Uint64
	// scheduled is set while the link's writer is due to call Fill.
	listed atomic.Bool
	// creditShift sets how often credit is sent: after window>>creditShift items or bytes have been consumed.
	patience atomic.Uint32

	// receivedItems and receivedBytes are the totals that have arrived. They are owned by the link's reader.
	gotItems, gotBytes uint64
}

// Producer returns the producer's node.
func (in *consumerSide) Producer() id.PeerID { return in.peer }

// Decoder returns the result of [SourceConfig.Resolve] for the items of this subscription, or nil if the items have the
// consumer's type.
func (in *consumerSide) Decoder() any { return in.decoder }

// Skip counts an item whose value does not fit into the consumer's type. The subscription stays open. Skip must not be
// called concurrently with Source.Next.
func (in *consumerSide) Skip(err error) {
	in.src.lost++
	in.src.metrics.missed.Add(1)
	if !in.unfit {
		in.unfit = true
		in.src.svc.log.Warn("skipped an item that does not fit this program's type; further skips are not logged",
			"stream", in.src.cfg.Name, "peer", in.peer, "err", err)
	}
}

// Abort counts an item that cannot be decoded, and closes the subscription. Buffered items are not affected. Abort must
// not be called concurrently with Source.Next.
func (in *consumerSide) Refuse(err error) {
	in.src.lost++
	in.src.metrics.missed.Add(1)
	if in.refused {
		return
	}
	in.refused = true
	in.src.svc.log.Warn("cannot decode an item", "stream", in.src.cfg.Name, "peer", in.peer, "err", err)
	in.src.svc.post(func() {
		if t := in.sub; t.in == in {
			in.src.svc.sever(t, link.CodeProtocolViolation, err.Error())
			in.src.svc.failed(t, link.CodeProtocolViolation, err.Error(), false)
		}
	})
}

// Values of consumerSide.creditShift. Each pass of the loop makes the next credit go out early, so that a blocked
// producer sees progress about once a second.
const (
	patient   = 2  // after a quarter of the window, which keeps credit frames rare
	uneasy    = 6  // after 1/64 of the window, because the rest may be in flight on a slow link
	impatient = 31 // after one item, because the backlog is large enough to block the producer
)

// markConsumed counts a consumed item, and sends credit to the producer if enough has been consumed.
func (in *consumerSide) consumed(size int) {
	in.tookItems++
	in.tookBytes += uint64(size)
	part := in.patience.Load()
	if in.tookItems-in.toldItems < uint64(max(1, in.window.Items>>part)) &&
		in.tookBytes-in.toldBytes < uint64(max(1, in.window.Bytes>>part)) {
		return
	}
	in.patience.Store(patient)
	in.toldItems, in.toldBytes = in.tookItems, in.tookBytes
	if in.closed.Load() {
		return
	}
	in.creditBytes.Store(in.tookBytes)
	in.creditItems.Store(in.tookItems)
	if o := in.producer; o != nil {
		o.credit(wire.Credit{Items: in.tookItems, Bytes: in.tookBytes})
		return
	}
	if !in.listed.Swap(true) {
		in.client.AddSource(in)
	}
}

// Fill implements link.Source. It writes a credit frame.
func (in *consumerSide) Fill(out *link.Batch) (more bool) {
	in.listed.Store(false)
	if !in.closed.Load() {
		items := in.creditItems.Load() // load the items first, so that the bytes cover at least these items
		out.Frame(wire.Credit{Channel: in.number, Items: items, Bytes: in.creditBytes.Load()}.Append)
	}
	return false
}

// checkCredit counts received items, and returns an error if they exceed the granted credit. It is called by the link's
// reader.
func (in *consumerSide) admit(count, size int) error {
	items := in.gotItems + uint64(count) - in.creditItems.Load()
	bytes := in.gotBytes + uint64(size) - in.creditBytes.Load()
	if items > uint64(in.window.Items) || bytes > uint64(in.window.Bytes)+wire.MaxItem+wire.MaxBatch {
		return link.Violation("%d items and %d bytes exceed the granted credit", items, bytes)
	}
	in.gotItems += uint64(count)
	in.gotBytes += uint64(size)
	return nil
}

// ready implements port for a local producer. It immediately transfers as many items as the credit allows. The caller
// holds ps.mu.
func (in *consumerSide) ready(o *producerSide) {
	for {
		pieces, b, ok := o.takeLocked()
		if !ok {
			break
		}
		for i, p := range pieces {
			items := p.Bytes()
			gap := Gap{}
			if i == 0 && b.Lost > 0 {
				gap = Gap{Lost: b.Lost, Exact: true, Cause: Lagged}
			}
			n := p.To - p.From
			in.traces = p.Run.TracesOf(nil, p.From, p.To, 0)
			in.src.put(in, items, n, gap, p.Run.Number(p.To-1))
		}
		if b.Items == 0 {
			in.src.put(in, nil, 0, Gap{Lost: b.Lost, Exact: true, Cause: Lagged}, b.Last)
		}
		if ch := in.channel.Load(); ch != nil {
			ch.items.Add(uint64(b.Items))
			ch.bytes.Add(uint64(b.Payload))
			ch.dropped.Add(b.Lost)
		}
		clear(pieces)
	}
	o.accept = nil
	drained := o.drainedLocked()
	if e := o.end; e != nil {
		o.end = nil
		in.src.svc.post(func() { in.src.svc.ended(in, *e) })
	}
	if drained {
		in.src.svc.post(func() { o.done(link.CodeShutdown, "the producer was closed") })
	}
	o.listed = false
}
