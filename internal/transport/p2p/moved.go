package p2p

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

const (
	interfacesEvery = time.Second            // between looks at the machine's addresses
	readdressEvery  = 10 * time.Second       // between looks at what others are told, when nothing seems to have changed
	silenceGrace    = 500 * time.Millisecond // that a sign of life may be later than the heartbeat
)

// watchAddresses notices when the machine gets other addresses, as with a new DHCP lease, or when others reach this host at
// other ones, and has them told.
func (h *host) watchAddresses() {
	tick := time.NewTicker(interfacesEvery)
	defer tick.Stop()
	before, told, looked := ownAddresses(), h.Addr().Addrs, time.Now()
	for {
		select {
		case <-tick.C:
			now := ownAddresses()
			if maps.Equal(now, before) && time.Since(looked) < readdressEvery {
				continue
			}
			h.moved(before, now)
			before = now
		case <-h.look:
		case <-h.ctx.Done():
			return
		}
		looked = time.Now()
		if now := h.Addr().Addrs; !slices.Equal(now, told) {
			told = now
			select {
			case h.addrsChanged <- struct{}{}:
			default:
			}
		}
	}
}

// readdress has the addresses looked at now.
func (h *host) readdress() {
	select {
	case h.look <- struct{}{}:
	default:
	}
}

// moved closes connections that the loss of an address has broken, long before the heartbeat would, and has peers asked
// again who can reach this host.
func (h *host) moved(before, now map[netip.Addr]bool) {
	other := func(a, b map[netip.Addr]bool) bool {
		for ip := range a {
			if !b[ip] && !transport.LinkLocal(ip) { // those of containers go with each of them
				return true
			}
		}
		return false
	}
	lost := other(before, now)
	if lost {
		h.drop(h.stranded(now), link.CodeTimeout)
		h.start(h.dropSilent)
	}
	if lost || other(now, before) {
		h.nat.Reset()
	}
}

// ownAddresses returns the machine's addresses; none if the system does not tell.
func ownAddresses() map[netip.Addr]bool {
	all, _ := net.InterfaceAddrs()
	out := make(map[netip.Addr]bool, len(all))
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out[p.Addr().Unmap()] = true
		}
	}
	return out
}

// stranded returns the connections whose own end is at an address that the machine has no longer. Those of QUIC are at no
// address of their own.
func (h *host) stranded(now map[netip.Addr]bool) (out []*conn) {
	if len(now) == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, list := range h.conns {
		for _, c := range list {
			if ip := ipIn(c.raw.LocalMultiaddr()).WithZone(""); ip.IsValid() && !ip.IsUnspecified() && !now[ip] {
				out = append(out, c)
			}
		}
	}
	return out
}

// dropSilent closes the connections on which nothing arrives for a heartbeat from now on.
func (h *host) dropSilent() {
	since := clock()
	timer := time.NewTimer(h.pingEvery + silenceGrace)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-h.ctx.Done():
		return
	}
	h.mu.Lock()
	var silent []*conn
	for _, st := range h.peers {
		for _, c := range st.usable {
			if c.lastHeard() < since {
				silent = append(silent, c)
			}
		}
	}
	h.mu.Unlock()
	h.drop(silent, link.CodeTimeout)
}

// outdone returns the connections to a peer that have missed a heartbeat while another has not: the peer has moved, and
// they lead to where it was.
func (h *host) outdone(p id.PeerID) (out []*conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peers[p]
	if st == nil {
		return nil
	}
	late := clock() - int64(h.pingEvery+silenceGrace)
	for _, c := range st.usable {
		if c.lastHeard() < late {
			out = append(out, c)
		}
	}
	if len(out) == len(st.usable) {
		return nil
	}
	return out
}
