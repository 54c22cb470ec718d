package engine

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Consumers are not announced. Before a producer gives up its first items early, because it closes or they exceed the
// limit, it asks its peers whether a consumer has yet to subscribe.

// Limits for the wait for consumers. The timeouts count from the beginning of the startup period.
const (
	discoveryDelay       = time.Second            // for peers that a closing producer cannot ask
	closeResponseTimeout = 2 * time.Second        // for a peer's first response, when the producer closes
	burstResponseTimeout = 500 * time.Millisecond // for a peer's first response, when Send may be blocked
	waitingPollInterval  = 25 * time.Millisecond
	maxAskedPeers        = 128
)

// linger delays the shutdown of a producer in its startup period until the running consumers have subscribed. It
// returns the number of items that consumers are known to miss.
func (s *Sink) linger(ctx context.Context) (lost uint64) {
	items := s.Stats().Items
	if items == 0 {
		return 0
	}
	if !s.drainsFully() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, drainTimeout/2)
		defer cancel()
	}
	var minWait time.Duration
	if s.startup.newNode || s.svc.disc.Catalog().Len() > maxAskedPeers {
		minWait = discoveryDelay
	}
	missing, silent := s.awaitConsumers(ctx, minWait, closeResponseTimeout)
	for _, peer := range silent {
		s.reportSilent(peer)
	}
	return items * uint64(missing)
}

// reportSilent warns about a peer that did not respond to the closing producer, and adds it to the producer's status.
func (s *Sink) reportSilent(peer id.PeerID) {
	const detail = "the peer did not respond before the producer closed; any consumer on it has missed the items"
	s.svc.log.Warn(detail, "stream", s.cfg.Name, "peer", peer)
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	s.startup.silent = append(s.startup.silent, Refusal{Peer: peer, Code: link.CodeTimeout, Detail: detail})
}

// waitingReport is a node's response to wire.WaitingProtocol.
type waitingReport struct {
	peer    id.PeerID
	waiting bool
}

// awaitConsumers blocks until no node has a consumer that has yet to subscribe, the startup period ends, or ctx is done.
// It returns the number of nodes that still report such a consumer, and the peers that had time to respond but did not.
// It waits at least minWait after the first contact for unknown peers, and at most responseTimeout for silent peers.
func (s *Sink) awaitConsumers(ctx context.Context, minWait, responseTimeout time.Duration) (missing int, unresponsive []id.PeerID) {
	s.fanMu.Lock()
	s.beginStartupLocked(false)
	began := s.startup.began
	contacted := cmp.Or(s.startup.contacted, began)
	s.fanMu.Unlock()
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.startup.ctx, cancel)()
	reports := make(chan waitingReport)
	asked, silent, waiting := make(map[id.PeerID]bool), make(map[id.PeerID]time.Time), make(map[id.PeerID]bool)
	ask := func(peer id.PeerID) {
		if !asked[peer] && len(asked) <= maxAskedPeers {
			asked[peer], silent[peer] = true, time.Now()
			requests.Go(func() { s.pollWaiting(ctx, peer, reports) })
		}
	}
	ticker := time.NewTicker(waitingPollInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		elapsed, allowance := time.Since(began), s.svc.networkAllowance()
		if elapsed >= startupPeriod+2*allowance {
			break
		}
		ask(s.svc.self)
		for p := range s.svc.disc.Catalog().Peers() {
			ask(p.ID())
		}
		discovered := minWait == 0 || time.Since(contacted) >= minWait+allowance
		responded := len(silent) == 0 || elapsed >= responseTimeout+2*allowance
		if discovered && responded && len(waiting) == 0 {
			break
		}
		select {
		case r := <-reports:
			delete(silent, r.peer)
			delete(waiting, r.peer)
			if r.waiting {
				waiting[r.peer] = true
			}
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
	for _, c := range s.Channels() { // these may have subscribed since their last report
		delete(waiting, c.Consumer)
		delete(silent, c.Consumer)
	}
	for peer, since := range silent {
		if time.Since(since) >= burstResponseTimeout {
			unresponsive = append(unresponsive, peer)
		}
	}
	return len(waiting), unresponsive
}

// pollWaiting asks a node and reports its responses, until it has no waiting consumer or ctx is done.
func (s *Sink) pollWaiting(ctx context.Context, peer id.PeerID, reports chan<- waitingReport) {
	for {
		waiting := s.askWaiting(ctx, peer)
		if ctx.Err() != nil {
			return
		}
		select {
		case reports <- waitingReport{peer, waiting}:
		case <-ctx.Done():
		}
		if !waiting {
			return
		}
		backoff.Sleep(ctx, waitingPollInterval)
	}
}

// askWaiting reports whether a node has a consumer that has yet to subscribe. It returns false if the node is
// unreachable or uses no streams.
func (s *Sink) askWaiting(ctx context.Context, peer id.PeerID) bool {
	stream := s.cfg.Stream
	if peer == s.svc.self {
		return s.svc.hasWaitingConsumer(stream, peer, s.epoch)
	}
	request := binary.BigEndian.AppendUint64(stream[:], s.epoch)
	response, err := transport.Request(ctx, s.svc.host, peer, wire.WaitingProtocol, request, 1)
	return err == nil && len(response) > 0
}

// serveWaiting handles wire.WaitingProtocol.
func (s *Service) serveWaiting(c transport.Stream) {
	transport.Respond(c, func(stream id.ID) []byte {
		var epoch [8]byte
		_, err := io.ReadFull(c, epoch[:])
		if err != nil || !s.hasWaitingConsumer(stream, c.Peer(), binary.BigEndian.Uint64(epoch[:])) {
			return nil
		}
		return []byte{1}
	})
}

// hasWaitingConsumer reports whether a consumer on this node has yet to subscribe to the given epoch of a producer.
func (s *Service) hasWaitingConsumer(stream id.ID, producer id.PeerID, epoch uint64) (waiting bool) {
	s.runInLoop(func() {
		_, sources := s.snapshot()
		for _, src := range sources {
			if src.cfg.Stream != stream || src.cfg.RemoteOnly && producer == s.self {
				continue
			}
			at, _ := src.position(producer)
			sub := src.subs[producer]
			if at.epoch != epoch && (sub == nil || sub.wantsFirstItems() && !sub.incompatible) {
				waiting = true
			}
		}
	})
	return waiting
}
