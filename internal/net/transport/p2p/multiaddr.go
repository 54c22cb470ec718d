package p2p

import (
	"errors"
	"fmt"
	"strings"

	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// CheckMultiaddr returns an error if a multiaddr cannot be dialed. It accepts multiaddrs of transports other than TCP
// and QUIC.
func CheckMultiaddr(addr string) error {
	_, err := parseDialAddr(addr)
	return err
}

// CheckSite is like [CheckMultiaddr] for an address without a peer ID. It also rejects circuit addresses, which do not
// identify a single peer.
func CheckSite(addr string) error {
	a, err := parseDialAddr(addr)
	if err == nil && isCircuit(a) {
		err = errors.New("a relay serves many peers: prefix the address with the peer's identity and @")
	}
	return err
}

// CheckListen returns an error if a listen address is malformed. It does not open a socket.
func CheckListen(addr string) error {
	_, err := expandListen(addr)
	return err
}

// CheckAdvertised returns an error if an address cannot be advertised to peers.
func CheckAdvertised(addr string) error {
	_, err := expandAdvertised(addr)
	return err
}

// parseAddr parses a multiaddr to listen on or to dial.
func parseAddr(addr string) (ma.Multiaddr, error) {
	if prefix, _, ok := strings.Cut(addr, "/p2p/"); ok { // parseDialAddr handles circuit addresses before this point.
		return nil, fmt.Errorf("a /p2p/ suffix is not allowed: write %s", prefix)
	}
	a, err := ma.NewMultiaddr(addr)
	if err != nil {
		return nil, err
	}
	if manet.IsIP6LinkLocal(a) && countZones(a) == 0 {
		return nil, transport.ErrNoZone
	}
	switch first := a[0]; first.Code() {
	case ma.P_DNS, ma.P_DNS4, ma.P_DNS6:
		if _, _, err := transport.SplitHostPort(first.Value()); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// parseDialAddr parses a multiaddr and checks that it can be dialed.
func parseDialAddr(addr string) (ma.Multiaddr, error) {
	if strings.HasSuffix(addr, transport.RelaySuffix) {
		return parseCircuit(addr)
	}
	a, err := parseAddr(addr)
	if err != nil {
		return nil, err
	}
	at := countZones(a) // index of the host component
	switch a[at].Code() {
	case ma.P_IP4, ma.P_IP6, ma.P_DNS, ma.P_DNS4, ma.P_DNS6:
	default:
		return a, nil
	}
	suffix := a[at+1:]
	tcp := len(suffix) == 1 && suffix[0].Code() == ma.P_TCP
	quic := len(suffix) == 2 && suffix[0].Code() == ma.P_UDP && suffix[1].Code() == ma.P_QUIC_V1
	switch {
	case manet.IsIPUnspecified(a):
		return nil, transport.ErrUnspecified
	case !tcp && !quic || suffix[0].Value() == "0":
		host := a[:at+1].String()
		return nil, fmt.Errorf("want %s/tcp/4001 or %s/udp/4001/quic-v1, with the port in place of 4001", host, host)
	}
	return a, nil
}
