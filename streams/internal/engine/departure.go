package engine

import (
	"maps"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A consumer cannot distinguish a crash from a partition, after which the producer reports the exact loss. It therefore
// reports a loss of unknown size only when the producer has left the catalog or withdrawn the stream.

// maxLagged limits the nodes that receive a producer's final frame. Consumers on other nodes report an inexact gap.
const maxLagged = 1024

// recordLagged remembers the node of a consumer that is being disconnected for lagging.
func (s *Sink) recordLagged(peer id.PeerID) {
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	if len(s.lagged) < maxLagged {
		s.lagged[peer] = true
	}
}

// sendFinal sends the number of the last item to the consumers that may be disconnected for lagging. The sink must be
// stopped.
func (s *Sink) sendFinal() {
	if s.cfg.Policy == fanout.KeepLatest { // The numbers do not tell how many items a consumer has missed.
		return
	}
	f := wire.Final{Stream: s.cfg.Stream, Epoch: s.epoch, Last: s.Stats().Items}
	s.svc.handleFinal(s.svc.self, f)
	s.svc.mu.Lock()
	links := s.svc.served.All()
	s.svc.mu.Unlock()
	s.fanMu.Lock()
	lagged := maps.Clone(s.lagged)
	s.fanMu.Unlock()
	for _, l := range links {
		if lagged[l.Peer] {
			l.Control(f.Append)
		}
	}
}

// handleFinal records the number of a producer's last item in the consumers of its stream.
func (s *Service) handleFinal(producer id.PeerID, f wire.Final) {
	_, sources := s.snapshot()
	for _, src := range sources {
		src.mu.Lock()
		if at, known := src.positions[producer]; known && src.cfg.Stream == f.Stream && at.epoch == f.Epoch {
			at.final = f.Last
			src.positions[producer] = at
		}
		src.mu.Unlock()
	}
	s.rt.Wake()
}

// awaitsFinal reports whether the consumer was disconnected for lagging and does not know the producer's last item.
func (sub *subscription) awaitsFinal() bool {
	at, _ := sub.src.position(sub.peer)
	return sub.slow && at.final == 0
}

// neverReached reports whether a producer started and departed while the consumer was trying to reach it. It ignores
// the producers that a new consumer finds, whose entries may be stale, and those that closed without waiting for the
// consumer, which sent nothing.
func (sub *subscription) neverReached() bool {
	return !sub.responded && !sub.excluded && sub.startedLater && sub.withdrawnAt.Sub(sub.announcedAt) >= discoveryDelay
}

// newSubscription returns the subscription to a producer that the consumer has just learned of. A consumer that was
// paused learns of it late, so the times in the producer's entry count too. Clock skew can cause a spurious gap.
func newSubscription(src *Source, p discovery.PeerInfo, now time.Time) *subscription {
	sub := &subscription{src: src, peer: p.ID(), version: p.Version(), announcedAt: now}
	sub.startedLater = now.Sub(src.started) > startupPeriod || p.StartedAt().After(src.started)
	if updated := p.UpdatedAt(); sub.peer != src.svc.self && updated.After(src.started) && updated.Before(now) {
		sub.announcedAt = updated
	}
	return sub
}

// reportDeparture queues a gap if the consumer may have missed the last items of a departed producer.
func (s *Source) reportDeparture(sub *subscription) {
	at, known := s.position(sub.peer)
	if at.lossReported || !sub.slow && !sub.unfinished && !sub.neverReached() {
		return
	}
	gap := Gap{Cause: Departed}
	if sub.slow && at.final > at.last {
		gap = Gap{Lost: at.final - at.last, Exact: len(s.cfg.Keys) == 0, Cause: Lagged}
	}
	if known {
		at.lossReported = true
		s.setPosition(sub.peer, at)
	}
	s.put(&ConsumerSide{src: s, peer: sub.peer, window: sub.window}, itemBuffer{}, 0, gap, 0)
}
