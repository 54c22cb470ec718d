package engine

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/link"
)

// inLoop runs fn where the loop's fields may be read, and waits for it.
func (s *Service) inLoop(fn func()) {
	done := make(chan struct{})
	s.post(func() {
		fn()
		close(done)
	})
	select {
	case <-done:
	case <-s.rt.LoopDone():
		select {
		case <-done:
		default: // the service has ended; fn does not run
		}
	}
}

// Refusals returns the peers that announce the stream and have no subscription, and why, by peer id. Those that are
// farther than enough others are left out.
func (s *Source) Refusals() (out []Refusal) {
	s.svc.inLoop(func() {
		for _, t := range s.subs {
			if t.state == subUp || t.spare {
				continue
			}
			out = append(out, t.explain(s.svc))
		}
	})
	sortRefusals(out)
	return out
}

// Note says whether peers of this network have another secret, see discovery.
func (s *Service) Note() string { return s.disc.Note() }

// LastEnded returns the channel that ended last, and when; nil before that.
func (s *Sink) LastEnded() (*Channel, time.Time) {
	c := s.lastEnded.Load()
	if c == nil {
		return nil, time.Time{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c, c.until
}

// WaitsFor returns the channel of the consumer that the producer waits for, and since when that has taken nothing; nil
// when it waits for none. Of several it is the one that has taken nothing for longest.
func (s *Sink) WaitsFor() (slowest *Channel, since time.Time) {
	s.fan.Lock()
	defer s.fan.Unlock()
	for _, o := range s.subs {
		if at := o.stuck(); !at.IsZero() && (slowest == nil || at.Before(since)) {
			slowest, since = o.channel, at
		}
	}
	return slowest, since
}

// cutWarnEvery is the least time between two warnings that a stream cuts consumers off that are too slow.
const cutWarnEvery = time.Minute

// cutSlow ends the subscription of a consumer that is too slow.
func (s *Sink) cutSlow(o *producerSide, detail string) {
	peer := o.channel.Consumer
	s.metrics.cut.Add(1)
	s.svc.post(func() { // before the consumer can be back
		s.svc.note(s.cfg.Stream, Refusal{Peer: peer, Code: link.CodeStreamTooSlow, Detail: detail})
	})
	o.cut(link.CodeStreamTooSlow, detail)
	now, last := time.Now(), s.warned.Load()
	if last != 0 && now.Sub(time.Unix(0, last)) < cutWarnEvery || !s.warned.CompareAndSwap(last, now.UnixNano()) {
		return
	}
	s.svc.log.Warn("a consumer was too slow and is cut off; items are not sent while the online condition is not met",
		"stream", s.cfg.Name, "peer", peer, "reason", detail, "consumers left", s.consumers())
}

// explain says why a subscription is not up.
func (t *subscription) explain(s *Service) Refusal {
	switch {
	case t.denied != "":
		return Refusal{Peer: t.peer, Code: link.CodeStreamNotAllowed, Detail: t.denied}
	case t.attempts.last.Failures > 0: // while it is asked again, it is known why not last time
		return t.attempts.last
	case t.syncing:
		return Refusal{Peer: t.peer, Detail: "asking the producer for what it knows or what its items are", Remote: true}
	case t.state == subAsking:
		return Refusal{Peer: t.peer, Detail: "waiting for the producer's answer", Remote: true, State: backoff.State{Since: t.asked}}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f, failed := s.links.Failure(t.peer)
	if !failed {
		return Refusal{Peer: t.peer, Detail: "connecting"}
	}
	code, detail := ending(f.Err)
	if code == link.CodeUnexpectedClose {
		detail = f.Err.Error()
	}
	return Refusal{Peer: t.peer, Code: code, Detail: detail, State: f.State}
}

// Refusals returns the peers that were refused lately and not accepted since, and why, by peer id.
func (s *Sink) Refusals() (out []Refusal) {
	s.svc.inLoop(func() {
		for key, r := range s.svc.turned {
			if key.stream == s.cfg.Stream {
				out = append(out, *r)
			}
		}
	})
	sortRefusals(out)
	return out
}

func sortRefusals(r []Refusal) {
	slices.SortFunc(r, func(a, b Refusal) int { return a.Peer.Compare(b.Peer) })
}
