package mdns

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// maxLinks limits the number of interfaces in use. Further interfaces usually belong to virtual machines or containers.
const maxLinks = 16

// link is a snapshot of a network interface that supports multicast.
type link struct {
	index   int
	name    string
	carrier bool           // whether the interface has a carrier
	nets    []netip.Prefix // the interface's addresses, with their prefix lengths
}

func (l link) equal(o link) bool {
	return l.index == o.index && l.name == o.name && l.carrier == o.carrier && slices.Equal(l.nets, o.nets)
}

// supports reports whether the link has an IPv4 address or, if ipv6 is set, a link-local IPv6 address.
func (l link) supports(ipv6 bool) bool {
	return slices.ContainsFunc(l.nets, func(p netip.Prefix) bool { return p.Addr().Is6() == ipv6 && (!ipv6 || transport.LinkLocal(p.Addr())) })
}

// interfaces is a snapshot of the system's interfaces that is cheap to compare.
type interfaces struct {
	all   []net.Interface
	addrs []string // addresses of all interfaces
}

func readInterfaces() (now interfaces, err error) {
	if now.all, err = net.Interfaces(); err != nil {
		return now, fmt.Errorf("cannot list network interfaces (under systemd, RestrictAddressFamilies needs AF_NETLINK): %w", err)
	}
	addrs, err := net.InterfaceAddrs()
	for _, a := range addrs {
		now.addrs = append(now.addrs, a.String())
	}
	return now, err
}

func (i interfaces) equal(o interfaces) bool {
	return slices.Equal(i.addrs, o.addrs) && slices.EqualFunc(i.all, o.all, func(a, b net.Interface) bool {
		return a.Index == b.Index && a.Name == b.Name && a.Flags == b.Flags
	})
}

// links returns the interfaces that can be used for mDNS. If there are none, it returns an error that explains why.
func (i interfaces) links() (out []link, err error) {
	var noMulticast []string // interfaces that are up but lack multicast
	up := false
	for _, f := range i.all {
		if f.Flags&net.FlagLoopback != 0 || f.Flags&net.FlagUp == 0 || hasMaster(f.Name) {
			continue
		}
		up = true
		if f.Flags&net.FlagMulticast == 0 {
			noMulticast = append(noMulticast, f.Name)
			continue
		}
		if l := linkOf(f); len(l.nets) > 0 && len(out) < maxLinks {
			out = append(out, l)
		}
	}
	switch {
	case len(out) > 0:
		return out, nil
	case !up:
		return nil, errors.New("no network interface is up, so the LAN cannot be searched")
	case len(noMulticast) > 0:
		return nil, fmt.Errorf("no network interface can send multicast (%s), so nodes on other hosts cannot be found by name: "+
			"pass the address of a node to WithPeers", strings.Join(noMulticast, ", "))
	}
	return nil, errors.New("no network interface has an address yet")
}

func linkOf(f net.Interface) link {
	l := link{index: f.Index, name: f.Name, carrier: f.Flags&net.FlagRunning != 0}
	addrs, _ := f.Addrs() // an interface that has just been removed has no addresses
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLoopback() {
			l.nets = append(l.nets, netip.PrefixFrom(p.Addr().Unmap(), p.Bits()))
		}
	}
	slices.SortFunc(l.nets, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	return l
}

// hasMaster reports whether an interface is a member of a bridge or bond, in which case the master interface is used
// instead. It always returns false on systems other than Linux.
func hasMaster(name string) bool {
	for _, mark := range []string{"brport", "bonding_slave"} {
		if _, err := os.Stat("/sys/class/net/" + name + "/" + mark); err == nil {
			return true
		}
	}
	return false
}

// describe completes n with the link's addresses on which the node listens. It uses the ports of the first such address
// and skips addresses with other ports. It returns false if the node does not listen on the link.
func (l link) describe(n nodeInfo, listeners []transport.Listener) (nodeInfo, bool) {
	for _, p := range l.nets {
		var tcp, quic uint16
		for _, s := range listeners {
			switch {
			case s.IP != p.Addr() && (!s.IP.IsUnspecified() || s.IP.Is4() != p.Addr().Is4()):
			case s.Transport == "tcp":
				tcp = s.Port
			default:
				quic = s.Port
			}
		}
		if tcp == 0 && quic == 0 || len(n.ips) == maxAddrs {
			continue
		}
		if len(n.ips) == 0 {
			n.tcp, n.quic = tcp, quic
		}
		if tcp == n.tcp && quic == n.quic {
			n.ips = append(n.ips, p.Addr())
		}
	}
	return n, len(n.ips) > 0
}

// dialAddr chooses the address at which to dial a neighbor. It prefers an announced address in a subnet of the link.
// Otherwise it returns the packet's source address, which has a zone if it is link-local. A neighbor therefore cannot
// direct dials to arbitrary hosts outside the link.
func (l link) dialAddr(from netip.Addr, ips []netip.Addr) netip.Addr {
	for _, ipv6 := range []bool{false, true} {
		for _, ip := range ips {
			if ip.Is6() == ipv6 && !transport.LinkLocal(ip) && l.onLink(ip) {
				return ip
			}
		}
	}
	return from
}

func (l link) onLink(ip netip.Addr) bool {
	return slices.ContainsFunc(l.nets, func(p netip.Prefix) bool { return p.Contains(ip) })
}
