package p2p

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	interfacePollInterval = time.Second            // between polls of the interface addresses
	addrCheckInterval     = 10 * time.Second       // between checks of the published addresses if no interface has changed
	heartbeatGrace        = 500 * time.Millisecond // how late a heartbeat may arrive before it counts as missed
)

// watchAddresses signals AddrsChanged when the published addresses change. That happens when the interfaces change, as
// with a new DHCP lease, or when the NAT manager finds other external or circuit addresses.
func (h *host) watchAddresses() {
	tick := time.NewTicker(interfacePollInterval)
	defer tick.Stop()
	before, checkedAt := localIPs(), time.Now()
	// The first check always signals, because the addresses may have been read and changed before this goroutine started.
	var published []string
	for {
		select {
		case <-tick.C:
			now := localIPs()
			if maps.Equal(now, before) && time.Since(checkedAt) < addrCheckInterval {
				continue
			}
			h.interfacesChanged(before, now)
			before = now
		case <-h.refresh:
		case <-h.ctx.Done():
			return
		}
		checkedAt = time.Now()
		if now := h.Addr().Addrs; !slices.Equal(now, published) {
			published = now
			chans.Signal(h.addrsChanged)
		}
	}
}

// refreshAddrs makes watchAddresses check the published addresses immediately. It does not block.
func (h *host) refreshAddrs() { chans.Signal(h.refresh) }

// interfacesChanged closes the connections that a lost address has broken, without waiting for the heartbeat timeout.
// It also restarts reachability detection.
func (h *host) interfacesChanged(before, now map[netip.Addr]bool) {
	hasExtra := func(a, b map[netip.Addr]bool) bool {
		for ip := range a {
			if !b[ip] && !transport.LinkLocal(ip) { // Link-local addresses come and go with each container.
				return true
			}
		}
		return false
	}
	lost := hasExtra(before, now)
	if lost {
		h.closeConns(h.connsOnLostIPs(now), link.CodeTimeout)
		h.spawn(h.closeSilentConns)
	}
	if lost || hasExtra(now, before) {
		h.nat.Reset()
	}
}

// localIPs returns the addresses of all interfaces. The set is empty if the system does not provide them.
func localIPs() map[netip.Addr]bool {
	all, _ := net.InterfaceAddrs()
	out := make(map[netip.Addr]bool, len(all))
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out[p.Addr().Unmap()] = true
		}
	}
	return out
}

// connsOnLostIPs returns the connections whose local address is not in the given set. It skips QUIC connections that
// use a wildcard socket.
func (h *host) connsOnLostIPs(now map[netip.Addr]bool) (out []*conn) {
	if len(now) == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, list := range h.conns {
		for _, c := range list {
			if ip := addrIP(c.raw.LocalMultiaddr()).WithZone(""); ip.IsValid() && !ip.IsUnspecified() && !now[ip] {
				out = append(out, c)
			}
		}
	}
	return out
}

// closeSilentConns waits for one heartbeat interval, and closes the connections that have received nothing meanwhile.
func (h *host) closeSilentConns() {
	since := monoNow()
	if !backoff.Sleep(h.ctx, h.pingInterval+heartbeatGrace) {
		return
	}
	h.mu.Lock()
	var silent []*conn
	for _, st := range h.peers {
		for _, c := range st.usable {
			if c.lastActivity()+c.rtt.Load() < since {
				silent = append(silent, c)
			}
		}
	}
	h.mu.Unlock()
	h.closeConns(silent, link.CodeTimeout)
}

// staleConns returns the connections to a peer that have missed a heartbeat, provided that another connection has not.
// That means that the peer has moved, and the stale connections use its old address.
func (h *host) staleConns(p id.PeerID) (out []*conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peers[p]
	if st == nil {
		return nil
	}
	late := monoNow() - int64(h.pingInterval+heartbeatGrace)
	for _, c := range st.usable {
		if c.lastActivity()+c.rtt.Load() < late {
			out = append(out, c)
		}
	}
	if len(out) == len(st.usable) {
		return nil
	}
	return out
}

// confirmedStaleConns returns the connections to a peer that are stale, and still are after heartbeatGrace. When either
// process resumes after a pause, one connection is always read before the other.
func (h *host) confirmedStaleConns(p id.PeerID) []*conn {
	before := h.staleConns(p)
	if len(before) == 0 {
		return nil
	}
	backoff.Sleep(h.ctx, heartbeatGrace)
	return slices.DeleteFunc(h.staleConns(p), func(c *conn) bool { return !slices.Contains(before, c) })
}
