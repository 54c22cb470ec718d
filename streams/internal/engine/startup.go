package engine

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
)

// The first consumer releases Send while others are still subscribing. A producer therefore retains its first items
// during a startup period. A consumer that was already running receives them, or a gap if they have been released.
// It also gets a gap for the items that an Undelivered reader has received, so that no item is handled twice.

const (
	// startupPeriod is how long the first items are retained, without the allowance for round trips.
	startupPeriod = 5 * time.Second
	// runOverhead and itemOverhead approximate the bytes that a run and an item use in addition to the encoded items.
	runOverhead, itemOverhead = 192, 16
)

// startup is the state of a producer's startup period.
type startup struct {
	ctx     context.Context // canceled when the producer stops
	cancel  context.CancelFunc
	newNode bool // the producer was opened while its node may still have been discovering peers

	// The following fields are guarded by the sink's fanMu.
	began     time.Time     // time of the first subscription or item; zero before
	contacted time.Time     // when a consumer was first rejected because the item type was unknown; zero if never
	silent    []Refusal     // peers that did not respond when the producer closed
	handshake bool          // a remote subscription began the period
	runs      []*fanout.Run // all items so far; nil once released
	bytes     int           // memory used by runs
	released  bool

	yielded []uint64        // numbers of the retained items that were passed to an Undelivered reader, in ascending order
	seeded  []*producerSide // subscriptions that received the latest run from runs
}

func newStartup(svc *Service) startup {
	ctx, cancel := context.WithCancel(svc.rt.Context())
	return startup{ctx: ctx, cancel: cancel, newNode: svc.disc.Me().Uptime() < startupPeriod}
}

// release discards the retained items and stops retaining.
func (st *startup) release() { st.runs, st.yielded, st.released = nil, nil, true }

// markYielded records that an item was passed to an Undelivered reader.
func (st *startup) markYielded(number uint64) {
	if st.runs != nil {
		st.yielded = append(st.yielded, number)
	}
}

// replayTo records that ps receives the retained items. It returns the number of the first item to replay, and the
// numbers of the later items to omit. The history, which starts at the number historyStart, is replayed in full.
func (st *startup) replayTo(ps *producerSide, historyStart uint64) (first uint64, omit []uint64) {
	st.seeded = append(st.seeded, ps)
	n, _ := slices.BinarySearch(st.yielded, historyStart)
	first, omit = 1, st.yielded[:n]
	// With a filter, only the queue can tell which of the omitted items the consumer misses.
	for !ps.filtered && len(omit) > 0 && omit[0] == first {
		first, omit = first+1, omit[1:]
	}
	return first, omit
}

// accepting reports whether the producer accepts subscriptions, which it still does while it lingers.
func (s *Sink) accepting() bool { return s.startup.ctx.Err() == nil }

// beginStartupLocked begins the startup period, unless it has already begun.
func (s *Sink) beginStartupLocked(handshake bool) {
	if s.startup.began.IsZero() {
		s.startup.began, s.startup.handshake = time.Now(), handshake
		s.svc.rt.Wake()
	}
}

// recordContact notes that a consumer has found the producer before the item type is known.
func (s *Sink) recordContact() {
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	if s.startup.contacted.IsZero() {
		s.startup.contacted = time.Now()
	}
}

// retainLocked retains a run during the startup period. If it reports that the limit is exceeded, the caller must call
// releaseFirstItems.
func (s *Sink) retainLocked(r *fanout.Run) (exceeded bool) {
	st := &s.startup
	st.seeded = nil
	if st.released {
		return false
	}
	s.beginStartupLocked(false)
	st.runs = append(st.runs, r)
	st.bytes += runOverhead + cap(r.Buf) + r.Len()*itemOverhead
	// Only under Block can a queue start with more items than its capacity without losing any.
	return st.bytes > s.cfg.Queue.Bytes || s.cfg.Policy != fanout.Block && r.Last() >= uint64(s.cfg.Queue.Items)
}

// releaseFirstItems discards the retained items. Under Block, it first waits for the consumers that have yet to
// subscribe, as it would for a slow consumer.
func (s *Sink) releaseFirstItems() {
	if s.cfg.Policy == fanout.Block {
		s.awaitConsumers(s.startup.ctx, 0, burstResponseTimeout)
	}
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	s.startup.release()
}

// expireStartup discards the retained items at the end of the startup period. It runs in the loop.
func (s *Sink) expireStartup(plan *pass) {
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	if s.startup.released || s.startup.began.IsZero() {
		return
	}
	end := s.startup.began.Add(startupPeriod)
	if !plan.now.Before(end) {
		end = end.Add(2 * s.svc.networkAllowance())
	}
	if plan.now.Before(end) {
		plan.wakeAt(end)
	} else {
		s.startup.release()
	}
}

// owesFirstItemsLocked reports whether r is the first subscription of a consumer that was running when the startup
// period began.
func (s *Sink) owesFirstItemsLocked(r *request) bool {
	if r.sub.Age == 0 || r.sub.Resume && r.sub.Epoch == s.epoch {
		return false
	}
	if r.local != nil {
		return true // see predecessors
	}
	rtt, _ := s.svc.host.RTT(r.peer)
	transit := rtt / 2
	if !s.startup.handshake {
		// No round trip precedes the first item, so an overestimate would replay it to a consumer that started later.
		transit /= 2
	}
	return r.since.Add(-transit).Add(-r.sub.Age).Before(s.startup.began)
}

// predecessors identifies the producers that a consumer's node knew when the consumer started. The consumer does not
// ask for their first items, so its age, which is only as precise as the round-trip time, does not matter.
type predecessors struct {
	remote     map[id.PeerID]discovery.Version
	localEpoch uint64
}

// predecessorsLocked returns the current producers of a stream. The caller must hold s.mu.
func (s *Service) predecessorsLocked(stream id.ID) predecessors {
	out := predecessors{remote: make(map[id.PeerID]discovery.Version)}
	for p := range s.disc.Catalog().WithStream(stream) {
		out.remote[p.ID()] = p.Version()
	}
	if sink := s.sinks[stream]; sink != nil {
		out.localEpoch = sink.epoch
	}
	return out
}

// wantsFirstItems reports whether the consumer may be entitled to the producer's first items.
func (sub *subscription) wantsFirstItems() bool {
	src := sub.src
	if sub.excluded {
		return false
	}
	if sub.peer == src.svc.self {
		sink := src.svc.sinkOf(src.cfg.Stream)
		return sink != nil && sink.epoch != src.predecessors.localEpoch
	}
	version, known := src.predecessors.remote[sub.peer]
	return !known || version != sub.version
}
