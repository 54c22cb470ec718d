package discovery

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// resolveTimeout bounds looking up a name.
const resolveTimeout = 5 * time.Second

// lookAt finds out who is at an address, and reaches those that are not in the catalog.
func (d *Discovery) lookAt(a overlay.Address) {
	ctx, cancel := context.WithTimeout(d.loopCtx, resolveTimeout)
	sites, err := d.host.Resolve(ctx, a.Text)
	cancel()
	spots := make([]overlay.Spot, len(sites))
	for i, s := range sites {
		spots[i].Addrs = s
	}
	if err != nil {
		spots = a.Spots // a name server that is away keeps no peers apart
	}
	var wait sync.WaitGroup
	for i := range spots {
		s := &spots[i]
		if at := slices.IndexFunc(a.Spots, func(o overlay.Spot) bool { return slices.Equal(o.Addrs, s.Addrs) }); at >= 0 {
			*s = a.Spots[at]
		}
		if s.Peer == d.self || d.presence(s.Peer) != overlay.Present {
			wait.Go(func() { d.visit(s) })
		}
	}
	wait.Wait()
	if d.loopCtx.Err() != nil {
		return
	}
	h := d.neighbours
	h.mu.Lock()
	a = h.addresses.Done(a.Text, spots, err, time.Now())
	h.mu.Unlock()
	h.wake()
	if err := a.Failure(); err != nil {
		h.missed(a.Text, err, func(reason string) bool { return h.addresses.Tell(a.Text, reason, time.Now()) })
	}
}

// found has a peer contacted that was found at an address, unless it is in the catalog.
func (d *Discovery) found(a PeerAddr) {
	if !d.store.known(a.ID) {
		d.neighbours.addContact(a, overlay.Found)
	}
}

// confirmed is [Discovery.found] for a peer of which there is recent evidence. It ends the backoff of the contact.
func (d *Discovery) confirmed(a PeerAddr) {
	if d.store.known(a.ID) {
		return
	}
	h := d.neighbours
	h.addContact(a, overlay.Found)
	h.mu.Lock()
	h.contacts.EndBackoff(a.ID)
	h.mu.Unlock()
	h.wake()
}

// visit finds out who is at a spot and connects to that peer.
func (d *Discovery) visit(s *overlay.Spot) {
	ctx, cancel := context.WithTimeout(d.loopCtx, 4*dialTimeout)
	defer cancel()
	d.checkReach(s.Addrs)
	p, err := d.host.Identify(ctx, s.Addrs)
	if err == nil && p != d.self && !d.store.known(p) {
		err = d.reach(ctx, PeerAddr{ID: p, Addrs: s.Addrs})
	}
	s.Refused, s.Err = PeerID{}, err
	switch {
	case err == nil:
		s.Peer, s.Answered, s.Checked = p, time.Now(), time.Now()
	case answered(err) || refusedHere(err):
		s.Refused = p
	}
}

// late is how long after the longest pause of a peer a sign of life may arrive.
const late = 2 * time.Second

// presence says what is known of a peer now.
func (d *Discovery) presence(p PeerID) overlay.Presence {
	switch {
	case !d.store.known(p):
		return overlay.Absent
	case d.store.silence(p) > stretch(d.cfg.announceEvery(d.store.size()), 1+d.cfg.AnnounceJitter)+late && !d.host.Connected(p):
		return overlay.Quiet
	default:
		return overlay.Present
	}
}

// otherNetworkNote says what is wrong with a contact that refuses this node for its network, and what to check.
const otherNetworkNote = "is in another network: check the network name on both nodes, and the port, because each network on a host has its own port"

// missed logs that a contact was not reached, if that is due.
func (h *neighbours) missed(contact any, err error, tell func(reason string) bool) {
	if h.d.loopCtx.Err() != nil {
		return
	}
	reason, text := "", "contact does not answer; it is tried again and again"
	if other, ok := errors.AsType[*transport.OtherPeerError](err); ok {
		reason, text = "other "+other.Peer.String(), "another peer answers at the address of a contact: if its key has changed, name the contact by its address alone"
	} else if closed, ok := errors.AsType[*link.CloseError](err); ok && isRefusal(closed.Code) {
		reason, text, err = closed.Code.Label(), "contact refused", closed
		switch closed.Code {
		case link.CodeBadProof:
			return // see estrange
		case link.CodeDifferentNetwork:
			text = "contact " + otherNetworkNote
		}
	}
	h.mu.Lock()
	now := tell(reason)
	h.mu.Unlock()
	if now {
		h.d.log.Warn(text, "contact", contact, "err", err)
	}
}

// refusedHere reports whether this node turned the peer down.
func refusedHere(err error) bool {
	closed, ok := errors.AsType[*link.CloseError](err)
	return ok && !closed.Remote && isRefusal(closed.Code)
}

// greetMet logs which contacts have come into the catalog.
func (h *neighbours) greetMet() {
	h.mu.Lock()
	contacts, addresses := h.contacts.Met(), h.addresses.Met()
	h.mu.Unlock()
	for _, k := range contacts {
		h.d.log.Info("contact reached", "contact", k.Addr.ID)
	}
	for _, a := range addresses {
		for _, s := range a.Relevant() {
			if s.Peer != h.d.self {
				h.d.log.Info("contact reached", "contact", a.Text, "peer", s.Peer)
			}
		}
	}
}

// checkReach says once that a node which listens on loopback alone was told of other machines.
func (d *Discovery) checkReach(addrs []string) {
	away := func(a string) bool { return !onLoopback(a) }
	open := func(l transport.Listener) bool { return !l.IP.IsLoopback() } // also where there are link-local addresses alone
	if d.env.Transient || !slices.ContainsFunc(addrs, away) || slices.ContainsFunc(d.host.Addr().Addrs, away) || slices.ContainsFunc(d.host.Listeners(), open) {
		return
	}
	d.keepsToHost.Do(func() {
		d.log.Warn("this node listens on loopback only, so that peers on other machines cannot connect to it: "+
			"open it with mosaik.WithReach(mosaik.LAN), or set MOSAIK_REACH=lan", "contact", addrs[0])
	})
}

func onLoopback(addr string) bool {
	return strings.HasPrefix(addr, "/ip4/127.") || strings.HasPrefix(addr, "/ip6/::1/")
}
