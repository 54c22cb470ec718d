package p2p

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/nat/relay"
)

// heldPlace is a place at a relay.
type heldPlace struct {
	stream transport.Stream
	addrs  []string // of this host, through the relay
	since  time.Time
}

// errNoRelayAddress reports a relay that gives no address at which others can dial it.
var errNoRelayAddress = errors.New("the relay has no address for others")

// keepPlaces holds as many places at relays as the host needs. It reports whether it has them.
func (o *outside) keepPlaces() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	fronts := o.sights.fronts()
	_, open := judge(fronts)
	needed := needsRelays(fronts, o.h.publicIPv4)
	if open && !needed {
		for _, p := range o.held {
			p.stream.SetReadDeadline(time.Now()) // await ends it: under the mutex that could take long
		}
	}
	if !needed || o.h.cfg.Passing {
		return true
	}
	enough := len(o.held) >= relaysWanted
	if !o.seeking && (!enough || o.lacksIPv4RelayLocked()) {
		o.seeking = o.h.start(o.seek)
	}
	return enough
}

// seek asks peers for places until there are enough, or none is left to ask.
func (o *outside) seek() {
	defer func() {
		o.mu.Lock()
		o.seeking = false
		o.mu.Unlock()
	}()
	for _, c := range o.h.near() {
		if o.wantsPlace(c.peer) {
			o.take(c)
		}
	}
	o.mu.Lock()
	onlyIPv4 := o.lacksIPv4RelayLocked()
	o.mu.Unlock()
	for _, p := range o.h.strangers(onlyIPv4) {
		if !o.wantsPlace(p) {
			continue
		}
		ctx, cancel := context.WithTimeout(o.h.ctx, dialTimeoutLocal)
		c, err := o.h.connectDirectly(ctx, id.PeerAddr{ID: p})
		cancel()
		if err != nil {
			o.mu.Lock()
			o.refusedLocked(p)
			o.mu.Unlock()
			continue
		}
		o.take(c)
	}
}

// wantsPlace reports whether a place at the peer is wanted now.
func (o *outside) wantsPlace(p id.PeerID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return (len(o.held) < relaysWanted || o.lacksIPv4RelayLocked()) && o.held[p] == nil && !o.muteLocked(p, time.Now()) && o.h.ctx.Err() == nil
}

// strangers returns some peers without a connection that can perhaps be dialled directly: over IPv4, if onlyIPv4 is
// set.
func (h *host) strangers(onlyIPv4 bool) (out []id.PeerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	looked := 0
	for p, st := range h.peers { // in random order
		if looked++; len(out) == strangersMost || looked > 64*strangersMost {
			break
		}
		public := func(text string) bool {
			a, err := parseDialled(text)
			return err == nil && !isCircuit(a) && ipIn(a).IsValid() && farness(ipIn(a)) == 0 && (!onlyIPv4 || isPublicIPv4(a))
		}
		if len(st.usable) == 0 && slices.ContainsFunc(st.addrs, public) {
			out = append(out, p)
		}
	}
	return out
}

// take asks a peer for a place.
func (o *outside) take(c *conn) {
	ctx, cancel := context.WithTimeout(o.h.ctx, openTimeout)
	defer cancel()
	s, err := c.open(ctx, relay.ServerProtocol)
	var at []string
	if err == nil {
		at, err = relay.Hold(ctx, s)
	}
	place := &heldPlace{stream: s, since: time.Now()}
	for _, a := range at {
		if text, err := circuitAddress(c.peer, a); err == nil && len(place.addrs) < relayAddrs {
			if _, err := parseDialled(text); err == nil {
				place.addrs = append(place.addrs, text)
			}
		}
	}
	if err == nil && len(place.addrs) == 0 {
		s.Abort(link.CodeProtocolViolation)
		err = errNoRelayAddress
	}
	o.mu.Lock()
	surplus := err == nil && len(o.held) >= relaysWanted && place.overIPv6Only()
	if err != nil || surplus {
		o.refusedLocked(c.peer)
	} else {
		o.held[c.peer] = place
	}
	o.mu.Unlock()
	if surplus {
		s.Abort(link.CodeSuccess)
		return
	}
	if err != nil {
		o.h.log.Debug("a peer does not relay for this node", "peer", c.peer, "err", err)
		return
	}
	o.h.log.Debug("a peer relays for this node", "peer", c.peer)
	o.h.readdress()
	o.h.start(func() { o.await(c, place) })
}

// await waits until a place is lost, and has it replaced.
func (o *outside) await(c *conn, place *heldPlace) {
	o.h.meter.relays.Inc()
	defer o.h.meter.relays.Dec()
	place.stream.Read(make([]byte, 1))
	place.stream.Abort(link.CodeSuccess)
	takenBack := false
	select {
	case <-c.gone: // the relay has ended, and may start again
	case <-time.After(goneSoon):
		takenBack = true
	}
	p := c.peer
	o.mu.Lock()
	if o.held[p] == place {
		delete(o.held, p)
	}
	if takenBack && time.Since(place.since) < placeShort {
		o.refusedLocked(p) // each change of the addresses is news for the whole network
	} else {
		delete(o.mute, p)
	}
	o.mu.Unlock()
	o.h.log.Debug("a peer relays for this node no more", "peer", p)
	o.h.readdress()
	o.wake()
}
