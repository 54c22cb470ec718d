package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/admission"
	"github.com/mosaik-go/mosaik/streams/internal/fan"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// SourceConfig is what a consumer is made with.
type SourceConfig struct {
	Stream id.ID
	Name   string // readable
	wire.Schema
	Any bool // it takes every type; Schema is what it asks for first
	// Resolve returns what decodes items of another type, or an error that says why none can; it is called beside the
	// loop.
	Resolve    func(wire.Schema) (decoder any, err error)
	Window     fan.Limits // what may wait here of each producer
	Keys       []string   // nil: everything
	Admit      admission.Policy
	Online     Online
	Backoff    Backoff
	RemoteOnly bool // not from producers on this node
	Nearest    int  // receive from so many producers only; zero: from all
}

// parcel is what waits in a source: items, or a gap, or a gap before items.
type parcel struct {
	in     *consumerSide
	items  []byte
	count  int
	gap    Gap     // Cause zero: none
	pooled *[]byte // what items is in, to be given back; nil when it is not
	weighs fan.Limits
	traces *arrived // nil: no item is traced
}

// position is what was received last from a producer.
type position struct {
	epoch uint64
	last  uint64
}

// Source is one consumer handle's end: what has arrived and was not taken.
type Source struct {
	*roster
	svc       *Service
	cfg       SourceConfig
	admission *admission.Controller

	releaseValidators func() // removes their warnings from the node's status
	metrics           *sourceMetrics
	wake              chan struct{} // capacity one
	waiting           atomic.Int32  // goroutines in Wait
	ahead             atomic.Bool   // current has something

	mu     sync.Mutex // guards all following fields
	queue  []parcel
	head   int
	popped int // parcels that were ever taken
	closed bool
	ending bool // nothing more will come
	at     map[id.PeerID]position
	held   map[id.PeerID]fan.Limits // of what waits here, of each producer that has something; a gap counts as an item

	// Owned by the caller of Next; calls do not overlap.
	current            parcel
	sent               *Sent  // of the item that Next returned last; nil: it is not traced
	items, bytes, lost uint64 // taken by the program
	counted            uint64 // bytes that the metrics know of

	// The loop's.
	subs     map[id.PeerID]*subscription
	choosing time.Time // since when round-trip times are wanted, see choose
}

func newSource(svc *Service, cfg SourceConfig) *Source {
	s := &Source{
		svc:     svc,
		cfg:     cfg,
		metrics: new(sourceMetrics),
		wake:    make(chan struct{}, 1),
		at:      make(map[id.PeerID]position),
		held:    make(map[id.PeerID]fan.Limits),
		subs:    make(map[id.PeerID]*subscription),
	}
	s.roster = newRoster(cfg.Online, svc.rt.Wake)
	s.admission = admission.New(cfg.Admit, svc.rt.RunCheck)
	s.releaseValidators = svc.node.UseValidators(cfg.Admit.Validators)
	s.metrics.waiting = s.queued
	svc.metrics.sources.Add(thing(cfg.Name, cfg.Stream), s.metrics)
	return s
}

// Config returns what the source was made with.
func (s *Source) Config() SourceConfig { return s.cfg }

// queued returns how many items wait for the program.
func (s *Source) queued() (items int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.held {
		items += h.Items
	}
	return items
}

// Next takes the next item, or the next gap, if there is one. Calls must not overlap. The item is valid until the next
// call; err is ErrClosed when the source is closed and, unless it was closed here, drained.
func (s *Source) Next() (item []byte, from *ConsumerSide, gap Gap, err error) {
	for {
		c := &s.current
		if c.gap.Cause != 0 {
			gap, c.gap = c.gap, Gap{}
			s.lost += gap.Lost
			s.metrics.missed.Add(int(gap.Lost))
			s.share(len(c.items) > 0)
			return nil, nil, gap, nil
		}
		if len(c.items) > 0 {
			item, rest, ok := fan.Cut(c.items) // was checked when it came
			if !ok {
				c.items = nil
				continue
			}
			size := len(c.items) - len(rest)
			c.items = rest
			s.items++
			s.bytes += uint64(len(item))
			c.in.consumed(size)
			if s.sent = nil; c.traces != nil {
				s.sent = c.traces.next()
			}
			s.share(len(rest) > 0)
			return item, c.in, Gap{}, nil
		}
		if !s.advance() {
			return nil, nil, Gap{}, s.state()
		}
	}
}

// share notes whether the current parcel has more, and lets another goroutine that waits know.
func (s *Source) share(more bool) {
	if more != s.ahead.Load() {
		s.ahead.Store(more)
	}
	if more && s.waiting.Load() > 0 {
		s.signal()
	}
}

// advance takes the next parcel.
func (s *Source) advance() bool {
	if n := s.current.count; n > 0 {
		s.metrics.items.Add(n)
		s.metrics.bytes.Add(int(s.bytes - s.counted))
		s.counted = s.bytes
	}
	giveBack(s.current.pooled)
	done := s.current
	s.current = parcel{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if done.in != nil {
		s.lightenLocked(&done)
	}
	if s.closed || s.head == len(s.queue) {
		return false
	}
	s.current = s.queue[s.head]
	s.queue[s.head] = parcel{}
	s.head++
	s.popped++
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

func (s *Source) state() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.ending && s.head == len(s.queue) {
		s.signal() // for the next one that waits
		return ErrClosed
	}
	return nil
}

// Wait waits until there may be something to take.
func (s *Source) Wait(ctx context.Context) error {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	if s.ahead.Load() || s.something() {
		return nil
	}
	select {
	case <-s.wake:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Source) something() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed || s.ending || s.head < len(s.queue)
}

// signal wakes one that waits; it wakes the next.
func (s *Source) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// put takes in items from a producer, or a gap, or both, and notes how far the producer has got; last zero leaves that as
// it is. It never blocks: what comes is bounded by the window.
func (s *Source) put(in *consumerSide, items []byte, count int, gap Gap, last uint64) {
	s.putPooled(in, items, nil, count, gap, last)
}

// putPooled is put, of items in a buffer that goes back to the pool.
func (s *Source) putPooled(in *consumerSide, items []byte, pooled *[]byte, count int, gap Gap, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	traces := arrive(in, count)
	if count > 0 && in.closed.Load() {
		giveBack(pooled) // the next subscription begins without it
		return
	}
	if last > 0 {
		s.at[in.peer] = position{in.epoch, last}
	}
	if s.closed || count == 0 && gap.Cause == 0 {
		return
	}
	gap.Producer = in.peer
	// A gap behind a gap of the same producer joins it, so that gaps alone cannot fill the memory.
	if n := in.lastParcel - s.popped; in.lastParcel > 0 && n > 0 && gap.Cause != 0 {
		if p := &s.queue[s.head+n-1]; p.in == in && p.count == 0 && p.gap.Cause == gap.Cause && count == 0 {
			p.gap.Lost += gap.Lost
			p.gap.Exact = p.gap.Exact && gap.Exact
			return
		}
	}
	if s.head > 0 && len(s.queue) == cap(s.queue) {
		n := copy(s.queue, s.queue[s.head:])
		clear(s.queue[n:])
		s.queue, s.head = s.queue[:n], 0
	}
	weighs := fan.Limits{Items: max(count, 1), Bytes: len(items)}
	s.queue = append(s.queue, parcel{in: in, items: items, count: count, gap: gap, pooled: pooled, weighs: weighs, traces: traces})
	held := s.held[in.peer]
	s.held[in.peer] = fan.Limits{Items: held.Items + weighs.Items, Bytes: held.Bytes + weighs.Bytes}
	in.lastParcel = s.popped + len(s.queue) - s.head
	if s.waiting.Load() > 0 {
		s.signal()
	}
}

// lightenLocked books a parcel out that was taken, and wakes the loop once there is room for a subscription.
func (s *Source) lightenLocked(p *parcel) {
	before := s.held[p.in.peer]
	after := fan.Limits{Items: before.Items - p.weighs.Items, Bytes: before.Bytes - p.weighs.Bytes}
	if after == (fan.Limits{}) {
		delete(s.held, p.in.peer)
	} else {
		s.held[p.in.peer] = after
	}
	if heavy(before, p.in.window) && !heavy(after, p.in.window) {
		s.svc.rt.Wake()
	}
}

// heavy reports whether more than half of a subscription's window waits here.
func heavy(held fan.Limits, w wire.Window) bool {
	return held.Items > int(w.Items/2) || held.Bytes > int(w.Bytes/2)
}

// full reports whether so much of a producer waits here, from a subscription that ended, that another one must wait.
// Each may bring a whole window, so at most one and a half ever wait; and a consumer that takes nothing does not come
// back.
func (s *Source) full(p id.PeerID, window wire.Window) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return heavy(s.held[p], window)
}

// watch has the producer told soon of what is taken next, so that it can tell a slow consumer from one that takes
// nothing.
func (s *Source) watch(in *consumerSide) {
	part := uint32(uneasy)
	if s.full(in.peer, in.window) {
		part = impatient
	}
	in.patience.Store(part)
}

// position returns what was received last from a producer.
func (s *Source) position(p id.PeerID) (position, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.at[p]
	return at, ok
}

// maxPositions bounds the producers that a source remembers.
const maxPositions = 4096

// noteEpoch begins an epoch of a producer at a position.
func (s *Source) noteEpoch(p id.PeerID, at position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.at[p]; !known && len(s.at) >= maxPositions {
		for other := range s.at {
			delete(s.at, other)
			break
		}
	}
	s.at[p] = at
}

// Channels returns the live channels.
func (s *Source) Channels() []*Channel { return s.list() }

// IsOnline reports whether the online condition holds.
func (s *Source) IsOnline() bool { return s.online.Load() }

// Taken returns how many items, and bytes of them, the program has taken, and how many it was told that it missed. Calls
// must not overlap with Next.
func (s *Source) Taken() (items, bytes, lost uint64) { return s.items, s.bytes, s.lost }

// end says that nothing more comes; now says that what has come is lost, too.
func (s *Source) end(now bool) {
	s.releaseValidators()
	s.mu.Lock()
	s.ending = true
	if now {
		s.closed = true
		s.queue, s.head = nil, 0
	}
	s.signal()
	s.mu.Unlock()
	s.roster.close(ErrClosed)
}
