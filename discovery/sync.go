package discovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// protocolSync is the protocol ID of catalog syncs, and of notifications to peers that are not neighbors.
const protocolSync = "discovery/sync/4"

// Limits of catalog syncs.
const (
	syncTimeout = 30 * time.Second // without progress
	// maxSyncReadBytes limits what one side reads in an exchange. Exceeding it is a protocol violation.
	maxSyncReadBytes = 16 << 20
	// maxSyncSendBytes limits the updates that one side sends in an exchange. The rest goes into the next exchange.
	maxSyncSendBytes = 8 << 20
	// maxSyncRounds limits the consecutive exchanges in one sync.
	maxSyncRounds = 16
	// maxServedSyncs limits concurrent inbound syncs. Further syncs wait for up to syncQueueTimeout.
	maxServedSyncs   = 16
	syncQueueTimeout = 5 * time.Second
)

// ErrSelf reports an attempt to reach the node itself.
var ErrSelf = errors.New("discovery: the peer is this node")

// errUnfinished reports that a sync reached maxSyncRounds. The updates transferred so far remain applied.
var errUnfinished = errors.New("catalogs differ too much for one sync")

// syncer runs and serves catalog syncs. At most one sync per peer is in progress in each direction.
type syncer struct {
	d *Discovery
	// serving is a semaphore for inbound syncs.
	serving chan struct{}

	// mu guards all following fields.
	mu       sync.Mutex
	outbound map[PeerID]chan struct{}
	inbound  map[PeerID]bool
	last     SyncStatus
}

func newSyncer(d *Discovery) *syncer {
	return &syncer{
		d:        d,
		serving:  make(chan struct{}, maxServedSyncs),
		outbound: make(map[PeerID]chan struct{}),
		inbound:  make(map[PeerID]bool),
	}
}

// acquireOutbound waits until this node has no other outbound sync with the peer.
func (sy *syncer) acquireOutbound(ctx context.Context, p PeerID) (done func(), err error) {
	for {
		sy.mu.Lock()
		busy := sy.outbound[p]
		if busy == nil {
			finished := make(chan struct{})
			sy.outbound[p] = finished
			sy.mu.Unlock()
			return func() {
				sy.mu.Lock()
				delete(sy.outbound, p)
				sy.mu.Unlock()
				close(finished)
			}, nil
		}
		sy.mu.Unlock()
		if !chans.Wait(ctx, busy) {
			return nil, context.Cause(ctx)
		}
	}
}

// acquireInbound waits for a slot to serve the peer. It fails if the peer is already being served or the wait times
// out. The caller must call forget, which allows the peer's next sync, and release its slot in sy.serving.
func (sy *syncer) acquireInbound(ctx context.Context, p PeerID) (forget func(), ok bool) {
	sy.mu.Lock()
	if sy.inbound[p] {
		sy.mu.Unlock()
		return nil, false
	}
	sy.inbound[p] = true
	sy.mu.Unlock()
	forget = func() {
		sy.mu.Lock()
		defer sy.mu.Unlock()
		delete(sy.inbound, p)
	}
	select {
	case sy.serving <- struct{}{}:
		return forget, true
	case <-time.After(syncQueueTimeout):
	case <-ctx.Done():
	}
	forget()
	return nil, false
}

// Dial adds the peers as contacts, connects to each peer and synchronizes catalogs with it. It dials up to eight peers
// concurrently, and returns when all attempts have finished or ctx is done. The error joins all failures. Unreachable
// peers are retried in the background, with backoff, until they are in the catalog. This applies to the 256 most recent
// contacts.
//
// Even if ctx has no deadline, a connection attempt times out after about 10 s, and an exchange after 30 s.
func (d *Discovery) Dial(ctx context.Context, peers ...PeerAddr) error {
	if d.closed() {
		return ErrClosed
	}
	errs := make([]error, len(peers))
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentDials)
	for i, a := range peers {
		if a.ID == d.self {
			continue
		}
		slots <- struct{}{}
		d.neighbors.startAttempt(a)
		wg.Go(func() {
			defer func() { <-slots }()
			errs[i] = d.syncs.connectAndSync(ctx, a)
			d.neighbors.finishAttempt(a.ID, errs[i])
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// SyncWith synchronizes catalogs with one peer, in both directions. When it returns nil, each catalog contains
// everything that the other catalog had. If peer has no addresses, the addresses already known are used. SyncWith waits
// for any sync with the same peer that is in progress. It returns [ErrSelf] if peer is this node.
func (d *Discovery) SyncWith(ctx context.Context, peer PeerAddr) error {
	switch {
	case d.closed():
		return ErrClosed
	case peer.ID == d.self:
		return ErrSelf
	}
	return d.syncs.connectAndSync(ctx, peer)
}

// connectAndSync connects to a peer and synchronizes catalogs with it.
func (sy *syncer) connectAndSync(ctx context.Context, a PeerAddr) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(sy.d.loopCtx, cancel)()
	if len(a.Addrs) > 0 {
		sy.d.host.Learn(a)
	}
	if err := sy.d.host.Connect(ctx, a); err != nil {
		return fmt.Errorf("discovery: reach %s: %w", sy.d.Describe(a.ID), err)
	}
	return sy.run(ctx, a.ID)
}

// dialContact makes one attempt to reach a contact and records the result.
func (d *Discovery) dialContact(a PeerAddr) {
	ctx, cancel := context.WithTimeout(d.loopCtx, 2*dialTimeout)
	defer cancel()
	d.warnIfLoopbackOnly(a.Addrs)
	err := d.syncs.connectAndSync(ctx, a)
	if err != nil && d.loopCtx.Err() == nil {
		d.log.Debug("contact not reached", "peer", a.ID, "err", err)
	}
	d.neighbors.finishAttempt(a.ID, err)
	if d.registry != nil {
		d.registry.onAttempt(a.ID, err)
	}
}

// run synchronizes catalogs with a peer, as the initiator.
func (sy *syncer) run(ctx context.Context, p PeerID) error {
	done, err := sy.acquireOutbound(ctx, p)
	if err != nil {
		return fmt.Errorf("discovery: sync with %s: %w", sy.d.Describe(p), err)
	}
	defer done()
	status := SyncStatus{Peer: p, At: time.Now()}
	canRetry := true
	for round := 1; ; round++ {
		x, err := sy.exchangeWith(ctx, p)
		if canRetry && x != nil && isConnectionLoss(err) && ctx.Err() == nil {
			canRetry = false // retry once, because the connection may predate a restart of the peer
			continue
		}
		if x != nil {
			status.Sent += x.sent
			status.Received += x.received
			if err == nil && x.more && round == maxSyncRounds {
				err = errUnfinished
			}
		}
		status.Err = err
		if err != nil || !x.more {
			break
		}
	}
	status.Took = time.Since(status.At)
	sy.setLast(status)
	if status.Err != nil {
		sy.d.metrics.syncsFailed.Inc()
		return fmt.Errorf("discovery: sync with %s: %w", sy.d.Describe(p), status.Err)
	}
	sy.d.metrics.syncs.Inc()
	sy.d.log.Debug("catalogs synchronized", "peer", p, "sent", status.Sent, "received", status.Received, "took", status.Took)
	return nil
}

// isConnectionLoss reports whether an exchange failed because its connection broke, rather than because of a message.
func isConnectionLoss(err error) bool {
	_, isViolation := errors.AsType[*violationError](err)
	if err == nil || isViolation || errors.Is(err, wire.ErrBadSignature) || isTimeout(err) {
		return false
	}
	code := link.CodeOf(err)
	return code == link.CodeUnexpectedClose || code == link.CodeSupplanted
}

func (sy *syncer) setLast(status SyncStatus) {
	sy.mu.Lock()
	defer sy.mu.Unlock()
	sy.last = status
}

func (sy *syncer) exchangeWith(ctx context.Context, p PeerID) (*exchange, error) {
	ctx, watchdog := link.WithWatchdog(ctx, syncTimeout)
	defer watchdog.Stop()
	s, err := sy.d.host.Open(ctx, p, protocolSync)
	if err != nil {
		return nil, err
	}
	if !sy.d.streams.track(s) {
		if !sy.d.closed() {
			return nil, &link.CloseError{Code: link.CodeOverloaded}
		}
		return nil, ErrClosed
	}
	defer sy.d.streams.untrack(s)
	defer abortWhenDone(ctx, s)()
	x := sy.d.newExchange(s, watchdog.Watch(s))
	return x, sy.closeExchange(ctx, x, x.initiate(ctx))
}

// abortWhenDone aborts a stream when ctx is done, unless stop is called first.
func abortWhenDone(ctx context.Context, s link.Stream) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		if context.Cause(ctx) == context.DeadlineExceeded {
			s.Abort(link.CodeTimeout)
		} else {
			s.Abort(link.CodeCancelled)
		}
	})
}

// closeExchange closes the stream of an exchange. A completed exchange succeeds even if closing fails, because the peer
// may have closed the stream first.
func (sy *syncer) closeExchange(ctx context.Context, x *exchange, err error) error {
	sy.d.store.flush()
	if err == nil {
		x.w.Close(ctx)
		x.stream.Close()
		return nil
	}
	sy.d.abortStream(x.stream, err)
	x.w.Abort(link.CodeOf(err))
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// serve handles an inbound sync or notification.
func (sy *syncer) serve(s transport.Stream) {
	if !sy.d.streams.track(s) {
		return
	}
	defer sy.d.streams.untrack(s)
	if !sy.d.scores.allowSync(s.Peer(), time.Now()) {
		sy.d.store.countRejection("overloaded")
		s.Abort(link.CodeOverloaded)
		return
	}
	forget, ok := sy.acquireInbound(sy.d.loopCtx, s.Peer())
	if !ok {
		sy.d.store.countRejection("overloaded")
		s.Abort(link.CodeOverloaded)
		return
	}
	defer func() { <-sy.serving }()
	ctx, watchdog := link.WithWatchdog(sy.d.loopCtx, syncTimeout)
	defer watchdog.Stop()
	defer abortWhenDone(ctx, s)()
	x := sy.d.newExchange(s, watchdog.Watch(s))
	err := x.serve(ctx)
	forget() // The peer may start its next sync as soon as it has the final frame.
	if err == nil {
		err = x.write(ctx, wire.Done{})
	}
	sy.closeExchange(ctx, x, err)
}
