package id

import (
	"fmt"
	"strings"
)

// PeerAddr is a peer id with the addresses at which the peer may be reachable. Addrs holds multiaddrs without the peer
// component, such as /ip4/127.0.0.1/tcp/4001 or /ip4/127.0.0.1/udp/4001/quic-v1. If Addrs is empty, a node dials the
// addresses that it already knows for the peer.
type PeerAddr struct {
	ID    PeerID
	Addrs []string
}

// String returns the peer id, followed by "@" and the comma-separated addresses if there are any. [ParsePeerAddr]
// parses this form.
func (a PeerAddr) String() string {
	if len(a.Addrs) == 0 {
		return a.ID.String()
	}
	return a.ID.String() + "@" + strings.Join(a.Addrs, ",")
}

// ParsePeerAddr parses the form that [PeerAddr.String] returns. It validates the peer id and checks that each address
// starts with a slash. It does not check that the addresses can be dialed.
func ParsePeerAddr(text string) (PeerAddr, error) {
	peer, addrs, hasAddrs := strings.Cut(text, "@")
	p, err := ParsePeerID(peer)
	if err != nil {
		return PeerAddr{}, fmt.Errorf("id: parse peer address %q: %w", text, err)
	}
	a := PeerAddr{ID: p}
	if !hasAddrs {
		return a, nil
	}
	for addr := range strings.SplitSeq(addrs, ",") {
		if !strings.HasPrefix(addr, "/") {
			return PeerAddr{}, fmt.Errorf("id: parse peer address %q: %q is not a multiaddr", text, addr)
		}
		a.Addrs = append(a.Addrs, addr)
	}
	return a, nil
}

// MarshalText returns the same form as [PeerAddr.String].
func (a PeerAddr) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText parses text like [ParsePeerAddr].
func (a *PeerAddr) UnmarshalText(text []byte) error {
	v, err := ParsePeerAddr(string(text))
	if err != nil {
		return err
	}
	*a = v
	return nil
}
