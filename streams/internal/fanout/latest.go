package fanout

import (
	"crypto/sha256"
	"encoding/binary"
)

// Limits of the policy KeepLatest.
const (
	MaxShortKey    = sha256.Size // bytes of a result of ShortKey
	MaxLatestBatch = 1024        // items in one batch
)

// ShortKey returns key, or its SHA-256 digest if that is not longer. Different keys have different results.
func ShortKey(key string) string {
	if len(key) < MaxShortKey {
		return key
	}
	sum := sha256.Sum256([]byte(key))
	return string(sum[:])
}

// Single returns a run that holds a copy of one item. key is a result of [ShortKey].
func Single(number uint64, key string, item []byte) *Run {
	buf := make([]byte, 0, binary.MaxVarintLen32+len(item))
	buf = append(binary.AppendUvarint(buf, uint64(len(item))), item...)
	return &Run{First: number, Key: key, Buf: buf, Marks: []Mark{{End: uint32(len(buf)), Payload: uint32(len(item))}}}
}

// LatestQueue is the counterpart of [Queue] for the policy KeepLatest. It holds at most one item per key, as a run from
// [Single]. An item takes the position of the item that it replaces, so no key starves. It is not safe for concurrent
// use.
type LatestQueue struct {
	Window Limits // maximum that may be sent without credit; the keys count as bytes

	filter   map[string]bool // empty if all keys match
	order    []string        // the keys of items, in the order of sending
	items    map[string]*Run
	bytes    int
	inFlight Limits
	stats    Stats

	// A forgotten key is in forgetLater while its last item is queued, and then in forgetNow until it is taken.
	forgetLater, forgetNow map[string]bool
}

// NewLatestQueue returns an empty queue for the items with the given keys, or for all items if there are no keys.
func NewLatestQueue(window Limits, keys []string) *LatestQueue {
	q := &LatestQueue{Window: window, filter: make(map[string]bool), items: make(map[string]*Run)}
	q.forgetLater, q.forgetNow = make(map[string]bool), make(map[string]bool)
	for _, key := range keys {
		q.filter[ShortKey(key)] = true
	}
	return q
}

// Stats returns the counters of the queue.
func (q *LatestQueue) Stats() Stats { return q.stats }

// Queued returns the number and total size of the queued items.
func (q *LatestQueue) Queued() (items, bytes int) { return len(q.order), q.bytes }

// InFlight returns the number of bytes that have been sent and not credited.
func (q *LatestQueue) InFlight() int { return q.inFlight.Bytes }

// Put queues an item if its key matches. replaced reports whether it took the position of an older item.
func (q *LatestQueue) Put(r *Run) (queued, replaced bool) {
	if !q.matches(r.Key) {
		return false, false
	}
	delete(q.forgetLater, r.Key)
	delete(q.forgetNow, r.Key)
	old, replaced := q.items[r.Key]
	if replaced {
		q.bytes -= len(old.Buf)
	} else {
		q.order = append(q.order, r.Key)
	}
	q.items[r.Key] = r
	q.bytes += len(r.Buf)
	return true, replaced
}

func (q *LatestQueue) matches(key string) bool { return len(q.filter) == 0 || q.filter[key] }

// Forget makes TakeForgotten return a key once its item has been dequeued. A later Put of the key cancels this.
func (q *LatestQueue) Forget(key string) {
	switch {
	case q.items[key] != nil:
		q.forgetLater[key] = true
	case q.matches(key):
		q.forgetNow[key] = true
	}
}

// Forgotten returns the number of keys that are ready for TakeForgotten.
func (q *LatestQueue) Forgotten() int { return len(q.forgetNow) }

// TakeForgotten removes and returns up to MaxLatestBatch forgotten keys. That is as many as one Dequeue can add, so
// they do not accumulate.
func (q *LatestQueue) TakeForgotten() (keys []string) {
	for key := range q.forgetNow {
		if len(keys) == MaxLatestBatch {
			return keys
		}
		keys = append(keys, key)
		delete(q.forgetNow, key)
	}
	q.forgetNow = make(map[string]bool) // Iterating over a map that was once large stays slow.
	return keys
}

// AddCredit is like [Queue.AddCredit].
func (q *LatestQueue) AddCredit(items, bytes int) {
	q.inFlight.Items = max(0, q.inFlight.Items-items)
	q.inFlight.Bytes = max(0, q.inFlight.Bytes-bytes)
}

// Ready reports whether Dequeue would return a batch.
func (q *LatestQueue) Ready() bool {
	return len(q.order) > 0 && q.inFlight.Items < q.Window.Items && (q.inFlight.Bytes < q.Window.Bytes || q.inFlight.Items == 0)
}

// Dequeue is like [Queue.Dequeue]. Each chunk has one item.
func (q *LatestQueue) Dequeue(dst []Chunk, maxBytes int) ([]Chunk, Batch, bool) {
	var b Batch
	var usage traceUsage
	end := q.inFlight.Bytes + maxBytes
	for q.Ready() && q.inFlight.Bytes < end && b.Items < MaxLatestBatch {
		r := q.items[q.order[0]]
		if r.Traces != nil && usage.fit(r, 0, 1) == 0 {
			break
		}
		delete(q.items, r.Key)
		if q.forgetLater[r.Key] {
			delete(q.forgetLater, r.Key)
			q.forgetNow[r.Key] = true
		}
		q.order = q.order[1:]
		q.bytes -= len(r.Buf)
		q.inFlight.Items++
		q.inFlight.Bytes += len(r.Buf) + len(r.Key)
		b.Last = r.First
		b.Items++
		b.Bytes += len(r.Buf)
		b.Payload += r.Payload(0, 1)
		dst = append(dst, Chunk{r, 0, 1})
	}
	q.stats.Sent += uint64(b.Items)
	return dst, b, b.Items > 0
}

// Clear drops all queued items. It returns their count and the highest of their numbers.
func (q *LatestQueue) Clear() (lost, last uint64) {
	for _, r := range q.items {
		lost, last = lost+1, max(last, r.First)
	}
	q.stats.Dropped += lost
	q.order, q.items, q.bytes = nil, make(map[string]*Run), 0
	clear(q.forgetLater)
	clear(q.forgetNow)
	return lost, last
}
