package engine

import (
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/admission"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/streams/internal/fan"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Limits and timeouts on the producer's side.
const (
	maxChannels  = 8192             // subscriptions on one link
	maxParked    = 1024             // rejected requests that a producer remembers for retry notifications
	maxTurned    = 1024             // refusals that the node remembers for its status
	checkPending = 30 * time.Second // for the ticket checks of a request
	holdPlace    = time.Second      // before a free slot is offered to rejected consumers
	confirmAfter = 10 * time.Second // for the consumer to confirm an acceptance
)

// request is a consumer's request to subscribe, as seen by the producer's node.
type request struct {
	server    *server       // link of a remote consumer; nil for a local consumer
	local     *consumerSide // the consumer's end; nil for a remote consumer
	sub       wire.Subscribe
	peer      id.PeerID
	since     time.Time
	cancelled bool // guarded by the server's mutex
}

// handleRequest processes a new request. Like all request handling, it runs in the loop.
func (s *Service) receive(r *request) {
	if r.server != nil {
		s.measure(r.peer)
	}
	if !s.decide(r, s.disc.Catalog(), time.Now()) {
		s.waiting = append(s.waiting, r)
	}
}

// processPendingRequests retries the requests that are waiting for ticket checks.
func (s *Service) reconsider(catalog discovery.Catalog) {
	waiting := s.waiting
	s.waiting = nil
	now := time.Now()
	for _, r := range waiting {
		if !s.decide(r, catalog, now) {
			s.waiting = append(s.waiting, r)
		}
	}
}

// decide accepts or rejects a request. It returns false if the request must wait for a ticket check.
func (s *Service) decide(r *request, catalog discovery.Catalog, now time.Time) bool {
	if r.server != nil && !r.server.wanted(r) {
		return true
	}
	info, known := catalog.Get(r.peer)
	if !known {
		s.metrics.rejected.Inc()
		s.refuse(r, nil, link.CodeUnknownPeer, "the consumer's node is not in the producer's catalog")
		return true
	}
	s.mu.Lock()
	k := s.sinks[r.sub.Stream]
	if k != nil && k.refs == 0 {
		k = nil
	}
	s.mu.Unlock()
	if k == nil {
		s.metrics.rejected.Inc()
		s.refuse(r, nil, link.CodeStreamNotFound, "the node does not produce the stream")
		return true
	}
	if code, detail := k.compatible(&r.sub); code != 0 {
		k.metrics.rejected.Add(1)
		s.refuse(r, k, code, detail)
		if code == codeUnfit {
			s.misfit(k, r)
		}
		return true
	}
	if most := k.cfg.MaxConsumers; most > 0 && k.consumers() >= most {
		k.metrics.rejected.Add(1)
		s.refuse(r, k, link.CodeStreamNoCapacity, fmt.Sprintf("the limit of %d consumers is reached", most))
		s.park(k, r, link.CodeStreamNoCapacity)
		return true
	}
	switch verdict := k.admission.Check(info, now); verdict.Decision {
	case admission.Pending:
		if now.Sub(r.since) < checkPending {
			return false
		}
		verdict.Reason = "the ticket check timed out"
		fallthrough
	case admission.Denied:
		k.metrics.rejected.Add(1)
		s.refuse(r, k, link.CodeStreamNotAllowed, verdict.Reason)
		s.park(k, r, link.CodeStreamNotAllowed)
		return true
	}
	s.accept(r, k, info)
	return true
}

// checkCompatible checks that the producer can serve the requested codec, schema and keys. It returns a zero code if
// so.
func (s *Sink) compatible(sub *wire.Subscribe) (link.Code, string) {
	own := &s.schema
	tolerant := own.Fingerprint.IsZero() || sub.Fingerprint.IsZero()
	switch {
	case own.Codec == "":
		return codeUnfit, "the producer does not know its item type yet"
	case sub.Codec != own.Codec:
		return codeUnfit, fmt.Sprintf("the producer encodes with %s, the consumer with %s", own.Codec, names.Clean(sub.Codec))
	case sub.Fingerprint != own.Fingerprint && !tolerant:
		return codeUnfit, fmt.Sprintf("the producer has schema %s, but the consumer has %s",
			own.Fingerprint.Short(), sub.Fingerprint.Short())
	case len(sub.Keys) > 0 && !s.cfg.Keyed:
		return link.CodeStreamNoKeys, "the producer's items have no keys"
	}
	return 0, ""
}

// accept creates the producer's side of a subscription and notifies the consumer.
func (s *Service) accept(r *request, k *Sink, info discovery.PeerInfo) {
	window := narrow(r.sub.Window, k.cfg.Queue)
	limits := fan.Limits{Items: int(window.Items), Bytes: int(window.Bytes)}
	ch := newChannel(k.cfg.Stream, s.self, r.peer, r.sub.Channel, r.sub.Keys, info)
	var p port = r.local
	if r.server != nil {
		p = r.server
	}
	o := newProducerSide(k, ch, r.sub.Channel, limits, p)
	if r.server != nil && !r.server.answer(r, o) {
		return
	}
	a, ok := k.attach(o, r.sub.Resume, r.sub.Epoch, r.sub.Position)
	if !ok {
		s.unlist(o)
		s.refuse(r, k, link.CodeStreamNotFound, "the producer is being closed")
		return
	}
	a.Channel, a.Window = r.sub.Channel, window
	s.metrics.accepted.Inc()
	k.metrics.accepted.Add(1)
	k.metrics.consumers.Add(1)
	delete(s.turned, turnedKey{k.cfg.Stream, r.peer})
	s.log.Debug("accepted a consumer", "stream", k.cfg.Name, "peer", r.peer)
	if in := r.local; in != nil {
		in.producer = o
		s.accepted(in, a)
	}
	o.begin(a)
	if r.local != nil {
		o.confirm()
	}
	if o.closed.Load() { // the link was closed in the meantime
		k.detach(o, o.stats())
	}
}

// reject rejects a request and records the reason.
func (s *Service) refuse(r *request, k *Sink, code link.Code, detail string) {
	s.log.Debug("rejected a consumer", "stream", r.sub.Stream, "peer", r.peer, "reason", code.Explain(detail))
	s.note(r.sub.Stream, Refusal{Peer: r.peer, Code: code, Detail: detail})
	if r.server == nil {
		s.refused(r.local, code, detail)
		return
	}
	r.server.refuse(r, code, detail)
}

// refusalKey identifies a peer that was rejected by the producer of a stream.
type turnedKey struct {
	stream id.ID
	peer   id.PeerID
}

// recordRefusal remembers a refusal for the status.
func (s *Service) note(stream id.ID, r Refusal) {
	key := turnedKey{stream, r.Peer}
	now := time.Now()
	if old := s.turned[key]; old != nil && old.Code == r.Code {
		old.Failures++
		old.Detail, old.Remote = r.Detail, r.Remote
		return
	}
	if len(s.turned) >= maxTurned {
		for other := range s.turned {
			delete(s.turned, other)
			break
		}
	}
	r.Since, r.Failures = now, 1
	s.turned[key] = &r
}

// park remembers a rejected request, so that the consumer can be notified when a retry may succeed.
func (s *Service) park(k *Sink, r *request, code link.Code) {
	stream, v, in := r.sub.Stream, r.server, r.local
	notify := func() bool {
		if v == nil {
			s.encourage(in.src, s.self)
			return true
		}
		return v.Control(func(dst []byte) []byte { return wire.AppendRetry(dst, stream) })
	}
	k.parked = slices.DeleteFunc(k.parked, func(p parked) bool { return p.peer == r.peer && p.code == code })
	if len(k.parked) >= maxParked {
		k.parked = slices.Delete(k.parked, 0, 1)
	}
	k.parked = append(k.parked, parked{code: code, peer: r.peer, notify: notify})
}

// removeSubscription cleans up after a closed subscription.
func (s *Service) freed(o *producerSide) {
	s.unlist(o)
	o.sink.metrics.consumers.Add(-1)
	code, detail := o.channel.Reason()
	s.log.Debug("consumer disconnected", "stream", o.sink.cfg.Name, "peer", o.channel.Consumer,
		"reason", code.Explain(detail))
	s.rt.Wake()
}

// disconnectIfStalled closes a subscription whose consumer has blocked the producer for the stall timeout without
// consuming anything. It reports whether it closed the subscription.
func (s *Sink) cutStuck(o *producerSide, plan *schedule) bool {
	if s.cfg.Policy != fan.Block || s.cfg.Stall < 0 {
		return false
	}
	since := o.stuck()
	if since.IsZero() {
		return false
	}
	due := since.Add(s.cfg.Stall)
	switch {
	case plan.now.Before(due):
		plan.at(due)
		return false
	case plan.late: // this process was stalled, so it may not have read the consumer's credit yet
		o.excuse(plan.now)
		return false
	}
	s.cutSlow(o, fmt.Sprintf("it consumed nothing for %v while the producer was blocked", s.cfg.Stall))
	return true
}

// reconcileSink closes the subscriptions of consumers that are stalled or not allowed, and notifies the parked
// consumers whose retry may succeed.
func (s *Service) review(k *Sink, catalog discovery.Catalog, plan *schedule) {
	k.fan.Lock()
	subs, closing := k.subs, k.shut
	k.fan.Unlock()
	for _, o := range subs {
		plan.soon()
		if !closing && k.cutStuck(o, plan) {
			continue
		}
		if o.overdue(plan.now) {
			o.cut(link.CodeTimeout, "the consumer did not confirm the acceptance")
			continue
		}
		info, known := catalog.Get(o.channel.Consumer)
		if !known {
			continue // the link will report if the peer is gone
		}
		if verdict := k.admission.Check(info, plan.now); verdict.Decision != admission.Allowed {
			s.note(k.cfg.Stream, Refusal{Peer: info.ID(), Code: link.CodeStreamNotAllowed, Detail: verdict.Reason})
			o.cut(link.CodeStreamNotAllowed, verdict.Reason)
			r := &request{peer: info.ID(), sub: wire.Subscribe{Stream: k.cfg.Stream}}
			switch p := o.port.(type) {
			case *server:
				r.server = p
			case *consumerSide:
				r.local = p
			}
			s.park(k, r, link.CodeStreamNotAllowed)
		}
	}
	free := 0
	if most := k.cfg.MaxConsumers; most > 0 && k.consumers() < most {
		// Hold the slot briefly, because the consumer that left may be about to reconnect.
		if k.freeSince.IsZero() {
			k.freeSince = plan.now
		}
		if due := k.freeSince.Add(holdPlace); plan.now.Before(due) {
			plan.at(due)
		} else {
			free = most - k.consumers()
		}
	} else {
		k.freeSince = time.Time{}
	}
	queue := k.parked
	k.parked = nil
	for _, p := range queue {
		retry := false
		switch p.code {
		case link.CodeStreamNoCapacity:
			if free > 0 {
				if p.notify() {
					free--
				}
				continue
			}
		case codeUnfit:
			retry = k.schema.Codec != ""
		default:
			info, known := catalog.Get(p.peer)
			retry = known && k.admission.Check(info, plan.now).Decision == admission.Allowed
		}
		if retry {
			p.notify()
		} else {
			k.parked = append(k.parked, p)
		}
	}
	plan.at(k.admission.Tick(plan.now))
}
