package mdns

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/transport"
)

// linksMax bounds the interfaces that are used. A machine with more has them for virtual machines and containers.
const linksMax = 16

// link is an interface on which there may be neighbours, as it is at one moment.
type link struct {
	index int
	name  string
	wired bool           // there is a cable in it, or what takes its place
	nets  []netip.Prefix // its addresses, with the networks that they are in
}

func (l link) equal(o link) bool {
	return l.index == o.index && l.name == o.name && l.wired == o.wired && slices.Equal(l.nets, o.nets)
}

// speaks reports whether neighbours can be asked over IPv4 or, from a link-local address, over IPv6.
func (l link) speaks(six bool) bool {
	return slices.ContainsFunc(l.nets, func(p netip.Prefix) bool { return p.Addr().Is6() == six && (!six || transport.LinkLocal(p.Addr())) })
}

// interfaces is what the system says of its interfaces. It is cheap to compare.
type interfaces struct {
	all   []net.Interface
	addrs []string // of all interfaces
}

func readInterfaces() (now interfaces, err error) {
	if now.all, err = net.Interfaces(); err != nil {
		return now, fmt.Errorf("this process may not read the network interfaces; under systemd, RestrictAddressFamilies needs AF_NETLINK: %w", err)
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

// links returns the interfaces on which there may be neighbours, or why there is none.
func (i interfaces) links() (out []link, none error) {
	var dumb []string // up, but without multicast
	up := false
	for _, f := range i.all {
		if f.Flags&net.FlagLoopback != 0 || f.Flags&net.FlagUp == 0 || partOfAnother(f.Name) {
			continue
		}
		up = true
		if f.Flags&net.FlagMulticast == 0 {
			dumb = append(dumb, f.Name)
			continue
		}
		if l := linkOf(f); len(l.nets) > 0 && len(out) < linksMax {
			out = append(out, l)
		}
	}
	switch {
	case len(out) > 0:
		return out, nil
	case !up:
		return nil, errors.New("no network interface is up, so that there is no LAN to look at")
	case len(dumb) > 0:
		return nil, fmt.Errorf("no network interface can send multicast (%s), so that nodes on other hosts are not found by name: "+
			"name the address of one with WithPeers", strings.Join(dumb, ", "))
	}
	return nil, errors.New("no network interface has an address yet")
}

func linkOf(f net.Interface) link {
	l := link{index: f.Index, name: f.Name, wired: f.Flags&net.FlagRunning != 0}
	addrs, _ := f.Addrs() // an interface that has gone since has none
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLoopback() {
			l.nets = append(l.nets, netip.PrefixFrom(p.Addr().Unmap(), p.Bits()))
		}
	}
	slices.SortFunc(l.nets, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	return l
}

// partOfAnother reports whether an interface is a port of a bridge or a part of a bond, which has the neighbours then. Only
// Linux tells.
func partOfAnother(name string) bool {
	for _, mark := range []string{"brport", "bonding_slave"} {
		if _, err := os.Stat("/sys/class/net/" + name + "/" + mark); err == nil {
			return true
		}
	}
	return false
}

// notice returns what this node says of itself on the link: the addresses there on which it listens, with the ports that
// the first of them has. It reports false if there is none.
func (l link) notice(n notice, listeners []transport.Listener) (notice, bool) {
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
		if tcp == 0 && quic == 0 || len(n.ips) == addrsMax {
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

// way returns the address at which to dial a neighbour that sent a notice from an address: one in a network that both
// have, or else the one it sent from, which may be link-local and has its zone then. It never leads away from the link
// further than the neighbour itself is.
func (l link) way(from netip.Addr, ips []netip.Addr) netip.Addr {
	for _, six := range []bool{false, true} {
		for _, ip := range ips {
			if ip.Is6() == six && !transport.LinkLocal(ip) && l.near(ip) {
				return ip
			}
		}
	}
	return from
}

func (l link) near(ip netip.Addr) bool {
	return slices.ContainsFunc(l.nets, func(p netip.Prefix) bool { return p.Contains(ip) })
}
