package p2p

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/transport/nat/portmap"
)

// portMapping is a host's port mapping at its router. The mutex of [outside] guards it.
type portMapping struct {
	portmap.Mapping
	cancel context.CancelFunc // removes the mapping; nil: none is requested
	done   chan struct{}      // closed when the goroutine of the latest mapping has ended; nil: there was none
	// generation counts the changes after which an earlier dial-back is outdated.
	generation int
}

// stop removes the mapping.
func (m *portMapping) stop() {
	if m.cancel != nil {
		m.cancel()
	}
	m.Mapping, m.cancel = portmap.Mapping{}, nil
	m.generation++
}

// ports returns the external ports.
func (m *portMapping) ports() (out []port) {
	for _, p := range m.Ports {
		out = append(out, port{p.UDP, p.Number})
	}
	return out
}

// unconfirmed returns the external addresses as the router reports them, until a peer has tried to dial the host from the
// internet. Without them, two hosts behind routers could not meet unless a third one is reachable.
func (m *portMapping) unconfirmed(sights outlook) (out []candidate) {
	if !publicUnicast4(m.Addr) {
		return nil
	}
	for _, s := range sights {
		if s.tried && publicUnicast4(s.ip) {
			return nil
		}
	}
	for _, x := range m.ports() {
		if a, err := addrOf(m.Addr, x); err == nil {
			out = append(out, candidate{addr: a, ip: m.Addr})
		}
	}
	return out
}

func publicUnicast4(ip netip.Addr) bool { return ip.Is4() && ip.IsGlobalUnicast() && farness(ip) == 0 }

// needsMapping reports whether a host that listens on the addresses own should request a port mapping. advertises says
// that the configuration names an external address.
func needsMapping(own []netip.Addr, advertises bool, fronts []front) bool {
	own = slices.DeleteFunc(slices.Clone(own), func(ip netip.Addr) bool { return !ip.Is4() || !ip.IsGlobalUnicast() })
	if len(own) == 0 {
		return false // a router forwards IPv4 only, and not to loopback
	}
	if known, open := judge(fronts); known && !open && slices.ContainsFunc(fronts, func(f front) bool { return !f.own }) {
		return true
	}
	// Until a peer sees the host from the internet, having only private addresses is the only sign of a NAT. Peers on the
	// same LAN say nothing about it.
	return !advertises && !slices.ContainsFunc(own, publicUnicast4) &&
		!slices.ContainsFunc(fronts, func(f front) bool { return publicUnicast4(f.ip) })
}

// keepMapping requests a port mapping if the host needs one. The mapping then lasts until the host's addresses change.
func (o *outside) keepMapping() {
	if o.h.cfg.Passing || o.h.cfg.WithoutPortMapping {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mapping.cancel != nil {
		return
	}
	var own []netip.Addr
	for _, a := range spellOut(o.h.listening(), interfaces()) {
		own = append(own, ipIn(a))
	}
	if needsMapping(own, len(o.h.advertised) > 0, o.sights.fronts()) {
		o.startMappingLocked(portmap.Keep)
	}
}

// startMappingLocked runs keep, which is [portmap.Keep] except in tests.
func (o *outside) startMappingLocked(keep func(context.Context, []portmap.Port, func(portmap.Mapping, error))) {
	var ports []portmap.Port
	for _, x := range o.listening() {
		ports = append(ports, portmap.Port{UDP: x.udp, Number: x.number})
	}
	ctx, cancel := context.WithCancel(o.h.ctx)
	previous, done := o.mapping.done, make(chan struct{})
	started := o.h.start(func() {
		defer close(done)
		if previous != nil {
			<-previous // at the same router, the removal of the previous mapping would remove the new one
		}
		keep(ctx, ports, func(m portmap.Mapping, err error) { o.remap(ctx, m, err) })
	})
	if !started {
		cancel()
		return
	}
	o.mapping.cancel, o.mapping.done = cancel, done
}

// remap records a mapping that is new, restored or lost, and has peers dial the host again.
func (o *outside) remap(ctx context.Context, m portmap.Mapping, err error) {
	o.mu.Lock()
	old := o.mapping.Mapping
	if ctx.Err() != nil || len(m.Ports) == 0 && len(old.Ports) == 0 {
		o.mu.Unlock()
		o.h.log.Debug("no port mapping", "err", err)
		return
	}
	o.mapping.Mapping = m
	o.mapping.generation++
	if m.Equal(old) {
		for _, s := range o.sights {
			s.outdate()
		}
	} else {
		clear(o.sights)
	}
	o.mu.Unlock()
	switch {
	case len(m.Ports) == 0:
		o.h.log.Info("lost the port mapping; retrying", "err", err)
	case m.Equal(old):
		o.h.log.Debug("restored the port mapping")
	default:
		o.h.log.Info("the router forwards ports to this node", "ports", m.Ports, "addr", m.Addr)
	}
	o.wake()
	o.h.readdress()
}

// outdate makes the host ask the peer again. Until then, a failed dial-back counts as not tried.
func (s *sight) outdate() {
	if stale := time.Now().Add(-sightFresh - time.Second); s.at.After(stale) {
		s.at = stale
	}
	s.tried = len(s.open) > 0
}
