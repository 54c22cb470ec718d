package engine

import (
	"bytes"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/streamkey"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// This file implements the consumer's side of the policy KeepLatest. Each item is a batch of its own, and is credited
// when it arrives, so that newer items can replace it while the program is busy.

// latestWindow limits what is buffered per producer. It is twice the producer's limit, because a restarted producer
// may have other keys; see Source.backlogged.
var latestWindow = wire.Window{Items: 2 * wire.MaxLatestKeys, Bytes: 2 * wire.MaxLatestBytes}

// itemKey identifies the items that replace each other. The items of different producers have no order, so they do not.
type itemKey struct {
	producer id.PeerID
	key      string
}

// Latest reports whether the producer has the policy KeepLatest.
func (cs *ConsumerSide) Latest() bool { return cs.latest }

// KeyInfo describes the item that Next returned last, whose producer must have the policy KeepLatest. It must not be
// called concurrently with Next.
func (s *Source) KeyInfo() streamkey.Info {
	return streamkey.Info{Key: s.current.key, Done: s.current.side.channel.Load().done}
}

// Replaced returns the number of items for this consumer that were replaced, here or at a producer.
func (s *Source) Replaced() uint64 { return s.replaced.Load() }

func (cs *ConsumerSide) countReplaced(n uint64) {
	cs.channel.Load().replaced.Add(n)
	cs.src.replaced.Add(n)
	cs.src.metrics.replaced.Add(int(n))
}

// receiveLatest queues and credits the count items of a data frame, whose framing must be valid.
func (cs *ConsumerSide) receiveLatest(items []byte, count, payload int) error {
	keys, traces := cs.keys, cs.traces
	cs.keys, cs.traces = wire.Keys{}, nil
	if len(keys.Keys) != count {
		return link.Violation("%d keys for %d items", len(keys.Keys), count)
	}
	cs.countArrived(count, payload, keys.Replaced)
	for i, key := range keys.Keys {
		_, rest, _ := fanout.Cut(items)
		item := bytes.Clone(items[:len(items)-len(rest)])
		items = rest
		if len(traces) > 0 && traces[0].Item == i {
			cs.traces, traces = []fanout.Trace{{Parent: traces[0].Parent}}, traces[1:]
		}
		buffered := cs.src.putLatest(cs, key, itemBuffer{items: item, owned: cs.src.cfg.OwnItems})
		if buffered.Items > int(latestWindow.Items)+1 || buffered.Bytes > int(latestWindow.Bytes)+wire.MaxFrame { // one item may be in use
			return link.Violation("%d keys with %d bytes exceed the limit", buffered.Items, buffered.Bytes)
		}
		cs.receivedBytes += uint64(len(item) + len(key))
	}
	cs.creditBytes.Store(cs.receivedBytes)
	cs.creditItems.Add(uint64(count))
	cs.scheduleCredit()
	return nil
}

// transferLatest queues and credits a batch of a local producer. The caller holds the mutex of the producerSide.
func (cs *ConsumerSide) transferLatest(from *latestSender, chunks []fanout.Chunk, b fanout.Batch) {
	cs.countArrived(b.Items, b.Payload, from.unreported)
	from.unreported = 0
	for _, c := range chunks {
		cs.traces = c.Run.Traces
		cs.src.putLatest(cs, c.Run.Key, itemBuffer{items: c.Bytes()})
	}
	clear(chunks)
	from.AddCredit(b.Items, from.InFlight())
}

// countArrived counts items that have arrived, and the items that the producer replaced before it sent them.
func (cs *ConsumerSide) countArrived(items, payload int, replaced uint64) {
	ch := cs.channel.Load()
	ch.items.Add(uint64(items))
	ch.bytes.Add(uint64(payload))
	cs.countReplaced(replaced)
}

// putLatest queues one item, in the position of the unread item with the same key if there is one. It returns what is
// now buffered from the producer.
func (s *Source) putLatest(cs *ConsumerSide, key string, buf itemBuffer) fanout.Limits {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := batch{itemBuffer: buf, side: cs, count: 1, key: key, size: fanout.Limits{Items: 1, Bytes: len(buf.items)}, traces: takeTraces(cs, 1)}
	switch at, unread := s.unread[itemKey{cs.peer, key}]; {
	case s.closed || cs.closed.Load():
	case unread:
		old, buffered := &s.queue[s.head+at-s.dequeued-1], s.buffered[cs.peer]
		buffered.Bytes += b.size.Bytes - old.size.Bytes
		*old, s.buffered[cs.peer] = b, buffered
		cs.countReplaced(1)
	default:
		s.appendLocked(&b)
		s.unread[itemKey{cs.peer, key}] = cs.lastBatch
	}
	return s.buffered[cs.peer]
}
