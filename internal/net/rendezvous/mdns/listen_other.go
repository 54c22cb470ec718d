//go:build !linux

package mdns

import (
	"errors"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// listen opens a socket for a multicast group on a link.
func listen(l link, group netip.Addr) (*net.UDPConn, error) {
	network := "udp4"
	if group.Is6() {
		network = "udp6"
	}
	conn, err := net.ListenMulticastUDP(network, &net.Interface{Index: l.index, Name: l.name}, &net.UDPAddr{IP: group.AsSlice(), Port: mdnsPort})
	if err != nil {
		return nil, err
	}
	// ListenMulticastUDP disables loopback, which nodes on the same host need to receive each other's packets. It also
	// leaves the TTL at 1, while RFC 6762, section 11, recommends 255.
	if group.Is6() {
		p := ipv6.NewPacketConn(conn)
		err = errors.Join(p.SetMulticastLoopback(true), p.SetMulticastHopLimit(255))
	} else {
		p := ipv4.NewPacketConn(conn)
		err = errors.Join(p.SetMulticastLoopback(true), p.SetMulticastTTL(255))
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}
