package mdns

import (
	"fmt"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// listen opens a socket for a multicast group on a link. It binds to the group address, which package net cannot do. A
// socket bound to the wildcard address would intercept unicast packets for other programs on the port.
func listen(l link, group netip.Addr) (*net.UDPConn, error) {
	family := unix.AF_INET
	if group.Is6() {
		family = unix.AF_INET6
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	file := os.NewFile(uintptr(fd), "mdns")
	defer file.Close() // FilePacketConn duplicates the descriptor
	if group.Is6() {
		err = prepare6(fd, l.index, group.As16())
	} else {
		err = prepare4(fd, l.index, group.As4())
	}
	if err != nil {
		return nil, fmt.Errorf("UDP port %d on %s: %w", mdnsPort, l.name, err)
	}
	conn, err := net.FilePacketConn(file)
	if err != nil {
		return nil, err
	}
	return conn.(*net.UDPConn), nil
}

func prepare4(fd, link int, group [4]byte) error {
	on := &unix.IPMreqn{Multiaddr: group, Ifindex: int32(link)}
	return runSteps(
		func() error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) },
		// receive only from this link
		func() error { return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_ALL, 0) },
		func() error { return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_TTL, 255) },
		func() error { return unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_IF, on) },
		func() error { return unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_ADD_MEMBERSHIP, on) },
		func() error { return unix.Bind(fd, &unix.SockaddrInet4{Port: mdnsPort, Addr: group}) },
	)
}

func prepare6(fd, link int, group [16]byte) error {
	on := &unix.IPv6Mreq{Multiaddr: group, Interface: uint32(link)}
	return runSteps(
		func() error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) },
		func() error { return unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 1) },
		func() error { return unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255) },
		func() error { return unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_IF, link) },
		func() error { return unix.SetsockoptIPv6Mreq(fd, unix.IPPROTO_IPV6, unix.IPV6_JOIN_GROUP, on) },
		func() error {
			return unix.Bind(fd, &unix.SockaddrInet6{Port: mdnsPort, ZoneId: uint32(link), Addr: group})
		},
	)
}

// runSteps runs the steps in order and returns the first error.
func runSteps(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
