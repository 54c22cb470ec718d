package engine

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/admission"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Timeouts and limits on the consumer's side.
const (
	answerTimeout = 45 * time.Second       // for the response to a subscribe frame; allows for ticket checks
	partingTime   = 3 * time.Second        // for the last items of a producer that has withdrawn the stream
	steadyAfter   = 5 * time.Second        // a subscription that stays open this long resets the backoff
	syncTimeout   = 10 * time.Second       // for a catalog sync with a producer's node
	promptPause   = 250 * time.Millisecond // between attempts that the producer triggers
	maxRetries    = maxChannels            // pending retry requests of one peer
)

// subscriptionState is the state of a subscription.
type subscriptionState uint8

const (
	subIdle   subscriptionState = iota // waiting for the backoff or for the link
	subAsking                          // waiting for the producer's response
	subUp                              // receiving items
)

// subscription is the state of one consumer with respect to one producer. It exists from the first attempt until the
// producer withdraws the stream, and survives reconnects. It is owned by the loop.
type subscription struct {
	src      *Source
	peer     id.PeerID
	state    subscriptionState
	in       *consumerSide     // current attempt or open channel; nil in state subIdle
	window   wire.Window       // window of the last accepted attempt; zero before the first
	asked    time.Time         // when the subscription entered subRequesting or subOpen
	version  discovery.Version // version of the producer's entry in the last pass
	unlisted time.Time         // when the producer stopped announcing the stream; zero if it does
	attempts attempts
	syncing  bool        // a catalog sync or a schema request is in flight
	schema   wire.Schema // the producer's schema; zero means the consumer's schema
	decoder  any         // decoder for schema; nil means the consumer's codec
	slow     bool        // the last channel was closed because the consumer was too slow
	prompted time.Time   // time of the latest attempt that the producer triggered; may be in the future
	denied   string      // why the consumer does not allow the producer; empty if it does
	round    uint64      // last pass in which the producer announced the stream
	spare    bool        // not needed, because there are enough nearer producers
}

// reconcileSource opens and closes the subscriptions of a source to match the catalog.
func (s *Service) reconcileSource(src *Source, catalog discovery.Catalog, plan *schedule) {
	for p := range catalog.WithStream(src.cfg.Stream) {
		s.consider(src, p, plan)
	}
	if _, _, ok := s.Borrow(src.cfg.Stream); ok && !src.cfg.RemoteOnly {
		s.consider(src, catalog.Local(), plan)
	}
	if src.cfg.Nearest > 0 {
		s.choose(src, catalog, plan)
	}
	for _, t := range src.subs {
		if t.denied == "" && (!t.spare || t.state != subIdle) {
			s.mu.Lock()
			s.links.Keep(t.peer, plan.now)
			s.mu.Unlock()
		}
		if t.round == plan.round {
			t.unlisted = time.Time{}
			s.advance(t, plan)
			continue
		}
		if t.unlisted.IsZero() {
			t.unlisted = plan.now
		}
		// A producer that closes gracefully first sends its queued items, and these frames may arrive after its updated
		// peer entry.
		end := t.unlisted.Add(partingTime)
		// a local producer is still draining its queues
		if t.in != nil && t.in.producer != nil && s.sinkOf(src.cfg.Stream) != nil {
			end = plan.now.Add(partingTime)
		}
		if t.state != subIdle && plan.now.Before(end) {
			plan.at(end)
			continue
		}
		s.sever(t, link.CodeSuccess, "the producer has withdrawn the stream")
		delete(src.subs, t.peer)
	}
	plan.at(src.admission.Tick(plan.now))
}

// trackProducer creates the subscription for a producer if necessary, and checks whether the producer is allowed.
func (s *Service) consider(src *Source, p discovery.PeerInfo, plan *schedule) {
	t := src.subs[p.ID()]
	if t == nil {
		t = &subscription{src: src, peer: p.ID(), version: p.Version()}
		src.subs[p.ID()] = t
	}
	t.round = plan.round
	if t.version != p.Version() {
		t.version = p.Version()
		t.attempts.hurry()
		s.mu.Lock()
		s.links.Retry(p.ID())
		s.mu.Unlock()
	}
	verdict := src.admission.Check(p, plan.now)
	t.denied = verdict.Reason
	if verdict.Decision != admission.Allowed && t.state != subIdle {
		s.sever(t, link.CodeStreamNotAllowed, verdict.Reason)
	}
}

// advance performs the next due step of a subscription whose producer announces the stream.
func (s *Service) advance(t *subscription, plan *schedule) {
	plan.soon()
	switch {
	case t.state == subUp:
		t.src.watch(t.in)
	case t.state == subAsking && plan.now.Sub(t.asked) > answerTimeout:
		s.sever(t, link.CodeTimeout, "the producer did not respond")
		s.failed(t, link.CodeTimeout, "the producer did not respond", false)
	case t.state != subIdle || t.denied != "" || t.spare || t.syncing:
	case !t.attempts.due(plan.now):
		if !t.attempts.resting {
			plan.at(t.attempts.last.NextAttempt)
		}
	case t.window.Items > 0 && t.src.full(t.peer, t.window): // the source wakes the loop when it has room
	case t.peer == s.self:
		s.askHere(t)
	default:
		s.mu.Lock()
		plan.at(s.links.Need(t.peer, plan.now))
		c, linked := s.links.Get(t.peer)
		s.mu.Unlock()
		if linked {
			s.ask(t, c)
		}
	}
}

// request returns the subscribe frame for the next attempt, without a channel number.
func (t *subscription) request() wire.Subscribe {
	c := &t.src.cfg
	schema := c.Schema
	if t.schema != (wire.Schema{}) {
		schema = t.schema
	}
	sub := wire.Subscribe{
		Stream:      c.Stream,
		Fingerprint: schema.Fingerprint,
		Codec:       schema.Codec,
		Window:      wire.Window{Items: uint32(c.Window.Items), Bytes: uint32(c.Window.Bytes)},
		Keys:        c.Keys,
	}
	if at, ok := t.src.position(t.peer); ok {
		sub.Resume, sub.Epoch, sub.Position = true, at.epoch, at.last
	}
	return sub
}

func (s *Service) asking(t *subscription, in *consumerSide) {
	t.state, t.in, t.asked = subAsking, in, time.Now()
}

// subscribeRemote sends a subscribe frame to a peer.
func (s *Service) ask(t *subscription, c *client) {
	sub := t.request()
	c.number++
	sub.Channel = c.number
	in := &consumerSide{src: t.src, peer: t.peer, sub: t, number: c.number, window: sub.Window, slow: t.slow, client: c, decoder: t.decoder}
	c.mu.Lock()
	if c.subs == nil {
		c.mu.Unlock()
		return // the link is closed, and the loop will be notified
	}
	c.subs[in.number] = in
	c.mu.Unlock()
	s.asking(t, in)
	c.Control(sub.Append)
}

// subscribeLocal subscribes to the producer on this node.
func (s *Service) askHere(t *subscription) {
	sub := t.request()
	s.here++
	sub.Channel = s.here
	in := &consumerSide{src: t.src, peer: t.peer, sub: t, number: s.here, window: sub.Window, slow: t.slow, decoder: t.decoder}
	s.asking(t, in)
	s.receive(&request{local: in, sub: sub, peer: s.self, since: time.Now()})
}

// handleAccept moves a subscription to the state subOpen. For a remote producer, the link's reader has already called
// openChannel.
func (s *Service) accepted(in *consumerSide, a wire.Accept) {
	if in.producer != nil {
		s.open(in, a)
	}
	t := in.sub
	if t.in != in || t.state != subAsking { // canceled in the meantime
		ch := in.channel.Load()
		ch.end(link.CodeCancelled, "")
		t.src.roster.remove(ch)
		return
	}
	t.state, t.asked, t.slow, t.window = subUp, time.Now(), false, in.window
	t.src.metrics.producers.Add(1)
	s.log.Debug("subscribed", "stream", in.src.cfg.Name, "peer", in.peer)
}

// openChannel creates and publishes the channel of an accepted subscription, and queues a gap for any missed items. It
// must be called before the first item arrives.
func (s *Service) open(in *consumerSide, a wire.Accept) {
	info, known := s.disc.Catalog().Get(in.peer)
	if !known {
		info = discovery.PeerInfo{}
	}
	before, resumed := in.src.position(in.peer)
	in.epoch = a.Epoch
	in.patience.Store(patient)
	// The producer may shrink the requested window, but not grow it.
	in.window = wire.Window{Items: min(in.window.Items, a.Window.Items), Bytes: min(in.window.Bytes, a.Window.Bytes)}
	ch := newChannel(in.src.cfg.Stream, in.peer, s.self, in.number, in.src.cfg.Keys, info)
	in.src.noteEpoch(in.peer, position{a.Epoch, a.Position})
	in.channel.Store(ch)
	in.src.roster.add(ch)
	if !ch.Live() { // closed in the meantime
		in.src.roster.remove(ch)
	}
	switch {
	case !resumed:
	case before.epoch != a.Epoch:
		in.src.put(in, nil, 0, Gap{Lost: a.Lost, Cause: Restarted}, 0)
	case a.Lost > 0:
		cause := Away
		if in.slow {
			cause = Lagged
		}
		in.src.put(in, nil, 0, Gap{Lost: a.Lost, Exact: a.Exact, Cause: cause}, 0)
	}
	ch.dropped.Add(a.Lost)
}

// handleReject handles the producer's rejection of a subscription.
func (s *Service) refused(in *consumerSide, code link.Code, detail string) {
	t := in.sub
	if t.in != in {
		return
	}
	t.free()
	s.failed(t, code, detail, true)
	if code == link.CodeUnknownPeer && t.peer != s.self {
		s.introduce(t)
	}
	if code == link.CodeStreamSchemaMismatch {
		s.learn(t)
	}
	s.rt.Wake()
}

// syncCatalog syncs the catalog with the producer's node, so that it learns about this node.
func (s *Service) introduce(t *subscription) {
	info, known := s.disc.Catalog().Get(t.peer)
	if !known || t.syncing {
		return
	}
	t.syncing = true
	s.rt.Tasks.Go(func() {
		ctx, cancel := context.WithTimeout(s.rt.Context(), syncTimeout)
		defer cancel()
		err := s.disc.SyncWith(ctx, info.Addr())
		s.post(func() {
			t.syncing = false
			if err == nil {
				t.prompt(time.Now())
			} else {
				s.log.Debug("cannot sync the catalog with a producer", "peer", t.peer, "err", err)
			}
		})
	})
}

// handleEnd handles a subscription that was closed by the producer or by the loss of the link.
func (s *Service) ended(in *consumerSide, e wire.End) {
	in.closed.Store(true)
	if e.Lost > 0 {
		in.src.put(in, nil, 0, Gap{Lost: e.Lost, Exact: true, Cause: Lagged}, e.Last)
		if ch := in.channel.Load(); ch != nil {
			ch.dropped.Add(e.Lost)
		}
	}
	t := in.sub
	if t.in != in {
		return
	}
	up := t.state == subUp
	s.close(in, e.Code, e.Detail)
	t.slow = t.slow || e.Code == link.CodeStreamTooSlow
	if up && time.Since(t.asked) >= steadyAfter {
		t.attempts.settled()
	}
	s.failed(t, e.Code, e.Detail, true)
	s.rt.Wake()
}

// recordFailure records why a subscription is not open, and schedules the next attempt.
func (s *Service) failed(t *subscription, code link.Code, detail string, remote bool) {
	t.attempts.failed(t.src.cfg.Backoff, Refusal{Peer: t.peer, Code: code, Detail: detail, Remote: remote}, time.Now())
	s.metrics.refused(code)
}

// retryProducer schedules a new attempt to subscribe to a peer, if the subscription is idle.
func (s *Service) encourage(src *Source, peer id.PeerID) {
	if t := src.subs[peer]; t != nil && t.state == subIdle {
		t.prompt(time.Now())
		s.rt.Wake()
	}
}

// triggerRetry schedules an attempt in response to a message from the producer. Such attempts are at least
// minRetryInterval apart.
func (t *subscription) prompt(now time.Time) {
	t.attempts.hurry()
	switch due := t.prompted.Add(promptPause); {
	case now.Before(t.prompted): // an attempt is already scheduled
	case now.Before(due):
		t.prompted = due
	default:
		t.prompted = now
	}
	t.attempts.last.NextAttempt = t.prompted
}

// unsubscribe cancels the current attempt or channel of a subscription from the consumer's side.
func (s *Service) sever(t *subscription, code link.Code, detail string) {
	in := t.in
	if in == nil {
		return
	}
	in.closed.Store(true)
	if in.client != nil {
		in.client.forget(in)
		in.client.Control(wire.Cancel{Channel: in.number, Code: code}.Append)
	}
	if in.producer != nil {
		in.producer.close(code, "the consumer canceled the subscription", false)
	} else if in.client == nil {
		s.withdrawRequest(in)
	}
	s.close(in, code, detail)
}

// withdrawRequest removes a local request that is waiting for a ticket check.
func (s *Service) withdrawRequest(in *consumerSide) {
	s.waiting = slices.DeleteFunc(s.waiting, func(r *request) bool { return r.local == in })
}

// closeChannel cleans up after the current attempt or channel of a subscription, regardless of which side closed it.
func (s *Service) close(in *consumerSide, code link.Code, detail string) {
	t := in.sub
	if t.state == subUp {
		t.src.metrics.producers.Add(-1)
	}
	if ch := in.channel.Load(); ch != nil {
		ch.end(code, detail)
		t.src.roster.remove(ch)
	}
	t.free()
	s.log.Debug("subscription closed", "stream", in.src.cfg.Name, "peer", in.peer,
		"reason", code.Explain(detail))
}

func (t *subscription) free() { t.state, t.in = subIdle, nil }

// unsubscribeAll cancels all subscriptions of a closed consumer.
func (s *Service) drop(src *Source, code link.Code) {
	for _, t := range src.subs {
		s.sever(t, code, "the consumer was closed")
	}
	clear(src.subs)
}
