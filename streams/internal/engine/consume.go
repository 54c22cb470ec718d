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

// Times of the consumer's side.
const (
	answerTimeout = 45 * time.Second // the producer may have to check tickets
	partingTime   = 3 * time.Second  // for the last items of a producer that has withdrawn the stream
	steadyAfter   = 5 * time.Second  // a subscription that lived so long was no failure
	syncTimeout   = 10 * time.Second
	promptPause   = 250 * time.Millisecond // between attempts that a producer can bring about
	maxRetries    = maxChannels            // streams of one peer that are to be tried again in one pass
)

// subscriptionState is how far a subscription has got.
type subscriptionState uint8

const (
	subIdle   subscriptionState = iota // waits until it is time to ask, or for the connection
	subAsking                          // waits for the answer
	subUp                              // receives
)

// subscription is what a source has with one producer, from the first attempt until the producer withdraws the stream.
// It is the loop's.
type subscription struct {
	src      *Source
	peer     id.PeerID
	state    subscriptionState
	in       *consumerSide // when asking or up
	window   wire.Window   // of the last time that it was up; zero before the first
	asked    time.Time
	version  discovery.Version // of the producer's entry at the last pass
	unlisted time.Time         // since when the producer does not announce the stream
	attempts attempts
	syncing  bool        // catalogs are being exchanged, or the producer is asked for its type
	schema   wire.Schema // of the producer's items, zero for this consumer's own
	decoder  any         // of these; nil: the consumer's codec
	slow     bool        // the last subscription ended because this consumer was too slow
	prompted time.Time   // when something that the producer said last made an attempt due, or will
	denied   string      // why this side does not want it; empty when it does
	round    uint64      // of the pass that saw the producer listed
	spare    bool        // nearer producers are enough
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
		// A producer that closes in order sends what it has queued first, and its word may travel slower than its entry.
		end := t.unlisted.Add(partingTime)
		if t.in != nil && t.in.producer != nil && s.sinkOf(src.cfg.Stream) != nil { // it is on this node, and drains its queues
			end = plan.now.Add(partingTime)
		}
		if t.state != subIdle && plan.now.Before(end) {
			plan.at(end)
			continue
		}
		s.sever(t, link.CodeSuccess, "the producer does not announce the stream any more")
		delete(src.subs, t.peer)
	}
	plan.at(src.admission.Tick(plan.now))
}

// consider makes the subscription to a producer, and judges it.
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

// advance does what is due for a subscription whose producer is listed.
func (s *Service) advance(t *subscription, plan *schedule) {
	plan.soon()
	switch {
	case t.state == subUp:
		t.src.watch(t.in)
	case t.state == subAsking && plan.now.Sub(t.asked) > answerTimeout:
		s.sever(t, link.CodeTimeout, "the producer did not answer")
		s.failed(t, link.CodeTimeout, "the producer did not answer", false)
	case t.state != subIdle || t.denied != "" || t.spare || t.syncing:
	case !t.attempts.due(plan.now):
		if !t.attempts.resting {
			plan.at(t.attempts.last.NextAttempt)
		}
	case t.window.Items > 0 && t.src.full(t.peer, t.window): // the source says when it is not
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

// request returns what is asked for, without the channel.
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

// ask asks a peer.
func (s *Service) ask(t *subscription, c *client) {
	sub := t.request()
	c.number++
	sub.Channel = c.number
	in := &consumerSide{src: t.src, peer: t.peer, sub: t, number: c.number, window: sub.Window, slow: t.slow, client: c, decoder: t.decoder}
	c.mu.Lock()
	if c.subs == nil {
		c.mu.Unlock()
		return // the link has ended, which the loop hears next
	}
	c.subs[in.number] = in
	c.mu.Unlock()
	s.asking(t, in)
	c.Control(sub.Append)
}

// askHere asks this node.
func (s *Service) askHere(t *subscription) {
	sub := t.request()
	s.here++
	sub.Channel = s.here
	in := &consumerSide{src: t.src, peer: t.peer, sub: t, number: s.here, window: sub.Window, slow: t.slow, decoder: t.decoder}
	s.asking(t, in)
	s.receive(&request{local: in, sub: sub, peer: s.self, since: time.Now()})
}

// accepted begins a subscription. For those of peers the reader of the link has called open before.
func (s *Service) accepted(in *consumerSide, a wire.Accept) {
	if in.producer != nil {
		s.open(in, a)
	}
	t := in.sub
	if t.in != in || t.state != subAsking { // was severed meanwhile
		ch := in.channel.Load()
		ch.end(link.CodeCancelled, "")
		t.src.roster.remove(ch)
		return
	}
	t.state, t.asked, t.slow, t.window = subUp, time.Now(), false, in.window
	t.src.metrics.producers.Add(1)
	s.log.Debug("subscribed", "stream", in.src.cfg.Name, "peer", in.peer)
}

// open lets the consumer's side take items in, and shows its channel: before the first item comes.
func (s *Service) open(in *consumerSide, a wire.Accept) {
	info, known := s.disc.Catalog().Get(in.peer)
	if !known {
		info = discovery.PeerInfo{}
	}
	before, resumed := in.src.position(in.peer)
	in.epoch = a.Epoch
	in.patience.Store(patient)
	in.window = wire.Window{Items: min(in.window.Items, a.Window.Items), Bytes: min(in.window.Bytes, a.Window.Bytes)} // never more than was granted
	ch := newChannel(in.src.cfg.Stream, in.peer, s.self, in.number, in.src.cfg.Keys, info)
	in.src.noteEpoch(in.peer, position{a.Epoch, a.Position})
	in.channel.Store(ch)
	in.src.roster.add(ch)
	if !ch.Live() { // was ended meanwhile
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

// refused handles a refusal by the producer.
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

// introduce makes the producer's node know this one, by an exchange of catalogs.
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
				s.log.Debug("cannot exchange catalogs with a producer", "peer", t.peer, "err", err)
			}
		})
	})
}

// ended handles the end of a subscription that the producer or the connection brought.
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

// failed notes why a subscription is not up.
func (s *Service) failed(t *subscription, code link.Code, detail string, remote bool) {
	t.attempts.failed(t.src.cfg.Backoff, Refusal{Peer: t.peer, Code: code, Detail: detail, Remote: remote}, time.Now())
	s.metrics.refused(code)
}

// encourage makes a source try again now with a peer.
func (s *Service) encourage(src *Source, peer id.PeerID) {
	if t := src.subs[peer]; t != nil && t.state == subIdle {
		t.prompt(time.Now())
		s.rt.Wake()
	}
}

// prompt makes the next attempt due because of something that the producer said: now, but not again and again.
func (t *subscription) prompt(now time.Time) {
	t.attempts.hurry()
	switch due := t.prompted.Add(promptPause); {
	case now.Before(t.prompted): // will be
	case now.Before(due):
		t.prompted = due
	default:
		t.prompted = now
	}
	t.attempts.last.NextAttempt = t.prompted
}

// sever ends what a subscription has, from this side.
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
		in.producer.close(code, "the consumer ended it", false)
	} else if in.client == nil {
		s.withdrawRequest(in)
	}
	s.close(in, code, detail)
}

// withdrawRequest forgets a request of this node that waits for a ticket check.
func (s *Service) withdrawRequest(in *consumerSide) {
	s.waiting = slices.DeleteFunc(s.waiting, func(r *request) bool { return r.local == in })
}

// close ends what a subscription has, whichever side ended it.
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
	s.log.Debug("a subscription ended", "stream", in.src.cfg.Name, "peer", in.peer,
		"reason", code.Explain(detail))
}

func (t *subscription) free() { t.state, t.in = subIdle, nil }

// drop ends all subscriptions of a source that is no more.
func (s *Service) drop(src *Source, code link.Code) {
	for _, t := range src.subs {
		s.sever(t, code, "the consumer was closed")
	}
	clear(src.subs)
}
