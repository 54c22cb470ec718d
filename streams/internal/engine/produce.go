package engine

import (
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Limits and timeouts on the producer's side.
const (
	maxChannels        = 8192             // subscriptions on one link
	maxParked          = 1024             // rejected requests that a producer remembers for retry notifications
	maxRefusals        = 1024             // refusals that the node remembers for its status
	ticketCheckTimeout = 30 * time.Second // for the ticket checks of a request
	slotHoldDelay      = time.Second      // before a free slot is offered to rejected consumers
	confirmTimeout     = 10 * time.Second // for the consumer to confirm an acceptance
)

// request is a consumer's request to subscribe, as seen by the producer's node.
type request struct {
	server   *server       // link of a remote consumer; nil for a local consumer
	local    *ConsumerSide // the consumer's end; nil for a remote consumer
	sub      wire.Subscribe
	peer     id.PeerID
	since    time.Time
	canceled bool // guarded by the server's mutex
}

// handleRequest processes a new request. Like all request handling, it runs in the loop.
func (s *Service) handleRequest(r *request) {
	if r.server != nil {
		s.reportRTT(r.peer)
	}
	if !s.decide(r, s.disc.Catalog(), time.Now()) {
		s.pendingRequests = append(s.pendingRequests, r)
	}
}

// processPendingRequests retries the requests that are waiting for ticket checks.
func (s *Service) processPendingRequests(catalog discovery.Catalog) {
	waiting := s.pendingRequests
	s.pendingRequests = nil
	now := time.Now()
	for _, r := range waiting {
		if !s.decide(r, catalog, now) {
			s.pendingRequests = append(s.pendingRequests, r)
		}
	}
}

// decide accepts or rejects a request. It returns false if the request must wait for a ticket check.
func (s *Service) decide(r *request, catalog discovery.Catalog, now time.Time) bool {
	if r.server != nil && !r.server.needsResponse(r) {
		return true
	}
	info, known := catalog.Get(r.peer)
	if !known {
		s.metrics.rejected.Inc()
		s.reject(r, link.CodeUnknownPeer, "the consumer's node is not in the producer's catalog")
		return true
	}
	sink := s.acceptingSink(r.sub.Stream)
	if sink == nil {
		s.metrics.rejected.Inc()
		s.reject(r, link.CodeStreamNotFound, "the node does not produce the stream")
		return true
	}
	if code, detail := sink.checkCompatible(&r.sub); code != 0 {
		sink.metrics.rejected.Add(1)
		s.reject(r, code, detail)
		if code == codeSchemaMismatch {
			s.handleSchemaMismatch(sink, r)
		}
		return true
	}
	if limit := sink.cfg.MaxConsumers; limit > 0 && sink.consumers() >= limit {
		sink.metrics.rejected.Add(1)
		s.reject(r, link.CodeStreamNoCapacity, fmt.Sprintf("the limit of %d consumers is reached", limit))
		s.park(sink, r, link.CodeStreamNoCapacity)
		return true
	}
	switch verdict := sink.admission.Check(info, now); verdict.Decision {
	case admission.Pending:
		if now.Sub(r.since) < ticketCheckTimeout {
			return false
		}
		verdict.Reason = "the ticket check timed out"
		fallthrough
	case admission.Denied:
		sink.metrics.rejected.Add(1)
		s.reject(r, link.CodeStreamNotAllowed, verdict.Reason)
		s.park(sink, r, link.CodeStreamNotAllowed)
		return true
	}
	s.accept(r, sink, info)
	return true
}

// checkCompatible checks that the producer can serve the requested codec, schema and keys. It returns a zero code if
// so.
func (s *Sink) checkCompatible(sub *wire.Subscribe) (link.Code, string) {
	own := &s.schema
	tolerant := own.Fingerprint.IsZero() || sub.Fingerprint.IsZero()
	switch {
	case own.Codec == "":
		return codeSchemaMismatch, "the producer does not know its item type yet"
	case sub.Codec != own.Codec:
		return codeSchemaMismatch, fmt.Sprintf("the producer encodes with %s, the consumer with %s", own.Codec, names.Clean(sub.Codec))
	case sub.Fingerprint != own.Fingerprint && !tolerant:
		return codeSchemaMismatch, fmt.Sprintf("the producer has schema %s, but the consumer has %s",
			own.Fingerprint.Short(), sub.Fingerprint.Short())
	case len(sub.Keys) > 0 && !s.cfg.Keyed:
		return link.CodeStreamNoKeys, "the producer's items have no keys"
	}
	return 0, ""
}

// accept creates the producer's side of a subscription and notifies the consumer.
func (s *Service) accept(r *request, sink *Sink, info discovery.PeerInfo) {
	window := clampWindow(r.sub.Window, sink.cfg.Queue)
	limits := fanout.Limits{Items: int(window.Items), Bytes: int(window.Bytes)}
	ch := newChannel(sink.cfg.Stream, s.self, r.peer, r.sub.Channel, r.sub.Keys, info)
	var p port = r.local
	if r.server != nil {
		p = r.server
	}
	ps := newProducerSide(sink, ch, r.sub.Channel, limits, p)
	if sink.cfg.Policy == fanout.KeepLatest {
		ps.useLatest()
	}
	if r.server != nil && !r.server.register(r, ps) {
		return
	}
	a, refusal := sink.attach(ps, r)
	if refusal != nil {
		s.removeFromLink(ps)
		s.reject(r, refusal.Code, refusal.Detail)
		return
	}
	a.Channel, a.Window = r.sub.Channel, window
	s.metrics.accepted.Inc()
	sink.metrics.accepted.Add(1)
	sink.metrics.consumers.Add(1)
	delete(s.refusals, refusalKey{sink.cfg.Stream, r.peer})
	s.log.Debug("accepted a consumer", "stream", sink.cfg.Name, "peer", r.peer)
	if cs := r.local; cs != nil {
		cs.producer, cs.latest = ps, ps.latest != nil
		s.handleAccept(cs, a)
	}
	ps.start(a)
	if r.local != nil {
		ps.confirm()
	}
	if ps.closed.Load() { // the link was closed in the meantime
		sink.detach(ps, ps.stats())
	}
}

// reject rejects a request and records the reason.
func (s *Service) reject(r *request, code link.Code, detail string) {
	s.log.Debug("rejected a consumer", "stream", r.sub.Stream, "peer", r.peer, "reason", code.Explain(detail))
	s.recordRefusal(r.sub.Stream, Refusal{Peer: r.peer, Code: code, Detail: detail})
	if r.server == nil {
		s.handleReject(r.local, code, detail)
		return
	}
	r.server.reject(r, code, detail)
}

// refusalKey identifies a peer that was rejected by the producer of a stream.
type refusalKey struct {
	stream id.ID
	peer   id.PeerID
}

// recordRefusal remembers a refusal for the status.
func (s *Service) recordRefusal(stream id.ID, r Refusal) {
	key := refusalKey{stream, r.Peer}
	now := time.Now()
	if old := s.refusals[key]; old != nil && old.Code == r.Code {
		old.Failures++
		old.Detail, old.Remote = r.Detail, r.Remote
		return
	}
	if len(s.refusals) >= maxRefusals {
		for other := range s.refusals {
			delete(s.refusals, other)
			break
		}
	}
	r.Since, r.Failures = now, 1
	s.refusals[key] = &r
}

// park remembers a rejected request, so that the consumer can be notified when a retry may succeed.
func (s *Service) park(sink *Sink, r *request, code link.Code) {
	stream, srv, cs := r.sub.Stream, r.server, r.local
	notify := func() bool {
		if srv == nil {
			s.retryProducer(cs.src, s.self)
			return true
		}
		return srv.Control(func(dst []byte) []byte { return wire.AppendRetry(dst, stream) })
	}
	sink.parked = slices.DeleteFunc(sink.parked, func(p parked) bool { return p.peer == r.peer && p.code == code })
	if len(sink.parked) >= maxParked {
		sink.parked = slices.Delete(sink.parked, 0, 1)
	}
	sink.parked = append(sink.parked, parked{code: code, peer: r.peer, notify: notify})
}

// removeSubscription cleans up after a closed subscription.
func (s *Service) removeSubscription(ps *producerSide) {
	s.removeFromLink(ps)
	ps.sink.metrics.consumers.Add(-1)
	code, detail := ps.channel.Reason()
	s.log.Debug("consumer disconnected", "stream", ps.sink.cfg.Name, "peer", ps.channel.Consumer,
		"reason", code.Explain(detail))
	s.rt.Wake()
}

// disconnectIfStalled closes a subscription whose consumer has blocked the producer for the stall timeout without
// receiving or consuming anything. It reports whether it closed the subscription.
func (s *Sink) disconnectIfStalled(ps *producerSide, plan *pass) bool {
	if s.cfg.Policy != fanout.Block || ps.stall <= 0 {
		return false
	}
	since := ps.stalledSince()
	if since.IsZero() {
		return false
	}
	due := since.Add(ps.stall + s.svc.allowance(ps.channel.Consumer))
	switch {
	case plan.now.Before(due):
		plan.wakeAt(due)
		return false
	case plan.late: // this process was stalled, so it may not have read the consumer's credit yet
		ps.resetStall(plan.now)
		return false
	}
	s.disconnectSlow(ps, fmt.Sprintf("it consumed nothing for %v while the producer was blocked", ps.stall))
	return true
}

// reconcileSink closes the subscriptions of consumers that are stalled or not allowed, and notifies the parked
// consumers whose retry may succeed.
func (s *Service) reconcileSink(sink *Sink, catalog discovery.Catalog, plan *pass) {
	sink.expireStartup(plan)
	sink.fanMu.Lock()
	subs, closing := sink.subs, sink.subsClosed
	sink.fanMu.Unlock()
	for _, ps := range subs {
		plan.wakeSoon()
		if !closing && sink.disconnectIfStalled(ps, plan) {
			continue
		}
		if ps.confirmTimedOut(plan.now) {
			ps.disconnect(link.CodeTimeout, "the consumer did not confirm the acceptance")
			continue
		}
		info, known := catalog.Get(ps.channel.Consumer)
		if !known {
			continue // the link will report if the peer is gone
		}
		if verdict := sink.admission.Check(info, plan.now); verdict.Decision != admission.Allowed {
			s.recordRefusal(sink.cfg.Stream, Refusal{Peer: info.ID(), Code: link.CodeStreamNotAllowed, Detail: verdict.Reason})
			ps.disconnect(link.CodeStreamNotAllowed, verdict.Reason)
			r := &request{peer: info.ID(), sub: wire.Subscribe{Stream: sink.cfg.Stream}}
			switch p := ps.port.(type) {
			case *server:
				r.server = p
			case *ConsumerSide:
				r.local = p
			}
			s.park(sink, r, link.CodeStreamNotAllowed)
		}
	}
	free := 0
	if limit := sink.cfg.MaxConsumers; limit > 0 && sink.consumers() < limit {
		// Hold the slot briefly, because the consumer that left may be about to reconnect.
		if sink.freeSince.IsZero() {
			sink.freeSince = plan.now
		}
		due := sink.freeSince.Add(slotHoldDelay)
		if left := sink.lastClosed.Load(); left != nil {
			due = due.Add(s.allowance(left.Consumer))
		}
		if plan.now.Before(due) {
			plan.wakeAt(due)
		} else {
			free = limit - sink.consumers()
		}
	} else {
		sink.freeSince = time.Time{}
	}
	queue := sink.parked
	sink.parked = nil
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
		case codeSchemaMismatch:
			retry = sink.schema.Codec != ""
		default:
			info, known := catalog.Get(p.peer)
			retry = known && sink.admission.Check(info, plan.now).Decision == admission.Allowed
		}
		if retry {
			p.notify()
		} else {
			sink.parked = append(sink.parked, p)
		}
	}
	plan.wakeAt(sink.admission.Tick(plan.now))
}
