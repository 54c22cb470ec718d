package engine

import (
	"bytes"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/streamkey"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// This file implements the consumer's side of the policy KeepLatest. Each item is a batch of its own, and is credited
// when it arrives, so that newer items can replace it while the program is busy.

// latestWindow limits what is buffered per producer. It is twice the producer's limit, because a restarted producer
// may have other keys; see Source.backlogged.
var latestWindow = wire.Window{Items: 2 * wire.MaxLatestKeys, Bytes: 2 * wire.MaxLatestBytes}

// exceedsLatestWindow reports whether a queue is too large. It allows for one item that the program is using.
func exceedsLatestWindow(size fanout.Limits) bool {
	return size.Items > int(latestWindow.Items)+1 || size.Bytes > int(latestWindow.Bytes)+wire.MaxFrame
}

// itemKey identifies the items that replace each other. The items of different producers have no order, so they do not.
type itemKey struct {
	producer id.PeerID
	key      string
}

// Latest reports whether the producer has the policy KeepLatest.
func (cs *ConsumerSide) Latest() bool { return cs.latest }

// DescribeKey describes the item that Next returned last, whose producer must have the policy KeepLatest. From then on,
// Next calls info.OnForget. DescribeKey must not be called concurrently with Next.
func (s *Source) DescribeKey(info *streamkey.Info) {
	info.Key, info.Done = s.current.key, s.current.side.channel.Load().done
	s.onForget = info.OnForget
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
		cs.src.putLatest(cs, key, itemBuffer{items: item, owned: cs.src.cfg.OwnItems})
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

// putLatest queues one item, in the position of the unread item with the same key if there is one.
func (s *Source) putLatest(cs *ConsumerSide, key string, buf itemBuffer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := batch{itemBuffer: buf, side: cs, count: 1, key: key, size: fanout.Limits{Items: 1, Bytes: len(buf.items)}, traces: takeTraces(cs, 1)}
	switch at, unread := s.unread[itemKey{cs.peer, key}]; {
	case !s.acceptsLatestLocked(cs):
		return
	case unread:
		old, buffered := &s.queue[s.head+at-s.dequeued-1], s.buffered[cs.peer]
		buffered.Bytes += b.size.Bytes - old.size.Bytes
		*old, s.buffered[cs.peer] = b, buffered
		cs.countReplaced(1)
	default:
		s.appendLocked(&b)
		s.unread[itemKey{cs.peer, key}] = cs.lastBatch
	}
	s.limitLatestLocked(cs)
}

// putForgotten queues the notice that the producer has forgotten the keys, each after its last item.
func (s *Source) putForgotten(cs *ConsumerSide, keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.acceptsLatestLocked(cs) {
		return
	}
	for _, key := range keys {
		if at, unread := s.unread[itemKey{cs.peer, key}]; unread {
			s.queue[s.head+at-s.dequeued-1].forget = true
		} else {
			s.appendLocked(&batch{side: cs, key: key, forget: true, size: fanout.Limits{Items: 1}})
		}
	}
	s.limitLatestLocked(cs)
}

func (s *Source) acceptsLatestLocked(cs *ConsumerSide) bool {
	return !s.closed && !cs.closed.Load() && !cs.overflowed
}

// limitLatestLocked closes a subscription with a gap if forgotten keys have filled the buffer. The consumer subscribes
// again when it has room, and then receives the keys that the producer still has.
func (s *Source) limitLatestLocked(cs *ConsumerSide) {
	if !exceedsLatestWindow(s.buffered[cs.peer]) {
		return
	}
	cs.overflowed = true
	at := s.positions[cs.peer]
	at.lossReported = true
	s.positions[cs.peer] = at
	s.appendLocked(&batch{side: cs, gap: Gap{Producer: cs.peer, Cause: Lagged}, size: fanout.Limits{Items: 1}})
	cs.fail(link.CodeStreamTooSlow, "the buffer is full of forgotten keys")
}
