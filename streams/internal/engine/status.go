package engine

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Refusals returns the reason for each producer that the consumer is not subscribed to, sorted by peer id. It omits
// producers that are not among the nearest.
func (s *Source) Refusals() (out []Refusal) {
	s.svc.runInLoop(func() {
		for _, sub := range s.subs {
			if sub.state == subOpen || sub.standby {
				continue
			}
			out = append(out, sub.refusal(s.svc))
		}
	})
	sortRefusals(out)
	return out
}

// Note returns discovery's note about peers that use a different network secret.
func (s *Service) Note() string { return s.disc.Note() }

// LastClosed returns the most recently closed channel and the time when it was closed, or nil if there is none.
func (s *Sink) LastClosed() (*Channel, time.Time) {
	c := s.lastClosed.Load()
	if c == nil {
		return nil, time.Time{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c, c.closedAt
}

// BlockedBy returns the channel of the consumer that blocks the producer, and the time of that consumer's last
// progress. If there are several, it returns the consumer that has been stalled longest. It returns nil if the producer
// is not blocked.
func (s *Sink) BlockedBy() (slowest *Channel, since time.Time) {
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	for _, ps := range s.subs {
		if at := ps.stalledSince(); !at.IsZero() && (slowest == nil || at.Before(since)) {
			slowest, since = ps.channel, at
		}
	}
	return slowest, since
}

// stalledSeconds returns the time since the last progress of the consumer that blocks the producer, or zero if there is none.
func (s *Sink) stalledSeconds() int {
	if c, since := s.BlockedBy(); c != nil {
		return int(time.Since(since).Seconds())
	}
	return 0
}

// slowWarnInterval is the minimum interval between a producer's warnings about slow consumers.
const slowWarnInterval = time.Minute

// disconnectSlow closes the subscription of a consumer that is too slow.
func (s *Sink) disconnectSlow(ps *producerSide, detail string) {
	peer := ps.channel.Consumer
	s.metrics.disconnected.Add(1)
	s.recordLagged(peer)
	s.svc.post(func() { // post first, so that this runs before the consumer can resubscribe
		s.svc.recordRefusal(s.cfg.Stream, Refusal{Peer: peer, Code: link.CodeStreamTooSlow, Detail: detail})
	})
	ps.disconnect(link.CodeStreamTooSlow, detail)
	now, last := time.Now(), s.lastWarning.Load()
	if last != 0 && now.Sub(time.Unix(0, last)) < slowWarnInterval || !s.lastWarning.CompareAndSwap(last, now.UnixNano()) {
		return
	}
	s.svc.log.Warn("disconnected a slow consumer; items are not sent while the online condition is not met",
		"stream", s.cfg.Name, "peer", peer, "reason", detail, "consumers left", s.consumers())
}

// refusal returns why a subscription is not open.
func (sub *subscription) refusal(s *Service) Refusal {
	switch {
	case sub.denied != "":
		return Refusal{Peer: sub.peer, Code: link.CodeStreamNotAllowed, Detail: sub.denied}
	case sub.retry.last.Failures > 0: // keep reporting the last failure during a retry
		return sub.retry.last
	case sub.syncing:
		return Refusal{Peer: sub.peer, Detail: "requesting the producer's catalog or item type", Remote: true}
	case sub.state == subRequesting:
		return Refusal{Peer: sub.peer, Detail: "waiting for the producer's response", Remote: true, Since: sub.stateSince}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f, failed := s.links.Failure(sub.peer)
	if !failed {
		return Refusal{Peer: sub.peer, Detail: "connecting"}
	}
	code, detail := closeReason(f.Err)
	if code == link.CodeUnexpectedClose {
		detail = f.Err.Error()
	}
	return Refusal{Peer: sub.peer, Code: code, Detail: detail, State: f.State}
}

// Refusals returns the reason for each peer that was recently rejected and has not been accepted since, sorted by peer
// id. For a closed producer, it includes the peers that did not respond.
func (s *Sink) Refusals() (out []Refusal) {
	s.svc.runInLoop(func() {
		for key, r := range s.svc.refusals {
			if key.stream == s.cfg.Stream {
				out = append(out, *r)
			}
		}
	})
	s.fanMu.Lock()
	out = append(out, s.startup.silent...)
	s.fanMu.Unlock()
	sortRefusals(out)
	return out
}

func sortRefusals(r []Refusal) {
	slices.SortFunc(r, func(a, b Refusal) int { return a.Peer.Compare(b.Peer) })
}
