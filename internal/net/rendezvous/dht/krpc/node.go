package krpc

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"net/netip"
)

// ID is a position in the DHT's key space. It identifies a node or a target.
type ID [20]byte

// String returns 40 hexadecimal digits.
func (x ID) String() string { return hex.EncodeToString(x[:]) }

// CompareDistance compares the XOR distances of a and b from x. The result is negative if a is closer.
func (x ID) CompareDistance(a, b ID) int {
	for i := range x {
		a[i] ^= x[i]
		b[i] ^= x[i]
	}
	return bytes.Compare(a[:], b[:])
}

// Node is the contact information of a DHT node.
type Node struct {
	ID   ID
	Addr netip.AddrPort
}

// Sizes of compact addresses, which consist of the IP address followed by the port.
const (
	compact4 = 4 + 2
	compact6 = 16 + 2
)

func appendAddr(dst []byte, a netip.AddrPort) []byte {
	return binary.BigEndian.AppendUint16(append(dst, a.Addr().Unmap().AsSlice()...), a.Port())
}

// parseAddr parses a compact IPv4 or IPv6 address.
func parseAddr(b []byte) (netip.AddrPort, bool) {
	if len(b) != compact4 && len(b) != compact6 {
		return netip.AddrPort{}, false
	}
	ip, _ := netip.AddrFromSlice(b[:len(b)-2])
	port := binary.BigEndian.Uint16(b[len(b)-2:])
	return netip.AddrPortFrom(ip.Unmap(), port), port > 0
}

// appendNodes appends the nodes of one address family as a string in compact format.
func appendNodes(dst []byte, nodes []Node, ipv6 bool) []byte {
	var all []byte
	for _, n := range nodes {
		if n.Addr.Addr().Unmap().Is6() == ipv6 {
			all = appendAddr(append(all, n.ID[:]...), n.Addr)
		}
	}
	return appendString(dst, all)
}

// parseNodes parses nodes in compact format whose addresses have the given size.
func parseNodes(b []byte, compact int) []Node {
	size := len(ID{}) + compact
	nodes := make([]Node, 0, len(b)/size)
	for ; len(b) >= size; b = b[size:] {
		if a, ok := parseAddr(b[len(ID{}):size]); ok {
			nodes = append(nodes, Node{ID(b[:len(ID{})]), a})
		}
	}
	return nodes
}
