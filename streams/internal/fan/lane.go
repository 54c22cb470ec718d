package fan

import "sort"

// Policy determines what happens to items that do not fit into a consumer's queue.
type Policy uint8

const (
	// Block makes the producer wait.
	Block Policy = iota
	// Disconnect closes the subscription.
	Disconnect
	// DropNewest drops the items that do not fit.
	DropNewest
	// DropOldest drops the oldest queued items.
	DropOldest
)

// Limits is a size in items and bytes, usually the capacity of a queue. An item always fits into an empty queue.
type Limits struct{ Items, Bytes int }

// Queue holds the items for one consumer and tracks the consumer's credit. It is not safe for concurrent use.
type Lane struct {
	policy Policy
	limit  Limits
	filter map[uint64]struct{} // hashes of the matching keys; nil means that all items match

	queue  []span // the queued items are spans[head:]
	head   int
	items  int // number of queued items
	bytes  int
	lost   uint64 // matching items dropped after the last queued item
	lastly uint64 // number of the last item counted in lost

	granted Limits // maximum that may be sent but not yet consumed
	flying  Limits // what has been sent but not yet consumed

	stats Stats
}

// span is a range of a run's items. lost is the number of matching items that were dropped immediately before it.
type span struct {
	run      *Run
	from, to int
	lost     uint64
}

// Stats holds the counters of a queue.
type Stats struct {
	Sent      uint64 // dequeued items
	SentBytes uint64 // size of the dequeued items, without length prefixes
	Dropped   uint64 // matching items that will not be sent
}

// NewQueue returns an empty queue with the capacity limit. window limits what may be sent but not yet consumed. keys
// holds the hashes of the matching keys; nil matches all items.
func NewLane(policy Policy, queue, window Limits, keys map[uint64]struct{}) *Lane {
	return &Lane{policy: policy, limit: queue, granted: window, filter: keys}
}

// Stats returns the counters of the queue.
func (l *Lane) Stats() Stats { return l.stats }

// Queued returns the number and total size of the queued items.
func (l *Lane) Queued() (items, bytes int) { return l.items, l.bytes }

// Offer queues the items of r from index from on. next is the index of the first item that was neither queued nor
// dropped. It equals the length of r, unless the queue is full and the policy is Block or Disconnect. Matching items
// before the index queued were queued.
func (l *Lane) Offer(r *Run, from int) (next, queued int) {
	if l.filter == nil {
		return l.offerRange(r, from, r.Len())
	}
	chosen := r.choose(from, l.filter)
	next, queued = l.offerRange(chosen, 0, chosen.Len())
	index := func(i int) int {
		if i == chosen.Len() {
			return r.Len()
		}
		return int(chosen.Number(i) - r.Number(0))
	}
	return index(next), index(queued)
}

// Drop counts the matching items of r from index from on as dropped. It is for offered items that will never be queued.
func (l *Lane) Refuse(r *Run, from int) {
	if l.filter != nil {
		r, from = r.choose(from, l.filter), 0
	}
	l.drop(r, from, r.Len())
}

// DropOnOverflow changes the policy Block or Disconnect to DropNewest.
func (l *Lane) Yield() {
	if l.policy == Disconnect || l.policy == Block {
		l.policy = DropNewest
	}
}

// Seed queues the items of r from index from on, ignoring the capacity. It is used to replay history to a new consumer.
func (l *Lane) Seed(r *Run, from int) {
	if l.filter != nil {
		r, from = r.choose(from, l.filter), 0
	}
	l.push(r, from, r.Len())
}

// offerRange queues the items in [i, j), which must all match, according to the policy. It has the same results as
// Offer.
func (l *Lane) offerRange(r *Run, i, j int) (next, queued int) {
	if l.policy == DropOldest {
		l.push(r, i, j)
		l.shed()
		return j, j
	}
	k := l.fit(r, i, j)
	l.push(r, i, k)
	if l.policy == DropNewest {
		l.drop(r, k, j)
		return j, k
	}
	return k, k
}

// drop counts the items in [i, j) as lost. They must follow all queued items.
func (l *Lane) drop(r *Run, i, j int) {
	if i == j {
		return
	}
	l.stats.Dropped += uint64(j - i)
	l.lost += uint64(j - i)
	l.lastly = r.Number(j - 1)
}

// HasRoom reports whether another item would fit.
func (l *Lane) HasRoom() bool {
	return l.items == 0 || l.items < l.limit.Items && l.bytes < l.limit.Bytes
}

// fit returns the end of the longest prefix of [i, j) that fits into the queue.
func (l *Lane) fit(r *Run, i, j int) int {
	room := l.limit.Items - l.items
	if room <= 0 {
		return i
	}
	j = min(j, i+room)
	if l.bytes+r.size(i, j) <= l.limit.Bytes {
		return j
	}
	// An item fits if the items before it leave the queue below its limit.
	n := sort.Search(j-i, func(n int) bool { return l.items+n > 0 && l.bytes+r.size(i, i+n) >= l.limit.Bytes })
	return i + n
}

func (l *Lane) push(r *Run, i, j int) {
	if i == j {
		return
	}
	l.items += j - i
	l.bytes += r.size(i, j)
	if n := len(l.queue); n > l.head && l.lost == 0 {
		if last := &l.queue[n-1]; last.run == r && last.to == i {
			last.to = j
			return
		}
	}
	if l.head > 0 && len(l.queue) == cap(l.queue) {
		n := copy(l.queue, l.queue[l.head:])
		clear(l.queue[n:])
		l.queue, l.head = l.queue[:n], 0
	}
	l.queue = append(l.queue, span{run: r, from: i, to: j, lost: l.lost})
	l.lost = 0
}

// dropOldest drops the oldest items until the queue is within its limits. It keeps at least one item.
func (l *Lane) shed() {
	for l.items > 1 && (l.items > l.limit.Items || l.bytes > l.limit.Bytes) {
		s := &l.queue[l.head]
		n := min(max(1, l.items-l.limit.Items), s.to-s.from, l.items-1)
		lost := s.lost + uint64(n)
		l.stats.Dropped += uint64(n)
		last := s.run.Number(s.from + n - 1)
		l.advance(s, n)
		// The loss is reported with the next item.
		if l.head < len(l.queue) {
			l.queue[l.head].lost += lost
		} else {
			l.lost += lost
			l.lastly = last
		}
	}
}

// advance removes n items from s, which must be the first span.
func (l *Lane) advance(s *span, n int) {
	l.items -= n
	l.bytes -= s.run.size(s.from, s.from+n)
	s.from += n
	s.lost = 0
	if s.from < s.to {
		return
	}
	*s = span{}
	l.head++
	if l.head == len(l.queue) {
		l.queue, l.head = l.queue[:0], 0
		if cap(l.queue) > 64 {
			l.queue = nil
		}
	}
}

// AddCredit records that the consumer has consumed additional items and bytes. The bytes include length prefixes.
func (l *Lane) Consumed(items, bytes int) {
	l.flying.Items = max(0, l.flying.Items-items)
	l.flying.Bytes = max(0, l.flying.Bytes-bytes)
}

// Ready reports whether Dequeue would return a batch.
func (l *Lane) Ready() bool {
	if l.items == 0 {
		return l.lost > 0
	}
	return l.flying.Items < l.granted.Items && (l.flying.Bytes < l.granted.Bytes || l.flying.Items == 0)
}

// Chunk is the range [From, To) of a run's items.
type Piece struct {
	Run      *Run
	From, To int
}

// Bytes returns the items in wire format.
func (p Piece) Bytes() []byte { return p.Run.Bytes(p.From, p.To) }

// Batch describes the items of one data frame.
type Batch struct {
	Lost    uint64 // matching items that were dropped before the batch
	Last    uint64 // number of the last item; for an empty batch, of the last dropped item
	Items   int
	Bytes   int // size including length prefixes
	Payload int // size without length prefixes
}

// Dequeue removes as many items as the credit allows, up to about max bytes. It appends them to dst and returns the
// result with a description of the batch. It returns false if there is nothing to send.
func (l *Lane) Take(dst []Piece, max int) ([]Piece, Batch, bool) {
	var b Batch
	if l.items == 0 {
		if l.lost == 0 {
			return dst, b, false
		}
		b.Lost, b.Last = l.lost, l.lastly
		l.lost = 0
		return dst, b, true
	}
	var usage traceUsage
	for l.items > 0 && b.Bytes < max && l.Ready() {
		s := &l.queue[l.head]
		if s.lost > 0 && b.Items > 0 {
			break // a gap can only be reported at the start of a batch
		}
		n := l.affordable(s, max-b.Bytes)
		if s.run.Traces != nil {
			if n = usage.fit(s.run, s.from, n); n == 0 {
				break
			}
		}
		size := s.run.size(s.from, s.from+n)
		b.Lost += s.lost
		b.Last = s.run.Number(s.from + n - 1)
		b.Items += n
		b.Bytes += size
		b.Payload += s.run.Payload(s.from, s.from+n)
		dst = append(dst, Piece{s.run, s.from, s.from + n})
		l.flying.Items += n
		l.flying.Bytes += size
		l.advance(s, n)
	}
	if b.Items == 0 {
		return dst, b, false
	}
	l.stats.Sent += uint64(b.Items)
	l.stats.SentBytes += uint64(b.Payload)
	return dst, b, true
}

// sendable returns how many items of s fit into the remaining credit and into max bytes. The result is at least 1.
func (l *Lane) affordable(s *span, max int) int {
	n := min(s.to-s.from, l.granted.Items-l.flying.Items)
	max = min(max, l.granted.Bytes-l.flying.Bytes)
	if s.run.size(s.from, s.from+n) <= max {
		return n
	}
	// Include the item that reaches the limit.
	return 1 + sort.Search(n-1, func(k int) bool { return s.run.size(s.from, s.from+k+1) >= max })
}

// Clear drops all queued items. It returns the number of dropped items that have not been reported to the consumer,
// including these, and the number of the last such item.
func (l *Lane) Abandon() (lost, last uint64) {
	lost, last = l.lost, l.lastly
	for i := len(l.queue) - 1; i >= l.head; i-- {
		s := l.queue[i]
		if lost == 0 {
			last = s.run.Number(s.to - 1)
		}
		lost += s.lost + uint64(s.to-s.from)
	}
	l.stats.Dropped += uint64(l.items)
	l.queue, l.head, l.items, l.bytes, l.lost = nil, 0, 0, 0, 0
	return lost, last
}
