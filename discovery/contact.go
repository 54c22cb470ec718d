package discovery

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// resolveTimeout bounds a DNS lookup.
const resolveTimeout = 5 * time.Second

// checkSeed resolves a seed address, identifies the nodes behind it, and dials those that are not in the catalog.
func (d *Discovery) checkSeed(a overlay.Address) {
	ctx, cancel := context.WithTimeout(d.loopCtx, resolveTimeout)
	sites, err := d.host.Resolve(ctx, a.Raw)
	cancel()
	targets := make([]overlay.Target, len(sites))
	for i, s := range sites {
		targets[i].Addrs = s
	}
	if err != nil {
		targets = a.Targets // keep the previous targets, so that a DNS outage does not partition the network
	}
	var wait sync.WaitGroup
	for i := range targets {
		s := &targets[i]
		if at := slices.IndexFunc(a.Targets, func(o overlay.Target) bool { return slices.Equal(o.Addrs, s.Addrs) }); at >= 0 {
			*s = a.Targets[at]
		}
		if s.Peer == d.self || d.presence(s.Peer) != overlay.Present {
			wait.Go(func() { d.checkTarget(s) })
		}
	}
	wait.Wait()
	if d.loopCtx.Err() != nil {
		return
	}
	ns := d.neighbors
	ns.mu.Lock()
	a = ns.addresses.Done(a.Raw, targets, err, time.Now())
	ns.mu.Unlock()
	ns.wake()
	if err := a.Failure(); err != nil {
		ns.logContactFailure(a.Raw, err, func(reason string) bool { return ns.addresses.ShouldLog(a.Raw, reason, time.Now()) })
	}
}

// addDiscovered schedules a dial to a discovered peer, unless the peer is in the catalog.
func (d *Discovery) addDiscovered(a PeerAddr) {
	if !d.store.known(a.ID) {
		d.neighbors.addContact(a, overlay.Found)
	}
}

// addConfirmed is like addDiscovered for a peer that has just responded. It also cancels the contact's backoff.
func (d *Discovery) addConfirmed(a PeerAddr) {
	if d.store.known(a.ID) {
		return
	}
	ns := d.neighbors
	ns.addContact(a, overlay.Found)
	ns.mu.Lock()
	ns.contacts.EndBackoff(a.ID)
	ns.mu.Unlock()
	ns.wake()
}

// checkTarget identifies the node at a target and connects to it.
func (d *Discovery) checkTarget(s *overlay.Target) {
	ctx, cancel := context.WithTimeout(d.loopCtx, 4*dialTimeout)
	defer cancel()
	d.warnIfLoopbackOnly(s.Addrs)
	p, err := d.host.Identify(ctx, s.Addrs)
	if err == nil && p != d.self && !d.store.known(p) {
		err = d.syncs.connectAndSync(ctx, PeerAddr{ID: p, Addrs: s.Addrs})
	}
	s.Rejected, s.Err = PeerID{}, err
	switch {
	case err == nil:
		s.Peer, s.LastResponse, s.Checked = p, time.Now(), time.Now()
	case rejectedByPeer(err) || rejectedLocally(err):
		s.Rejected = p
	}
}

// heartbeatSlack is added to the longest heartbeat interval before a heartbeat counts as overdue.
const heartbeatSlack = 2 * time.Second

// presence returns the current liveness of a peer.
func (d *Discovery) presence(p PeerID) overlay.Presence {
	switch {
	case !d.store.known(p):
		return overlay.Absent
	case d.store.silence(p) > scale(d.cfg.heartbeatInterval(d.store.size()), 1+d.cfg.AnnounceJitter)+heartbeatSlack && !d.host.Connected(p):
		return overlay.Overdue
	default:
		return overlay.Present
	}
}

// otherNetworkNote explains that a contact belongs to another network, and what to check.
const otherNetworkNote = "is in another network: check the network name on both nodes, and the port, because each network on a host has its own port"

// logContactFailure logs a failed attempt to reach a contact if shouldLog allows it. It calls shouldLog with ns.mu held.
func (ns *neighborSet) logContactFailure(contact any, err error, shouldLog func(reason string) bool) {
	if ns.d.loopCtx.Err() != nil {
		return
	}
	reason, text := "", "contact does not respond; retrying"
	if other, ok := errors.AsType[*transport.OtherPeerError](err); ok {
		reason, text = "other "+other.Peer.String(), "a different peer responds at the contact's address: if its key has changed, configure only the address"
	} else if closed, ok := errors.AsType[*link.CloseError](err); ok && isRejection(closed.Code) {
		reason, text, err = closed.Code.Label(), "handshake with contact rejected", closed
		switch closed.Code {
		case link.CodeBadProof:
			return // logged by recordMismatch
		case link.CodeDifferentNetwork:
			text = "contact " + otherNetworkNote
		}
	}
	ns.mu.Lock()
	due := shouldLog(reason)
	ns.mu.Unlock()
	if due {
		ns.d.log.Warn(text, "contact", contact, "err", err)
	}
}

// rejectedLocally reports whether this node rejected the peer.
func rejectedLocally(err error) bool {
	closed, ok := errors.AsType[*link.CloseError](err)
	return ok && !closed.Remote && isRejection(closed.Code)
}

// logReachedContacts logs the configured contacts that have entered the catalog since the last call.
func (ns *neighborSet) logReachedContacts() {
	ns.mu.Lock()
	contacts, addresses := ns.contacts.TakeReached(), ns.addresses.TakeReached()
	ns.mu.Unlock()
	for _, k := range contacts {
		ns.d.log.Info("contact reached", "contact", k.Addr.ID)
	}
	for _, a := range addresses {
		for _, s := range a.Relevant() {
			if s.Peer != ns.d.self {
				ns.d.log.Info("contact reached", "contact", a.Raw, "peer", s.Peer)
			}
		}
	}
}

// warnIfLoopbackOnly logs one warning if this node listens only on loopback but has a contact on another host.
func (d *Discovery) warnIfLoopbackOnly(addrs []string) {
	remote := func(a string) bool { return !onLoopback(a) }
	open := func(l transport.Listener) bool { return !l.IP.IsLoopback() } // also covers link-local addresses
	if d.env.Transient || !slices.ContainsFunc(addrs, remote) || slices.ContainsFunc(d.host.Addr().Addrs, remote) || slices.ContainsFunc(d.host.Listeners(), open) {
		return
	}
	d.loopbackWarning.Do(func() {
		d.log.Warn("this node listens on loopback only, so peers on other hosts cannot connect to it: "+
			"use mosaik.WithReach(mosaik.LAN), or set MOSAIK_REACH=lan", "contact", addrs[0])
	})
}

func onLoopback(addr string) bool {
	return strings.HasPrefix(addr, "/ip4/127.") || strings.HasPrefix(addr, "/ip6/::1/")
}
