package discovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// protocolSync is the protocol ID of catalog syncs, and of notifications to peers that are not neighbors.
const protocolSync = "discovery/sync/4"

// Limits of catalog syncs.
const (
	syncTimeout = 30 * time.Second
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

// syncLimiter limits the syncs in progress, in total and per peer.
type syncLimiter struct {
	// serving is a semaphore for inbound syncs.
	serving chan struct{}

	// mu guards all following fields.
	mu       sync.Mutex
	outbound map[PeerID]chan struct{}
	inbound  map[PeerID]bool
	last     SyncStatus
}

func newSyncLimiter() *syncLimiter {
	return &syncLimiter{
		serving:  make(chan struct{}, maxServedSyncs),
		outbound: make(map[PeerID]chan struct{}),
		inbound:  make(map[PeerID]bool),
	}
}

// acquireOutbound waits until this node has no other outbound sync with the peer.
func (s *syncLimiter) acquireOutbound(ctx context.Context, p PeerID) (done func(), err error) {
	for {
		s.mu.Lock()
		busy := s.outbound[p]
		if busy == nil {
			finished := make(chan struct{})
			s.outbound[p] = finished
			s.mu.Unlock()
			return func() {
				s.mu.Lock()
				delete(s.outbound, p)
				s.mu.Unlock()
				close(finished)
			}, nil
		}
		s.mu.Unlock()
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// acquireInbound waits for a slot to serve the peer. It fails if the peer is already being served or the wait times
// out.
func (s *syncLimiter) acquireInbound(ctx context.Context, p PeerID) (done func(), ok bool) {
	s.mu.Lock()
	if s.inbound[p] {
		s.mu.Unlock()
		return nil, false
	}
	s.inbound[p] = true
	s.mu.Unlock()
	forget := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.inbound, p)
	}
	timeout := time.NewTimer(syncQueueTimeout)
	defer timeout.Stop()
	select {
	case s.serving <- struct{}{}:
		return func() { <-s.serving; forget() }, true
	case <-timeout.C:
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
			errs[i] = d.connectAndSync(ctx, a)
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
	return d.connectAndSync(ctx, peer)
}

// connectAndSync connects to a peer and synchronizes catalogs with it.
func (d *Discovery) connectAndSync(ctx context.Context, a PeerAddr) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.loopCtx, cancel)()
	if len(a.Addrs) > 0 {
		d.host.Learn(a)
	}
	if err := d.host.Connect(ctx, a); err != nil {
		return fmt.Errorf("discovery: reach %s: %w", d.Describe(a.ID), err)
	}
	return d.runSync(ctx, a.ID)
}

// dialContact makes one attempt to reach a contact and records the result.
func (d *Discovery) dialContact(a PeerAddr) {
	ctx, cancel := context.WithTimeout(d.loopCtx, 2*dialTimeout)
	defer cancel()
	d.warnIfLoopbackOnly(a.Addrs)
	err := d.connectAndSync(ctx, a)
	if err != nil && d.loopCtx.Err() == nil {
		d.log.Debug("contact not reached", "peer", a.ID, "err", err)
	}
	d.neighbors.finishAttempt(a.ID, err)
	if d.registry != nil {
		d.registry.onAttempt(a.ID, err)
	}
}

// runSync synchronizes catalogs with a peer, as the initiator.
func (d *Discovery) runSync(ctx context.Context, p PeerID) error {
	done, err := d.syncs.acquireOutbound(ctx, p)
	if err != nil {
		return fmt.Errorf("discovery: sync with %s: %w", d.Describe(p), err)
	}
	defer done()
	status := SyncStatus{Peer: p, At: time.Now()}
	canRetry := true
	for round := 1; ; round++ {
		x, err := d.exchangeWith(ctx, p)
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
	d.syncs.setLast(status)
	if status.Err != nil {
		d.metrics.syncsFailed.Inc()
		return fmt.Errorf("discovery: sync with %s: %w", d.Describe(p), status.Err)
	}
	d.metrics.syncs.Inc()
	d.log.Debug("catalogs synchronized", "peer", p, "sent", status.Sent, "received", status.Received, "took", status.Took)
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

func (s *syncLimiter) setLast(status SyncStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = status
}

func (d *Discovery) exchangeWith(ctx context.Context, p PeerID) (*exchange, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	s, err := d.host.Open(ctx, p, protocolSync)
	if err != nil {
		return nil, err
	}
	if !d.trackStream(s) {
		if !d.closed() {
			return nil, &link.CloseError{Code: link.CodeOverloaded}
		}
		return nil, ErrClosed
	}
	defer d.untrackStream(s)
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	x := d.newExchange(s)
	return x, d.closeExchange(ctx, x, x.initiate(ctx))
}

// closeExchange closes the stream of an exchange. A completed exchange succeeds even if closing fails, because the peer
// may have closed the stream first.
func (d *Discovery) closeExchange(ctx context.Context, x *exchange, err error) error {
	d.store.flush()
	if err == nil {
		x.w.Close(ctx)
		x.stream.Close()
		return nil
	}
	d.abortStream(x.stream, err)
	x.w.Abort(link.CodeOf(err))
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// serveSync handles an inbound sync or notification.
func (d *Discovery) serveSync(s transport.Stream) {
	if !d.trackStream(s) {
		return
	}
	defer d.untrackStream(s)
	if !d.scores.allowSync(s.Peer(), time.Now()) {
		d.store.countRejection("overloaded")
		s.Abort(link.CodeOverloaded)
		return
	}
	done, ok := d.syncs.acquireInbound(d.loopCtx, s.Peer())
	if !ok {
		d.store.countRejection("overloaded")
		s.Abort(link.CodeOverloaded)
		return
	}
	defer done()
	ctx, cancel := context.WithTimeout(d.loopCtx, syncTimeout)
	defer cancel()
	x := d.newExchange(s)
	d.closeExchange(ctx, x, x.serve(ctx))
}
