package engine

import (
	"sync/atomic"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/streams/internal/fan"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Inlet is where an item came from.
type ConsumerSide = consumerSide

// consumerSide is a subscription at the consumer, from the request to the end.
type consumerSide struct {
	src      *Source
	peer     id.PeerID
	sub      *subscription
	number   uint32 // on the link
	window   wire.Window
	slow     bool // the one before was ended because the consumer was too slow
	epoch    uint64
	channel  atomic.Pointer[Channel] // set when accepted
	client   *client                 // of a remote producer
	producer *producerSide           // of a producer on this node
	decoder  any                     // of items that are not of the consumer's type, else nil
	closed   atomic.Bool

	lastParcel int // guarded by the source's mutex: which was put last, counting from 1

	traces []fan.Trace // of the items that are put next; used by what puts them: the reader of the link, or ready

	// Owned by the caller of Next.
	refused, unfit       bool
	tookItems, tookBytes uint64
	toldItems, toldBytes uint64

	// What the producer was told, and whether the link knows that there is news.
	creditItems, creditBytes atomic.Uint64
	listed                   atomic.Bool
	patience                 atomic.Uint32 // the producer is told once the window, shifted right by this, was taken

	// Used by the reader of the link.
	gotItems, gotBytes uint64
}

// Producer returns who the item comes from.
func (in *consumerSide) Producer() id.PeerID { return in.peer }

// Decoder returns what [SourceConfig.Resolve] returned for items of this subscription; nil if they are of the
// consumer's own type.
func (in *consumerSide) Decoder() any { return in.decoder }

// Skip counts an item that the consumer's type cannot hold; the next ones may be others. Like Next it must not overlap
// with other calls.
func (in *consumerSide) Skip(err error) {
	in.src.lost++
	in.src.metrics.missed.Add(1)
	if !in.unfit {
		in.unfit = true
		in.src.svc.log.Warn("an item is skipped, and further ones may be: this program's type cannot hold it",
			"stream", in.src.cfg.Name, "peer", in.peer, "err", err)
	}
}

// Refuse ends the subscription because an item cannot be decoded. What has come is not affected. Like Next it must not
// overlap with other calls.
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

// What patience a consumerSide has. Each pass of the loop lowers it once, so that a producer that waits hears of
// progress about every second.
const (
	patient   = 2  // a quarter of the window: few words
	uneasy    = 6  // a small part: the rest of the window may be on a slow way
	impatient = 31 // a single item: so much waits here that the producer may have to wait, too
)

// consumed counts an item that was taken, and tells the producer now and then.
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

// Fill implements link.Source: it tells the producer what was consumed.
func (in *consumerSide) Fill(out *link.Batch) (more bool) {
	in.listed.Store(false)
	if !in.closed.Load() {
		items := in.creditItems.Load() // first: the bytes are at least those of these items
		out.Frame(wire.Credit{Channel: in.number, Items: items, Bytes: in.creditBytes.Load()}.Append)
	}
	return false
}

// admit checks what a producer sent against what it may send. The reader of the link calls it.
func (in *consumerSide) admit(count, size int) error {
	items := in.gotItems + uint64(count) - in.creditItems.Load()
	bytes := in.gotBytes + uint64(size) - in.creditBytes.Load()
	if items > uint64(in.window.Items) || bytes > uint64(in.window.Bytes)+wire.MaxItem+wire.MaxBatch {
		return link.Violation("%d items and %d bytes are more than was granted", items, bytes)
	}
	in.gotItems += uint64(count)
	in.gotBytes += uint64(size)
	return nil
}

// ready implements port for producers on this node: it hands over at once what credit allows. The subscription's mutex
// is held.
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
