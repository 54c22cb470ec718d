package p2p

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// advertisedAddrs parses the configured addresses that the host publishes in addition to its listen addresses. A
// host:port address expands to TCP and QUIC, and its host may be a DNS name.
func advertisedAddrs(configured []string) (out []ma.Multiaddr, err error) {
	for _, addr := range configured {
		addrs, err := expandAdvertised(addr)
		if err != nil {
			return nil, fmt.Errorf("advertised address %q: %w", addr, err)
		}
		out = append(out, addrs...)
	}
	if len(out) > maxAddrs {
		return nil, fmt.Errorf("%d advertised addresses; the limit is %d", len(out), maxAddrs)
	}
	return out, nil
}

func expandAdvertised(addr string) ([]ma.Multiaddr, error) {
	if strings.HasPrefix(addr, "/") {
		a, err := parseDialAddr(addr)
		if err == nil && manet.IsIP6LinkLocal(a) {
			err = transport.ErrLinkLocal
		}
		return []ma.Multiaddr{a}, err
	}
	host, port, err := transport.SplitAdvertised(addr)
	if err != nil {
		return nil, err
	}
	family := "dns"
	if ip, err := netip.ParseAddr(host); err == nil {
		family = familyOf(ip)
	}
	return tcpAndQUIC(family, host, port)
}

// familyOf returns the multiaddr protocol of an IP address.
func familyOf(ip netip.Addr) string {
	if ip.Is4() {
		return "ip4"
	}
	return "ip6"
}

// tcpAndQUIC returns the TCP and QUIC multiaddrs for a host and port.
func tcpAndQUIC(family, host string, port int) (out []ma.Multiaddr, err error) {
	for _, format := range []string{"/%s/%s/tcp/%d", "/%s/%s/udp/%d/quic-v1"} {
		a, err := ma.NewMultiaddr(fmt.Sprintf(format, family, host, port))
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return out, nil
}

// candidate is an address at which peers may be able to reach this host.
type candidate struct {
	addr       ma.Multiaddr
	ip         netip.Addr // invalid for a DNS address
	iface      string     // name of the interface that has the address; empty if unknown
	advertised bool       // the address comes from the configuration
	confirmed  bool       // a peer has reached this host at the address
}

// rankAddrs returns up to maxAddrs addresses, ordered by how likely they are to work from another host: advertised
// addresses, then physical interfaces, then container and virtual machine networks. Within the last two classes,
// confirmed addresses come first, and the first address of every interface precedes any second address.
//
// Loopback addresses are omitted unless the reach is Host or there is no other address.
func rankAddrs(all []candidate, reach transport.Reach) []string {
	nonLoopback := slices.DeleteFunc(slices.Clone(all), func(c candidate) bool { return c.ip.IsLoopback() && !c.advertised })
	if reach != transport.ReachHost && len(nonLoopback) > 0 {
		all = nonLoopback
	}
	type key struct {
		iface string
		v6    bool
	}
	ips := make(map[key][]netip.Addr)
	for _, c := range all {
		k := key{c.iface, c.ip.Is6()}
		if !slices.Contains(ips[k], c.ip) {
			ips[k] = append(ips[k], c.ip)
		}
	}
	for _, list := range ips {
		slices.SortFunc(list, netip.Addr.Compare)
	}
	group := func(c candidate) int {
		switch {
		case c.advertised:
			return 0
		case c.ip.Is4() && c.ip.IsLinkLocalUnicast(): // self-assigned for lack of a DHCP server
			return 3
		case isVirtualInterface(c.iface):
			return 2
		}
		return 1
	}
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b candidate) int {
		if a.advertised && b.advertised {
			return 0 // Keep the order of the configuration.
		}
		return cmp.Or(
			cmp.Compare(group(a), group(b)),
			cmp.Compare(trueFirst(a.confirmed), trueFirst(b.confirmed)),
			cmp.Compare(slices.Index(ips[key{a.iface, a.ip.Is6()}], a.ip), slices.Index(ips[key{b.iface, b.ip.Is6()}], b.ip)),
			cmp.Compare(a.iface, b.iface),
			a.ip.Compare(b.ip),
			strings.Compare(a.addr.String(), b.addr.String()), // TCP before QUIC
		)
	})
	var out []string
	for _, c := range all {
		if addr := c.addr.String(); !slices.Contains(out, addr) && len(out) < maxAddrs {
			out = append(out, addr)
		}
	}
	return out
}

// virtualInterfacePrefixes are the name prefixes of container and virtual machine interfaces. Ordinary bridges such as
// br0 are not listed, because they carry the host's LAN address.
var virtualInterfacePrefixes = []string{
	"docker", "br-", "veth", "virbr", "vnet", "podman", "cni", "flannel", "cali", "cilium", "weave", "kube", "lxcbr", "lxdbr", "incusbr",
	"vboxnet", "vmnet", "vEthernet",
}

func isVirtualInterface(iface string) bool {
	return slices.ContainsFunc(virtualInterfacePrefixes, func(prefix string) bool { return strings.HasPrefix(iface, prefix) })
}

// Addr implements [transport.Host]. It returns the advertised, external and listen addresses, best first, followed by
// the circuit addresses. Wildcard addresses are expanded.
func (h *host) Addr() id.PeerAddr {
	var all []candidate
	for _, m := range h.advertised {
		all = append(all, candidate{addr: m, ip: addrIP(m), advertised: true})
	}
	external, relayed := h.nat.Addrs()
	for _, e := range external {
		if m, err := ma.NewMultiaddr(e.Multiaddr); err == nil {
			all = append(all, candidate{addr: m, ip: addrIP(m), confirmed: e.Confirmed})
		}
	}
	owners := interfaces()
	h.mu.Lock()
	for _, m := range expandWildcards(h.boundAddrs(), owners) {
		if !manet.IsIP6LinkLocal(m) {
			ip := addrIP(m)
			all = append(all, candidate{addr: m, ip: ip, iface: owners[ip], confirmed: h.confirmedIPs[ip]})
		}
	}
	h.mu.Unlock()
	direct := rankAddrs(all, h.cfg.Reach)
	return id.PeerAddr{ID: h.self, Addrs: append(direct[:min(len(direct), maxAddrs-len(relayed))], relayed...)}
}

// Listeners implements [transport.Host].
func (h *host) Listeners() (out []transport.Listener) {
	for _, m := range h.stack.swarm.ListenAddresses() {
		l := transport.Listener{Transport: "tcp", IP: addrIP(m)}
		port, err := m.ValueForProtocol(ma.P_TCP)
		if err != nil {
			l.Transport = "quic"
			port, err = m.ValueForProtocol(ma.P_UDP)
		}
		if n, _ := strconv.ParseUint(port, 10, 16); err == nil && l.IP.IsValid() {
			l.Port = uint16(n)
			out = append(out, l)
		}
	}
	return out
}

// expandWildcards replaces each wildcard address with the interface addresses of the same family.
func expandWildcards(listens []ma.Multiaddr, owners map[netip.Addr]string) (out []ma.Multiaddr) {
	for _, m := range listens {
		if !manet.IsIPUnspecified(m) {
			out = append(out, m)
			continue
		}
		for ip := range owners {
			family := familyOf(ip)
			if family != m[0].Protocol().Name {
				continue
			}
			if c, err := ma.NewComponent(family, ip.String()); err == nil {
				out = append(out, append(ma.Multiaddr{*c}, m[1:]...))
			}
		}
	}
	return out
}

func addrIP(m ma.Multiaddr) netip.Addr {
	ip, err := manet.ToIP(m)
	if err != nil {
		return netip.Addr{}
	}
	out, _ := netip.AddrFromSlice(ip)
	return out.Unmap()
}

// maxConfirmedIPs bounds host.confirmedIPs. Real hosts have fewer addresses.
const maxConfirmedIPs = 256

// recordWorkingAddrLocked records the address over which a connection became usable: the peer's address for an outbound
// connection, and the local address for an inbound connection.
func (h *host) recordWorkingAddrLocked(c *conn, st *peerState) {
	if c.dialed {
		st.workingAddr = c.raw.RemoteMultiaddr().String()
		return
	}
	if ip := addrIP(c.raw.LocalMultiaddr()); ip.IsValid() && !ip.IsUnspecified() && len(h.confirmedIPs) < maxConfirmedIPs {
		h.confirmedIPs[ip] = true
	}
}

// boundAddrs returns the addresses of the sockets that the host listens on.
func (h *host) boundAddrs() []ma.Multiaddr {
	return slices.DeleteFunc(h.stack.swarm.ListenAddresses(), isCircuit)
}

// trueFirst returns a sort key that orders true before false.
func trueFirst(b bool) int {
	if b {
		return 0
	}
	return 1
}
