package dht

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// Limits on dialing the addresses that the DHT lists.
const (
	dialGap     = 100 * time.Millisecond // between the starts of two dials
	dialTimeout = 5 * time.Second
	maxDials    = triedMost // in flight
	maxRedials  = 4         // per tick
	enough      = 3         // dialing stops after meeting this many peers; gossip supplies the rest
)

// dialNew dials up to maxCandidates addresses from a lookup that were not dialed recently. Successive calls thus work
// through any number of false addresses. It reports whether undialed addresses remain and more peers are needed.
func (d *side) dialNew(ctx context.Context, node agent.Node, target krpc.ID, seen map[netip.AddrPort]int) (more bool) {
	d.listed = append(d.listed, pick(target, seen)...)
	now := time.Now()
	maps.DeleteFunc(seen, func(a netip.AddrPort, _ int) bool {
		_, dialed := d.s.tried.last(a, now)
		return dialed
	})
	fresh := pick(target, seen)
	for _, a := range fresh {
		if !slices.Contains(d.listed, a) {
			d.listed = append(d.listed, a)
		}
	}
	d.dial(ctx, node, fresh, triedMost)
	return len(seen) > len(fresh) && d.met(node) < enough
}

// redial dials a few addresses from the last lookup whose backoff has expired.
func (d *side) redial(ctx context.Context, node agent.Node) {
	d.dial(ctx, node, d.listed, maxRedials)
}

// dial identifies the peers at addrs and reports them to the node. It returns once it has started limit dials or the
// node has met enough peers, and does not wait for the results.
func (d *side) dial(ctx context.Context, node agent.Node, addrs []netip.AddrPort, limit int) {
	if len(addrs) == 0 || !node.Alone() && d.met(node) >= enough {
		return
	}
	s, self := d.s, node.Self().ID
	present := func(p id.PeerID) bool { return p == self || node.Knows(p) }
	for _, a := range addrs {
		if !s.tried.claim(a, time.Now(), present) {
			continue
		}
		s.flight <- struct{}{} // a slot frees up within dialTimeout, or when ctx is canceled
		// Behind a NAT without hairpinning, the dial to the node's own announcement always times out.
		awaited := d.starting && !d.isOwn(a)
		if awaited {
			d.first.Add(1)
		}
		s.dials.Go(func() {
			defer func() { <-s.flight }()
			if awaited {
				defer d.first.Done()
			}
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			who, err := node.Identify(ctx, siteOf(a))
			s.tried.finish(a, who, time.Now())
			if err != nil {
				s.cfg.Logger.Debug("dial to a peer from the DHT failed", "addr", a, "err", err)
			} else if !present(who) {
				node.Found(id.PeerAddr{ID: who, Addrs: siteOf(a)})
			}
		})
		if limit--; limit == 0 || !sleep(ctx, dialGap) || !node.Alone() && d.met(node) >= enough {
			return
		}
	}
}

// isOwn reports whether a is an address that this node announces.
func (d *side) isOwn(a netip.AddrPort) bool {
	return a.Addr() == d.own && slices.Contains(d.ports, a.Port())
}

// numMet returns how many addresses from the last lookup belong to a peer in the catalog.
func (d *side) met(node agent.Node) (n int) {
	now := time.Now()
	for _, a := range d.listed {
		if last, _ := d.s.tried.last(a, now); !last.who.IsZero() && node.Knows(last.who) {
			n++
		}
	}
	return n
}

// connecting reports whether an address from the last lookup is being dialed or belongs to another peer.
func (d *side) connecting(self id.PeerID) bool {
	now := time.Now()
	return slices.ContainsFunc(d.listed, func(a netip.AddrPort) bool {
		last, _ := d.s.tried.last(a, now)
		return !d.isOwn(a) && (last.inFlight || !last.who.IsZero() && last.who != self)
	})
}
