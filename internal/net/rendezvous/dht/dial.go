package dht

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// Limits on dialing the addresses that the DHT lists.
const (
	dialInterval = 100 * time.Millisecond // between the starts of two dials
	dialTimeout  = 5 * time.Second
	maxDials     = maxCandidates // in flight
	maxRedials   = 4             // per tick
	enoughPeers  = 3             // dialing stops after meeting this many peers; gossip supplies the rest
)

// dialNew dials up to maxCandidates addresses from a lookup that were not dialed recently. Successive calls thus work
// through any number of false addresses. It reports whether undialed addresses remain and more peers are needed.
func (w *worker) dialNew(ctx context.Context, node agent.Node, target krpc.ID, seen map[netip.AddrPort]int) (more bool) {
	w.listed = append(w.listed, pick(target, seen)...)
	now := time.Now()
	maps.DeleteFunc(seen, func(a netip.AddrPort, _ int) bool {
		_, dialed := w.source.history.last(a, now)
		return dialed
	})
	fresh := pick(target, seen)
	for _, a := range fresh {
		if !slices.Contains(w.listed, a) {
			w.listed = append(w.listed, a)
		}
	}
	w.dial(ctx, node, fresh, maxCandidates)
	return len(seen) > len(fresh) && w.numMet(node) < enoughPeers
}

// redial dials a few addresses from the last lookup whose backoff has expired.
func (w *worker) redial(ctx context.Context, node agent.Node) {
	w.dial(ctx, node, w.listed, maxRedials)
}

// dial identifies the peers at addrs and reports them to the node. It returns once it has started limit dials or the
// node has met enough peers, and does not wait for the results.
func (w *worker) dial(ctx context.Context, node agent.Node, addrs []netip.AddrPort, limit int) {
	if len(addrs) == 0 || !node.Alone() && w.numMet(node) >= enoughPeers {
		return
	}
	s, self := w.source, node.Self().ID
	present := func(p id.PeerID) bool { return p == self || node.Knows(p) }
	for _, a := range addrs {
		if !s.history.claim(a, time.Now(), present) {
			continue
		}
		s.dialSlots <- struct{}{} // a slot frees up within dialTimeout, or when ctx is canceled
		// Behind a NAT without hairpinning, the dial to the node's own announcement always times out.
		awaited := w.starting && !w.isOwn(a)
		if awaited {
			w.first.Add(1)
		}
		s.dials.Go(func() {
			defer func() { <-s.dialSlots }()
			if awaited {
				defer w.first.Done()
			}
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			peerID, err := node.Identify(ctx, siteOf(a))
			s.history.finish(a, peerID, time.Now())
			if err != nil {
				s.cfg.Logger.Debug("dial to a peer from the DHT failed", "addr", a, "err", err)
			} else if !present(peerID) {
				node.Found(id.PeerAddr{ID: peerID, Addrs: siteOf(a)})
			}
		})
		limit--
		if limit == 0 || !backoff.Sleep(ctx, dialInterval) || !node.Alone() && w.numMet(node) >= enoughPeers {
			return
		}
	}
}

// isOwn reports whether a is an address that this node announces.
func (w *worker) isOwn(a netip.AddrPort) bool {
	return a.Addr() == w.publicIP && slices.Contains(w.ports, a.Port())
}

// numMet returns how many addresses from the last lookup belong to a peer in the catalog.
func (w *worker) numMet(node agent.Node) (n int) {
	now := time.Now()
	for _, a := range w.listed {
		if last, _ := w.source.history.last(a, now); !last.peer.IsZero() && node.Knows(last.peer) {
			n++
		}
	}
	return n
}

// connecting reports whether an address from the last lookup is being dialed or belongs to another peer.
func (w *worker) connecting(self id.PeerID) bool {
	now := time.Now()
	return slices.ContainsFunc(w.listed, func(a netip.AddrPort) bool {
		last, _ := w.source.history.last(a, now)
		return !w.isOwn(a) && (last.inFlight || !last.peer.IsZero() && last.peer != self)
	})
}
