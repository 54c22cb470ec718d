package nat

import (
	"context"
	"net/netip"
	"slices"

	"github.com/mosaik-go/mosaik/internal/net/transport/nat/portmap"
)

// portMapping is the host's port mapping at its router. Manager.mu guards it.
type portMapping struct {
	portmap.Mapping
	// cancel removes the mapping. It is nil while no mapping is requested.
	cancel context.CancelFunc
	// done is closed when the goroutine of the latest mapping has exited. It is nil before the first mapping.
	done chan struct{}
	// generation counts the changes of the mapping. Each change invalidates the dial-backs that are in flight.
	generation int
}

// stop removes the mapping.
func (pm *portMapping) stop() {
	if pm.cancel != nil {
		pm.cancel()
	}
	pm.Mapping, pm.cancel = portmap.Mapping{}, nil
	pm.generation++
}

// ports returns the external ports.
func (pm *portMapping) ports() (out []Port) {
	for _, p := range pm.Ports {
		out = append(out, Port(p))
	}
	return out
}

// unconfirmedAddrs returns the external addresses that the router reports, until a peer has tested the host from the
// internet. Without these addresses, two hosts behind routers could connect only with the help of a reachable third host.
func (pm *portMapping) unconfirmedAddrs(observed observations) (out []ExternalAddr) {
	if !isPublicUnicastIPv4(pm.Addr) {
		return nil
	}
	for _, o := range observed {
		if o.tested && isPublicUnicastIPv4(o.ip) {
			return nil
		}
	}
	for _, p := range pm.ports() {
		out = append(out, ExternalAddr{Multiaddr: p.Multiaddr(pm.Addr)})
	}
	return out
}

// blocked reports whether a dial-back to the mapped ports has failed. The cause is then probably the host's firewall. If
// peers observe another address than the router's, the cause is a second NAT instead.
func (pm *portMapping) blocked(observed observations) bool {
	for _, o := range observed {
		if len(pm.Ports) > 0 && o.ip == pm.Addr && o.tested && len(o.open) == 0 {
			return true
		}
	}
	return false
}

// needsMapping reports whether a host should request a port mapping. advertised is set if it has [Config.AdvertisedPorts].
func needsMapping(listenIPs []netip.Addr, advertised bool, addrs []observedAddr) bool {
	listenIPs = slices.DeleteFunc(slices.Clone(listenIPs), func(ip netip.Addr) bool { return !ip.Is4() || !ip.IsGlobalUnicast() })
	if len(listenIPs) == 0 {
		return false // A router forwards only IPv4, and not to loopback addresses.
	}
	behindNAT := slices.ContainsFunc(addrs, func(a observedAddr) bool { return !a.local })
	if known, reachable := reachability(addrs); known && !reachable && behindNAT {
		return true
	}
	// Until a peer observes the host from the internet, the lack of a public address is the only evidence of a NAT. Peers on
	// the same LAN cannot detect it.
	return !advertised && !slices.ContainsFunc(listenIPs, isPublicUnicastIPv4) &&
		!slices.ContainsFunc(addrs, func(a observedAddr) bool { return isPublicUnicastIPv4(a.ip) })
}

// reconcileMapping requests a port mapping if the host needs it. The mapping then lasts until [Manager.Reset].
func (m *Manager) reconcileMapping() {
	if m.cfg.Transient || m.cfg.WithoutPortMapping {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mapping.cancel == nil && needsMapping(m.host.ListenIPs(), len(m.cfg.AdvertisedPorts) > 0, m.observed.addrs()) {
		m.startMappingLocked(portmap.Maintain)
	}
}

// mapFunc is the type of [portmap.Maintain], which tests replace.
type mapFunc func(context.Context, []portmap.Port, func(portmap.Mapping, error))

// startMappingLocked starts the goroutine that maintains the mapping.
func (m *Manager) startMappingLocked(maintain mapFunc) {
	var ports []portmap.Port
	for _, p := range m.listenPorts() {
		ports = append(ports, portmap.Port(p))
	}
	ctx, cancel := context.WithCancel(m.ctx)
	previous, done := m.mapping.done, make(chan struct{})
	started := m.host.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous // On the same router, removing the previous mapping would also remove the new mapping.
		}
		maintain(ctx, ports, func(mapping portmap.Mapping, err error) { m.updateMapping(ctx, mapping, err) })
	})
	if !started {
		cancel()
		return
	}
	m.mapping.cancel, m.mapping.done = cancel, done
}

// updateMapping records a mapping that is new, restored or lost, and triggers new dial-backs.
func (m *Manager) updateMapping(ctx context.Context, mapping portmap.Mapping, err error) {
	m.mu.Lock()
	old := m.mapping.Mapping
	if ctx.Err() != nil || len(mapping.Ports) == 0 && len(old.Ports) == 0 {
		m.mu.Unlock()
		m.cfg.Logger.Debug("no port mapping", "err", err)
		return
	}
	m.mapping.Mapping = mapping
	m.mapping.generation++
	if mapping.Equal(old) {
		for _, o := range m.observed {
			o.invalidate()
		}
	} else {
		clear(m.observed)
	}
	m.mu.Unlock()
	switch {
	case len(mapping.Ports) == 0:
		m.cfg.Logger.Info("lost the port mapping; retrying", "err", err)
	case mapping.Equal(old):
		m.cfg.Logger.Debug("restored the port mapping")
	default:
		m.cfg.Logger.Info("the router forwards ports to this node", "ports", mapping.Ports, "addr", mapping.Addr)
	}
	m.Wake()
	m.host.RefreshAddrs()
}
