package engine

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Timeouts and limits on the consumer's side.
const (
	// subscribeTimeout limits the wait for the response to a subscribe frame. It allows for the producer's ticket checks.
	subscribeTimeout = 45 * time.Second
	// withdrawGrace is how long a subscription stays open for the last items after the producer withdraws the stream.
	withdrawGrace = 3 * time.Second
	// backoffResetAge is how long a subscription must stay open to reset the backoff.
	backoffResetAge = 5 * time.Second
	// syncTimeout limits a catalog sync with a producer's node.
	syncTimeout = 10 * time.Second
	// minRetryInterval is the minimum interval between attempts that the producer triggers.
	minRetryInterval = 100 * time.Millisecond
	// maxRetries limits the pending retry requests of one peer.
	maxRetries = maxChannels
)

// subscriptionState is the state of a subscription.
type subscriptionState uint8

const (
	subIdle       subscriptionState = iota // waiting for the backoff or for the link
	subRequesting                          // waiting for the producer's response
	subOpen                                // receiving items
)

// subscription is the state of one consumer with respect to one producer. It exists from the first attempt until the
// producer withdraws the stream, and survives reconnects. It is owned by the loop.
type subscription struct {
	src          *Source
	peer         id.PeerID
	state        subscriptionState
	side         *ConsumerSide     // current attempt or open channel; nil in state subIdle
	window       wire.Window       // window of the last accepted attempt; zero before the first
	stateSince   time.Time         // when the subscription entered subRequesting or subOpen
	version      discovery.Version // version of the producer's entry in the last pass
	withdrawnAt  time.Time         // when the producer stopped announcing the stream; zero if it does
	retry        retryState
	rejection    string      // detail of the producer's last rejection
	syncing      bool        // a catalog sync or a schema request is in flight
	schema       wire.Schema // the producer's schema; zero means the consumer's schema
	decoder      any         // decoder for schema; nil means the consumer's codec
	slow         bool        // the last channel was closed because the consumer was too slow
	triggeredAt  time.Time   // time of the latest attempt that the producer triggered; may be in the future
	denied       string      // why the consumer does not allow the producer; empty if it does
	lastSeenPass uint64      // last pass in which the producer announced the stream
	standby      bool        // not needed, because there are enough nearer producers

	announcedAt  time.Time // earliest known time at which the producer announced the stream
	startedLater bool      // the producer appeared after the consumer had started
	responded    bool      // the producer has accepted an attempt, or rejected it for a reason that the consumer cannot resolve
	excluded     bool      // a requirement, MaxConsumers or Nearest has ruled out the subscription since it was last open
	incompatible bool      // the producer's current type or lack of keys rules out the subscription
	unfinished   bool      // neither side has deliberately closed the last accepted channel
}

// reconcileSource opens and closes the subscriptions of a source to match the catalog.
func (s *Service) reconcileSource(src *Source, catalog discovery.Catalog, plan *pass) {
	for p := range catalog.WithStream(src.cfg.Stream) {
		s.trackProducer(src, p, plan)
	}
	if s.acceptingSink(src.cfg.Stream) != nil && !src.cfg.RemoteOnly {
		s.trackProducer(src, catalog.Local(), plan)
	}
	if src.cfg.Nearest > 0 {
		s.chooseNearest(src, catalog, plan)
	}
	for _, sub := range src.subs {
		if sub.denied == "" && (!sub.standby || sub.state != subIdle) {
			s.mu.Lock()
			s.links.Keep(sub.peer, plan.now)
			s.mu.Unlock()
		}
		if sub.lastSeenPass == plan.number {
			sub.withdrawnAt = time.Time{}
			s.advance(sub, plan)
			continue
		}
		if sub.withdrawnAt.IsZero() {
			sub.withdrawnAt = plan.now
		}
		// A producer that closes gracefully first sends its queued items, and these frames may arrive after its updated
		// peer entry.
		deadline := sub.withdrawnAt.Add(withdrawGrace + s.allowance(sub.peer))
		// Extend the grace period while a local producer is still draining its queues.
		if sub.side != nil && sub.side.producer != nil && s.sinkOf(src.cfg.Stream) != nil {
			deadline = plan.now.Add(withdrawGrace)
		}
		if (sub.state != subIdle || sub.awaitsFinal()) && plan.now.Before(deadline) {
			plan.wakeAt(deadline)
			continue
		}
		s.unsubscribe(sub, link.CodeSuccess, "the producer has withdrawn the stream")
		src.reportDeparture(sub)
		src.removeProducer(sub.peer)
	}
	s.searchTypeNames(src, catalog, plan)
	plan.wakeAt(src.admission.Tick(plan.now))
}

// trackProducer creates the subscription for a producer if necessary, and checks whether the producer is allowed.
func (s *Service) trackProducer(src *Source, p discovery.PeerInfo, plan *pass) {
	sub := src.subs[p.ID()]
	if sub == nil {
		sub = newSubscription(src, p, plan.now)
		src.addProducer(sub)
	}
	sub.lastSeenPass = plan.number
	if sub.version != p.Version() {
		sub.version, sub.incompatible = p.Version(), false
		sub.retry.retryNow()
		s.mu.Lock()
		s.links.Retry(p.ID())
		s.mu.Unlock()
	}
	verdict := src.admission.Check(p, plan.now)
	sub.denied = verdict.Reason
	sub.excluded = sub.excluded || verdict.Decision == admission.Denied
	if verdict.Decision != admission.Allowed && sub.state != subIdle {
		sub.unfinished = false
		s.unsubscribe(sub, link.CodeStreamNotAllowed, verdict.Reason)
	}
}

// advance performs the next due step of a subscription whose producer announces the stream.
func (s *Service) advance(sub *subscription, plan *pass) {
	plan.wakeSoon()
	switch {
	case sub.state == subOpen:
		sub.src.expediteCredit(sub.side)
	case sub.state == subRequesting && plan.now.Sub(sub.stateSince) > subscribeTimeout+s.allowance(sub.peer):
		s.unsubscribe(sub, link.CodeTimeout, "the producer did not respond")
		s.recordFailure(sub, link.CodeTimeout, "the producer did not respond", false)
	case sub.state != subIdle || sub.denied != "" || sub.standby || sub.syncing:
	case !sub.retry.due(plan.now):
		if !sub.retry.gaveUp {
			plan.wakeAt(sub.retry.last.NextAttempt)
		}
	case sub.window.Items > 0 && sub.src.backlogged(sub.peer, sub.window): // the source wakes the loop when it has room
	case sub.peer == s.self:
		s.subscribeLocal(sub)
	default:
		s.mu.Lock()
		plan.wakeAt(s.links.Need(sub.peer, plan.now))
		c, linked := s.links.Get(sub.peer)
		s.mu.Unlock()
		if linked {
			s.subscribeRemote(sub, c)
		}
	}
}

// request returns the subscribe frame for the next attempt, without a channel number.
func (sub *subscription) request() wire.Subscribe {
	c := &sub.src.cfg
	schema := c.Schema
	if sub.schema != (wire.Schema{}) {
		schema = sub.schema
	}
	frame := wire.Subscribe{
		Stream:      c.Stream,
		Fingerprint: schema.Fingerprint,
		Codec:       schema.Codec,
		Window:      wire.Window{Items: uint32(c.Window.Items), Bytes: uint32(c.Window.Bytes)},
		Keys:        c.Keys,
	}
	if at, ok := sub.src.position(sub.peer); ok {
		frame.Resume, frame.Epoch, frame.Position = true, at.epoch, at.last
	}
	if sub.wantsFirstItems() {
		frame.Age = max(time.Since(sub.src.started), 1)
	}
	return frame
}

// subscribeRemote sends a subscribe frame to a peer.
func (s *Service) subscribeRemote(sub *subscription, c *client) {
	frame := sub.request()
	c.lastChannel++
	frame.Channel = c.lastChannel
	cs := &ConsumerSide{src: sub.src, peer: sub.peer, sub: sub, number: c.lastChannel, window: frame.Window, slow: sub.slow, client: c, decoder: sub.decoder}
	cs.flow = s.newFlow(c, sub.src.cfg.SetLimits)
	c.mu.Lock()
	if c.subs == nil {
		c.mu.Unlock()
		return // the link is closed, and the loop will be notified
	}
	c.subs[cs.number] = cs
	c.mu.Unlock()
	sub.setRequesting(cs)
	c.Control(frame.Append)
}

// subscribeLocal subscribes to the producer on this node.
func (s *Service) subscribeLocal(sub *subscription) {
	frame := sub.request()
	s.lastLocalChannel++
	frame.Channel = s.lastLocalChannel
	cs := &ConsumerSide{src: sub.src, peer: sub.peer, sub: sub, number: s.lastLocalChannel, window: frame.Window, slow: sub.slow, decoder: sub.decoder}
	sub.setRequesting(cs)
	s.handleRequest(&request{local: cs, sub: frame, peer: s.self, since: time.Now()})
}

// handleAccept moves a subscription to the state subOpen. For a remote producer, the link's reader has already called
// openChannel.
func (s *Service) handleAccept(cs *ConsumerSide, a wire.Accept) {
	if cs.producer != nil {
		s.openChannel(cs, a)
	}
	sub := cs.sub
	if sub.side != cs || sub.state != subRequesting { // canceled in the meantime
		ch := cs.channel.Load()
		ch.close(link.CodeCancelled, "")
		sub.src.channelSet.remove(ch)
		return
	}
	sub.state, sub.stateSince, sub.slow, sub.window = subOpen, time.Now(), false, cs.window
	sub.responded, sub.unfinished, sub.excluded = true, true, false
	sub.src.metrics.producers.Add(1)
	s.log.Debug("subscribed", "stream", cs.src.cfg.Name, "peer", cs.peer)
}

// openChannel creates and publishes the channel of an accepted subscription, and queues a gap for any missed items. It
// must be called before the first item arrives.
func (s *Service) openChannel(cs *ConsumerSide, a wire.Accept) {
	info, known := s.disc.Catalog().Get(cs.peer)
	if !known {
		info = discovery.PeerInfo{}
	}
	before, resumed := cs.src.position(cs.peer)
	cs.epoch = a.Epoch
	cs.creditShift.Store(creditShiftDefault)
	// The producer may shrink the requested window, but not grow it.
	cs.window = wire.Window{Items: min(cs.window.Items, a.Window.Items), Bytes: min(cs.window.Bytes, a.Window.Bytes)}
	if cs.latest {
		cs.window = latestWindow
	}
	ch := newChannel(cs.src.cfg.Stream, cs.peer, s.self, cs.number, cs.src.cfg.Keys, info)
	cs.src.setPosition(cs.peer, position{epoch: a.Epoch, last: a.Position})
	cs.channel.Store(ch)
	cs.src.channelSet.add(ch)
	if !ch.IsOpen() { // closed in the meantime
		cs.src.channelSet.remove(ch)
	}
	switch {
	case before.lossReported && a.Lost == 0:
	case resumed && before.epoch != a.Epoch:
		cs.src.put(cs, itemBuffer{}, 0, Gap{Lost: a.Lost, Cause: Restarted}, 0)
	case a.Lost > 0 || cs.latest && !a.Exact:
		cause := Away
		if cs.slow {
			cause = Lagged
		}
		cs.src.put(cs, itemBuffer{}, 0, Gap{Lost: a.Lost, Exact: a.Exact, Cause: cause}, 0)
	}
	ch.dropped.Add(a.Lost)
}

// handleReject handles the producer's rejection of a subscription.
func (s *Service) handleReject(cs *ConsumerSide, code link.Code, detail string) {
	sub := cs.sub
	if sub.side != cs {
		return
	}
	sub.setIdle()
	sub.responded = sub.responded || code != link.CodeUnknownPeer && code != link.CodeStreamSchemaMismatch && code != link.CodeStreamNotFound
	sub.excluded = sub.excluded || code == link.CodeStreamNoCapacity || code == link.CodeStreamNotAllowed
	sub.incompatible = sub.incompatible || code == link.CodeStreamNoKeys
	repeated := detail == sub.rejection
	sub.rejection = detail
	if last := sub.retry.last; repeated && code == link.CodeStreamSchemaMismatch && last.Code == code {
		// Keep the reason from resolveSchema, which names the field. resolveSchema would otherwise log it after every retry.
		s.recordFailure(sub, code, last.Detail, last.Remote)
	} else {
		s.recordFailure(sub, code, detail, true)
	}
	if code == link.CodeUnknownPeer && sub.peer != s.self {
		s.syncCatalog(sub)
	}
	if code == link.CodeStreamSchemaMismatch {
		s.resolveSchema(sub)
	}
	s.rt.Wake()
}

// syncCatalog syncs the catalog with the producer's node, so that it learns about this node.
func (s *Service) syncCatalog(sub *subscription) {
	info, known := s.disc.Catalog().Get(sub.peer)
	if !known || sub.syncing {
		return
	}
	sub.syncing = true
	s.rt.Tasks.Go(func() {
		ctx, cancel := context.WithTimeout(s.rt.Context(), syncTimeout+s.allowance(sub.peer))
		defer cancel()
		err := s.disc.SyncWith(ctx, info.Addr())
		s.post(func() {
			sub.syncing = false
			if err == nil {
				sub.triggerRetry(time.Now())
			} else {
				s.log.Debug("cannot sync the catalog with a producer", "peer", sub.peer, "err", err)
			}
		})
	})
}

// handleEnd handles a subscription that was closed by the producer or by the loss of the link.
func (s *Service) handleEnd(cs *ConsumerSide, e wire.End) {
	cs.closed.Store(true)
	if e.Lost > 0 {
		cs.src.put(cs, itemBuffer{}, 0, Gap{Lost: e.Lost, Exact: true, Cause: Lagged}, e.Last)
		if ch := cs.channel.Load(); ch != nil {
			ch.dropped.Add(e.Lost)
		}
	}
	sub := cs.sub
	if sub.side != cs {
		return
	}
	up := sub.state == subOpen
	sub.unfinished = sub.unfinished && cs.linkLost
	s.closeChannel(cs, e.Code, e.Detail)
	sub.slow = sub.slow || e.Code == link.CodeStreamTooSlow
	if up && time.Since(sub.stateSince) >= backoffResetAge {
		sub.retry.reset()
	}
	s.recordFailure(sub, e.Code, e.Detail, true)
	s.rt.Wake()
}

// recordFailure records why a subscription is not open, and schedules the next attempt.
func (s *Service) recordFailure(sub *subscription, code link.Code, detail string, remote bool) {
	sub.retry.recordFailure(sub.src.cfg.Backoff, Refusal{Peer: sub.peer, Code: code, Detail: detail, Remote: remote}, time.Now())
	s.metrics.countRefusal(code)
}

// retryProducer schedules a new attempt to subscribe to a peer, if the subscription is idle.
func (s *Service) retryProducer(src *Source, peer id.PeerID) {
	if sub := src.subs[peer]; sub != nil && sub.state == subIdle {
		sub.triggerRetry(time.Now())
		s.rt.Wake()
	}
}

// triggerRetry schedules an attempt in response to a message from the producer. Such attempts are at least
// minRetryInterval apart.
func (sub *subscription) triggerRetry(now time.Time) {
	sub.retry.retryNow()
	switch due := sub.triggeredAt.Add(minRetryInterval); {
	case now.Before(sub.triggeredAt): // an attempt is already scheduled
	case now.Before(due):
		sub.triggeredAt = due
	default:
		sub.triggeredAt = now
	}
	sub.retry.last.NextAttempt = sub.triggeredAt
}

// unsubscribe cancels the current attempt or channel of a subscription from the consumer's side.
func (s *Service) unsubscribe(sub *subscription, code link.Code, detail string) {
	cs := sub.side
	if cs == nil {
		return
	}
	cs.closed.Store(true)
	if cs.client != nil {
		cs.client.forget(cs)
		cs.client.Control(wire.Cancel{Channel: cs.number, Code: code}.Append)
	}
	if cs.producer != nil {
		cs.producer.close(code, "the consumer canceled the subscription", false)
	} else if cs.client == nil {
		// The local request is waiting for a ticket check.
		s.pendingRequests = slices.DeleteFunc(s.pendingRequests, func(r *request) bool { return r.local == cs })
	}
	s.closeChannel(cs, code, detail)
}

// closeChannel cleans up after the current attempt or channel of a subscription, regardless of which side closed it.
func (s *Service) closeChannel(cs *ConsumerSide, code link.Code, detail string) {
	sub := cs.sub
	cs.flow.Close()
	if sub.state == subOpen {
		sub.src.metrics.producers.Add(-1)
	}
	if ch := cs.channel.Load(); ch != nil {
		ch.close(code, detail)
		sub.src.channelSet.remove(ch)
	}
	sub.setIdle()
	s.log.Debug("subscription closed", "stream", cs.src.cfg.Name, "peer", cs.peer,
		"reason", code.Explain(detail))
}

func (sub *subscription) setIdle() { sub.state, sub.side = subIdle, nil }

func (sub *subscription) setRequesting(cs *ConsumerSide) {
	sub.state, sub.side, sub.stateSince = subRequesting, cs, time.Now()
}

// unsubscribeAll cancels all subscriptions of a closed consumer.
func (s *Service) unsubscribeAll(src *Source, code link.Code) {
	for _, sub := range src.subs {
		s.unsubscribe(sub, code, "the consumer was closed")
	}
	clear(src.subs)
}
