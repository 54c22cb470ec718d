package engine

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// SourceConfig configures a consumer.
type SourceConfig struct {
	Stream id.ID
	Name   string // display name
	// Unnamed is set if the stream has the name of its item type; see typenames.go.
	Unnamed bool
	wire.Schema
	Any bool // the consumer accepts any type, and requests Schema first
	// Resolve returns a decoder for items of a different type, or an error if they cannot be read. It is called outside
	// the loop.
	Resolve    func(wire.Schema) (decoder any, err error)
	Window     fanout.Limits // limits what is buffered per producer
	SetLimits  fanout.Limits // the fields of Window that the program has set, which do not grow; zero otherwise
	Keys       []string      // nil means all items
	Admit      admission.Policy
	Online     Online
	Backoff    Backoff
	RemoteOnly bool // ignore the producer on this node
	Nearest    int  // number of producers to receive from; zero means all
	OwnItems   bool // an item that arrives alone in a frame gets its own memory; see [Source.Owned]
}

// batch is an element of a source's queue. It holds items, a gap, or a gap followed by items.
type batch struct {
	itemBuffer
	side   *ConsumerSide
	count  int
	gap    Gap           // the Cause is zero if there is no gap
	size   fanout.Limits // what the batch counts for in Source.buffered
	traces *batchTraces  // nil if no item is traced
	key    string        // key of the only item under KeepLatest
	forget bool          // the producer has forgotten key; such a batch may have no item
}

// position identifies the last item received from a producer.
type position struct {
	epoch uint64
	last  uint64

	lossReported bool   // a gap of unknown size has been queued after the item
	final        uint64 // number of the epoch's last item; zero if it is unknown
}

// Source is one consumer of a stream. It buffers received items until the program dequeues them.
type Source struct {
	*channelSet
	svc       *Service
	cfg       SourceConfig
	admission *admission.Controller

	started      time.Time
	predecessors predecessors

	releaseValidators func() // removes the validators' warnings from the node's status
	metrics           *sourceMetrics
	wake              chan struct{} // capacity 1; wakes a goroutine in Wait
	waiting           atomic.Int32  // number of goroutines in Wait
	hasMore           atomic.Bool   // current has items left
	replaced          atomic.Uint64 // see Replaced
	typeNames         typeNameSearch

	mu          sync.Mutex // guards the following block of fields
	queue       []batch
	head        int  // index of the first batch in queue
	dequeued    int  // total number of dequeued batches
	closed      bool // the consumer was closed and the queue discarded
	inputClosed bool // no more items will arrive
	positions   map[id.PeerID]position
	buffered    map[id.PeerID]fanout.Limits // size of the buffered batches by producer; a gap counts as one item
	unread      map[itemKey]int             // positions of the queued items under KeepLatest, like ConsumerSide.lastBatch

	// The following fields are owned by the caller of Next.
	current            batch
	sent               *Sent                                // trace context of the last item; nil if it is not traced
	items, bytes, lost uint64                               // totals that Next has returned
	counted            uint64                               // the part of bytes that has been added to the metrics
	onForget           func(producer id.PeerID, key string) // see DescribeKey; may be nil

	// The following fields are owned by the loop.
	subs           map[id.PeerID]*subscription
	departed       []id.PeerID // producers that no longer have a subscription, in order of departure
	departedWarned bool        // the warning about maxDeparted has been logged
	measureStart   time.Time   // when chooseNearest first needed round-trip times; zero if never
}

func newSource(svc *Service, cfg SourceConfig) *Source {
	s := &Source{
		svc:       svc,
		cfg:       cfg,
		metrics:   new(sourceMetrics),
		wake:      make(chan struct{}, 1),
		positions: make(map[id.PeerID]position),
		buffered:  make(map[id.PeerID]fanout.Limits),
		unread:    make(map[itemKey]int),
		subs:      make(map[id.PeerID]*subscription),
	}
	s.started, s.predecessors = time.Now(), svc.predecessorsLocked(cfg.Stream)
	s.channelSet = newChannelSet(cfg.Online, svc.rt.Wake, svc.log)
	cfg.Admit.Log = svc.log
	s.admission = admission.New(cfg.Admit, svc.rt.RunCheck)
	s.releaseValidators = svc.node.UseValidators(cfg.Admit.Validators)
	s.metrics.waiting = s.queued
	svc.metrics.sources.Add(metricLabels(cfg.Name, cfg.Stream), s.metrics)
	return s
}

// queued returns the number of buffered items.
func (s *Source) queued() (items int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.buffered {
		items += h.Items
	}
	return items
}

// Next dequeues the next item or gap, and returns zero values if the queue is empty. The item is valid until the next
// call. Next returns ErrClosed after ReleaseSource, or once the service is closed and the queue is empty. It must not
// be called concurrently.
func (s *Source) Next() (item []byte, from *ConsumerSide, gap Gap, err error) {
	for {
		c := &s.current
		if c.gap.Cause != 0 {
			gap, c.gap = c.gap, Gap{}
			s.lost += gap.Lost
			s.metrics.missed.Add(int(gap.Lost))
			s.setHasMore(len(c.items) > 0)
			return nil, nil, gap, nil
		}
		if len(c.items) > 0 {
			item, rest, ok := fanout.Cut(c.items) // the framing was validated on arrival
			if !ok {
				c.items = nil
				continue
			}
			size := len(c.items) - len(rest)
			c.items = rest
			s.items++
			s.bytes += uint64(len(item))
			c.side.markConsumed(size)
			s.sent = nil
			if c.traces != nil {
				s.sent = c.traces.next()
			}
			s.setHasMore(len(rest) > 0)
			return item, c.side, Gap{}, nil
		}
		if !s.advance() {
			return nil, nil, Gap{}, s.closedErr()
		}
	}
}

// Owned reports whether the caller may keep and modify the item that Next has returned last.
func (s *Source) Owned() bool { return s.current.owned }

// setHasMore records whether the current batch has items left. If so, it wakes a waiting goroutine.
func (s *Source) setHasMore(more bool) {
	if more != s.hasMore.Load() {
		s.hasMore.Store(more)
	}
	if more && s.waiting.Load() > 0 {
		s.signal()
	}
}

// advance releases the current batch and dequeues the next. It returns false if the queue is empty.
func (s *Source) advance() bool {
	if n := s.current.count; n > 0 {
		s.metrics.items.Add(n)
		s.metrics.bytes.Add(int(s.bytes - s.counted))
		s.counted = s.bytes
	}
	s.current.release()
	done := s.current
	s.current = batch{}
	if done.forget && s.onForget != nil {
		s.onForget(done.side.peer, done.key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if done.side != nil {
		s.releaseLocked(&done)
	}
	if s.closed || s.head == len(s.queue) {
		return false
	}
	s.current = s.queue[s.head]
	s.queue[s.head] = batch{}
	s.head++
	s.dequeued++
	if c := &s.current; c.count > 0 && c.side.latest {
		delete(s.unread, itemKey{c.side.peer, c.key})
	}
	if s.head == len(s.queue) {
		s.queue, s.head = s.queue[:0], 0
		if cap(s.queue) > 256 {
			s.queue = nil
		}
	} else if s.waiting.Load() > 0 {
		s.signal()
	}
	return true
}

func (s *Source) closedErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.inputClosed && s.head == len(s.queue) {
		s.signal() // wake the next waiter
		return ErrClosed
	}
	return nil
}

// Wait blocks until Next may have something to return, or until ctx is done.
func (s *Source) Wait(ctx context.Context) error {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	if s.hasMore.Load() || s.ready() {
		return nil
	}
	if !chans.Wait(ctx, s.wake) {
		return context.Cause(ctx)
	}
	return nil
}

func (s *Source) ready() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed || s.inputClosed || s.head < len(s.queue)
}

// signal wakes one waiting goroutine, which wakes the next if necessary.
func (s *Source) signal() { chans.Signal(s.wake) }

// put queues items, a gap, or both. It records last as the position in the producer's stream, unless last is zero. It
// never blocks, because the window limits what can arrive. The source releases the buffer.
func (s *Source) put(cs *ConsumerSide, buf itemBuffer, count int, gap Gap, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	traces := takeTraces(cs, count)
	if count > 0 && cs.closed.Load() {
		buf.release() // the position is not advanced, so the next subscription resumes before these items
		return
	}
	if last > 0 {
		s.positions[cs.peer] = position{epoch: cs.epoch, last: last}
	}
	if s.closed || count == 0 && gap.Cause == 0 {
		return
	}
	gap.Producer = cs.peer
	// Merge consecutive gaps of one producer, so that gaps alone cannot exhaust memory.
	if n := cs.lastBatch - s.dequeued; cs.lastBatch > 0 && n > 0 && gap.Cause != 0 {
		if p := &s.queue[s.head+n-1]; p.side == cs && p.count == 0 && p.gap.Cause == gap.Cause && count == 0 {
			p.gap.Lost += gap.Lost
			p.gap.Exact = p.gap.Exact && gap.Exact
			p.gap.ByPolicy = p.gap.ByPolicy && gap.ByPolicy
			return
		}
	}
	size := fanout.Limits{Items: max(count, 1), Bytes: len(buf.items)}
	s.appendLocked(&batch{itemBuffer: buf, side: cs, count: count, gap: gap, size: size, traces: traces})
}

// appendLocked adds a batch to the end of the queue, and wakes a waiting goroutine.
func (s *Source) appendLocked(b *batch) {
	cs, size := b.side, b.size
	if s.head > 0 && len(s.queue) == cap(s.queue) {
		n := copy(s.queue, s.queue[s.head:])
		clear(s.queue[n:])
		s.queue, s.head = s.queue[:n], 0
	}
	s.queue = append(s.queue, *b)
	buffered := s.buffered[cs.peer]
	s.buffered[cs.peer] = fanout.Limits{Items: buffered.Items + size.Items, Bytes: buffered.Bytes + size.Bytes}
	cs.lastBatch = s.dequeued + len(s.queue) - s.head
	if s.waiting.Load() > 0 {
		s.signal()
	}
}

// releaseLocked subtracts a consumed batch from the buffered totals. It wakes the loop when there is room to
// resubscribe.
func (s *Source) releaseLocked(p *batch) {
	before := s.buffered[p.side.peer]
	after := fanout.Limits{Items: before.Items - p.size.Items, Bytes: before.Bytes - p.size.Bytes}
	if after == (fanout.Limits{}) {
		delete(s.buffered, p.side.peer)
	} else {
		s.buffered[p.side.peer] = after
	}
	if overHalfWindow(before, p.side.window) && !overHalfWindow(after, p.side.window) {
		s.svc.rt.Wake()
	}
}

// overHalfWindow reports whether buffered exceeds half of the window.
func overHalfWindow(buffered fanout.Limits, w wire.Window) bool {
	return buffered.Items > int(w.Items/2) || buffered.Bytes > int(w.Bytes/2)
}

// backlogged reports whether more than half a window of a producer's items is buffered. The consumer does not
// resubscribe in this state. Each subscription can add a full window, so at most one and a half windows are ever
// buffered, and a stalled consumer stays disconnected.
func (s *Source) backlogged(p id.PeerID, window wire.Window) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return overHalfWindow(s.buffered[p], window)
}

// expediteCredit makes the next credit go out early, so that the producer can distinguish a slow consumer from a
// stalled one.
func (s *Source) expediteCredit(cs *ConsumerSide) {
	shift := uint32(creditShiftEarly)
	if s.backlogged(cs.peer, cs.window) {
		shift = creditShiftImmediate
	}
	cs.creditShift.Store(shift)
}

// position returns the position of the last item received from a producer.
func (s *Source) position(p id.PeerID) (position, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.positions[p]
	return at, ok
}

// setPosition records the starting position of a new subscription to a producer.
func (s *Source) setPosition(p id.PeerID, at position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.positions[p] = at
}

// maxDeparted limits the number of departed producers whose positions a source remembers.
const maxDeparted = 4096

// addProducer starts tracking a producer. If it has returned, its position no longer counts against maxDeparted.
func (s *Source) addProducer(sub *subscription) {
	s.subs[sub.peer] = sub
	s.departed = slices.DeleteFunc(s.departed, func(p id.PeerID) bool { return p == sub.peer })
}

// removeProducer stops tracking a producer. It keeps the position, so that a gap is reported if the producer returns.
func (s *Source) removeProducer(p id.PeerID) {
	delete(s.subs, p)
	s.departed = append(s.departed, p)
	if len(s.departed) <= maxDeparted {
		return
	}
	s.mu.Lock()
	delete(s.positions, s.departed[0])
	s.mu.Unlock()
	s.departed = s.departed[1:]
	if !s.departedWarned {
		s.departedWarned = true
		s.svc.log.Warn("the consumer is forgetting the producers that departed first; if one returns, its missed items are not reported as a gap",
			"stream", s.cfg.Name, "limit", maxDeparted)
	}
}

// Consumed returns the number of items and bytes that Next has returned, and the number of items that it has reported
// as gaps. It must not be called concurrently with Next.
func (s *Source) Consumed() (items, bytes, lost uint64) { return s.items, s.bytes, s.lost }

// stop marks the end of the input. If discard is set, it also drops the buffered items.
func (s *Source) stop(discard bool) {
	s.releaseValidators()
	s.mu.Lock()
	s.inputClosed = true
	if discard {
		s.closed = true
		s.queue, s.head, s.unread = nil, 0, nil
	}
	s.signal()
	s.mu.Unlock()
	s.channelSet.close(ErrClosed)
}
