package p2p

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// listenAddr is an address to listen on. The host opens even if it cannot listen on an optional address, such as an
// IPv6 address on a system without IPv6.
type listenAddr struct {
	addr     ma.Multiaddr
	optional bool
	fallback ma.Multiaddr // same address with port 0, used if the default port is taken; nil for a configured port
}

// listenAddrs returns the configured listen addresses. The default is free ports on loopback for reach Host, and
// [transport.DefaultPort] on all interfaces otherwise. It removes duplicates, because libp2p's QUIC panics if it
// listens twice on the same address with port 0.
func listenAddrs(cfg transport.Config) ([]listenAddr, error) {
	configured := cfg.Listen
	if len(configured) == 0 {
		if cfg.Reach != transport.ReachHost {
			return defaultListenAddrs()
		}
		configured = []string{"127.0.0.1:0"}
	}
	var out []listenAddr
	for _, addr := range configured {
		addrs, err := expandListen(addr)
		if err != nil {
			return nil, fmt.Errorf("listen address %q: %w", addr, err)
		}
		for _, a := range addrs {
			if i := slices.IndexFunc(out, func(o listenAddr) bool { return o.addr.Equal(a.addr) }); i >= 0 {
				out[i].optional = out[i].optional && a.optional
				continue
			}
			out = append(out, a)
		}
	}
	return out, nil
}

func defaultListenAddrs() ([]listenAddr, error) {
	out, err := expandListen(fmt.Sprintf(":%d", transport.DefaultPort))
	if err != nil {
		return nil, err
	}
	free, err := expandListen(":0")
	if err != nil {
		return nil, err
	}
	for i := range out {
		out[i].fallback = free[i].addr
	}
	return out, nil
}

// expandListen converts host:port to TCP and QUIC multiaddrs, and returns a multiaddr unchanged. An empty host means
// all interfaces.
func expandListen(addr string) ([]listenAddr, error) {
	if strings.HasPrefix(addr, "/") {
		a, err := parseAddr(addr)
		if err != nil {
			return nil, err
		}
		if manet.IsIP6LinkLocal(a) {
			return nil, transport.ErrLinkLocal
		}
		return []listenAddr{{addr: a}}, nil
	}
	if _, err := strconv.ParseUint(addr, 10, 16); err == nil {
		return nil, fmt.Errorf("a port needs a leading colon: write :%s", addr)
	}
	host, port, err := transport.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if port < 0 {
		return nil, transport.MissingPortError(host)
	}
	if host == "" {
		four, err := listenOn(netip.IPv4Unspecified(), port, false)
		if err != nil {
			return nil, err
		}
		six, err := listenOn(netip.IPv6Unspecified(), port, true)
		return append(four, six...), err
	}
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return nil, fmt.Errorf("%q is not an IP address: want a local address, or :%d for all interfaces", host, port)
	}
	if transport.LinkLocal(ip) {
		return nil, transport.ErrLinkLocal
	}
	return listenOn(ip, port, false)
}

// listenOn returns the TCP and QUIC listen addresses for an IP address and port.
func listenOn(ip netip.Addr, port int, optional bool) (out []listenAddr, err error) {
	addrs, err := tcpAndQUIC(familyOf(ip), ip.String(), port)
	for _, a := range addrs {
		out = append(out, listenAddr{addr: a, optional: optional})
	}
	return out, err
}
