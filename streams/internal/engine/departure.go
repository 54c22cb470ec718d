package engine

import "github.com/mosaik-go/mosaik/discovery"

// A consumer cannot distinguish a crash from a partition, after which the producer reports the exact loss. It therefore
// reports a loss of unknown size only when the producer has left the catalog or withdrawn the stream.

// noteLostProducer marks the subscription of a consumer that was disconnected for lagging as unfinished if the
// producer's node is lost.
func (sub *subscription) noteLostProducer(catalog discovery.Catalog) {
	if !sub.slow {
		return
	}
	for p := range catalog.Lost() {
		sub.unfinished = sub.unfinished || p.ID() == sub.peer
	}
}

// neverReached reports whether a producer started and departed while the consumer was trying to reach it. It ignores
// the producers that a new consumer finds, whose entries may be stale, and those that closed without waiting for the
// consumer, which sent nothing.
func (sub *subscription) neverReached() bool {
	return !sub.responded && !sub.excluded && sub.trackedAt.Sub(sub.src.started) > startupPeriod &&
		sub.withdrawnAt.Sub(sub.trackedAt) >= discoveryDelay
}

// reportDeparture queues a gap if the consumer may have missed the last items of a departed producer.
func (s *Source) reportDeparture(sub *subscription) {
	at, known := s.position(sub.peer)
	if at.lossReported || !sub.unfinished && !sub.neverReached() {
		return
	}
	if known {
		at.lossReported = true
		s.setPosition(sub.peer, at)
	}
	s.put(&ConsumerSide{src: s, peer: sub.peer, window: sub.window}, itemBuffer{}, 0, Gap{Cause: Departed}, 0)
}
