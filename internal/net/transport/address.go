package transport

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/mosaik-go/mosaik/id"
)

// DefaultPort is used for addresses without a port. Nodes that are reachable from other hosts listen on it, unless they
// are configured otherwise or the port is in use.
const DefaultPort = 4001

// Site lists alternative multiaddrs of one endpoint, for example for TCP and QUIC. At most one node listens at a site.
type Site []string

// OtherPeerError reports that a different peer than expected listens at an address.
type OtherPeerError struct {
	Peer id.PeerID // the peer that responded
	Addr string
}

func (e *OtherPeerError) Error() string {
	return fmt.Sprintf("peer %s responds at %s", e.Peer.Short(), e.Addr)
}

// ErrNoZone reports a link-local address without a zone.
var ErrNoZone = errors.New("a link-local IPv6 address (fe80::/10) needs the name of this host's interface to that link, such as fe80::1%eth0")

// ErrLinkLocal reports a link-local address where other hosts must be able to dial the address.
var ErrLinkLocal = errors.New("a link-local IPv6 address (fe80::/10) is not valid on another host: use an IPv4 or another IPv6 address")

// ErrUnspecified reports 0.0.0.0 or :: where other nodes must be able to dial the address.
var ErrUnspecified = errors.New("the address is unspecified: want an address that others can dial")

// SplitAddress splits an address to dial, such as 10.0.0.5:4001, node-1.example, ::1 or [::1]:4001, into an IP address
// or DNS name and a port. The port defaults to [DefaultPort]. It has no meaning if [IsService] returns true for the
// host.
func SplitAddress(text string) (host string, port int, err error) {
	host, port, err = SplitHostPort(text)
	if err == nil && port >= 0 && IsService(host) {
		err = fmt.Errorf("the port of a service is in its DNS records: write %s", host)
	}
	if err == nil && port < 0 {
		port = DefaultPort
	}
	if err == nil {
		err = checkDialable(host, port)
	}
	if err != nil {
		return "", 0, fmt.Errorf("address %q: %w", text, err)
	}
	return host, port, nil
}

// IsService reports whether an address is a service name, such as _mosaik._tcp.example.com. The SRV records of the name
// (RFC 2782) list the hosts and their ports.
func IsService(text string) bool {
	labels := strings.SplitN(text, ".", 3)
	return len(labels) == 3 && strings.HasPrefix(labels[0], "_") &&
		(strings.EqualFold(labels[1], "_tcp") || strings.EqualFold(labels[1], "_udp")) && !strings.Contains(labels[2], ":") && isDNSName(text)
}

// SplitAdvertised is like [SplitAddress] for an advertised address. It requires a port, because the advertised port
// often differs from the listening port.
func SplitAdvertised(text string) (host string, port int, err error) {
	host, port, err = SplitHostPort(text)
	if err == nil && port < 0 {
		err = MissingPortError(host)
	}
	if err == nil {
		err = checkDialable(host, port)
	}
	if ip, bad := netip.ParseAddr(host); err == nil && bad == nil && LinkLocal(ip) {
		err = ErrLinkLocal
	}
	return host, port, err
}

// LinkLocal reports whether ip is a link-local IPv6 address. Link-local IPv4 addresses are excluded because they need
// no zone.
func LinkLocal(ip netip.Addr) bool { return ip.Is6() && ip.IsLinkLocalUnicast() }

// IsLoopback reports whether a multiaddr, or a host with an optional port, names a loopback address or localhost. It does
// not resolve other DNS names, whose addresses can change. A relayed address leads to any host, so it does not count.
func IsLoopback(addr string) bool {
	if strings.HasPrefix(addr, "/memory/") { // a simulated host in this process
		return true
	}
	host, _, _ := SplitHostPort(addr)
	if parts := strings.Split(addr, "/"); len(parts) > 2 && parts[0] == "" { // /PROTOCOL/HOST/...
		host = parts[2]
	}
	ip, _ := netip.ParseAddr(host)
	return (ip.IsLoopback() || strings.EqualFold(host, "localhost")) && !strings.Contains(addr, RelaySuffix)
}

// RelaySuffix is the last component of a relayed address: <relay address>/p2p/<relay id>/p2p-circuit.
const RelaySuffix = "/p2p-circuit"

// sharedAddressSpace is the range for carrier-grade NAT (RFC 6598). VPNs also use it.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// Private reports whether ip is in a private range or in the shared address space. Loopback and link-local addresses
// are not included.
func Private(ip netip.Addr) bool { return ip.IsPrivate() || sharedAddressSpace.Contains(ip) }

func checkDialable(host string, port int) error {
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "":
		return errors.New("the host is missing: want an address such as 10.0.0.5:4001")
	case port == 0:
		return errors.New("the port is 0: want a port from 1 to 65535")
	case err == nil && ip.IsUnspecified():
		return ErrUnspecified
	}
	return nil
}

// MissingPortError returns the error for an address that lacks a required port.
func MissingPortError(host string) error {
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	return fmt.Errorf("the port is missing: write %s:%d", host, DefaultPort)
}

// SplitHostPort splits an address that is not a multiaddr. The host is an IP address, a DNS name, or empty for all
// interfaces. The port is -1 if it is missing. Errors suggest a correction and do not repeat the input.
func SplitHostPort(text string) (host string, port int, err error) {
	if strings.ContainsAny(text, "${}") {
		return "", 0, errors.New("it contains an unexpanded variable or placeholder")
	}
	if scheme, rest, ok := strings.Cut(text, "://"); ok {
		return "", 0, fmt.Errorf("it is a URL: write %s, without %s://", strings.TrimRight(rest, "/"), scheme)
	}
	host, port = text, -1
	last := strings.LastIndex(text, ":")
	if _, err := netip.ParseAddr(text); err == nil {
		if last >= 0 && isPort(text[last+1:]) {
			if _, err := netip.ParseAddr(text[:last]); err == nil {
				return "", 0, fmt.Errorf("an IPv6 address with a port needs brackets: write [%s]:%s, or [%s] if %s is not a port",
					text[:last], text[last+1:], text, text[last+1:])
			}
		}
	} else if last >= 0 && !strings.HasSuffix(text, "]") {
		host = text[:last]
		if !isPort(text[last+1:]) {
			return "", 0, fmt.Errorf("the port %q is not a number up to 65535", text[last+1:])
		}
		port, _ = strconv.Atoi(text[last+1:])
	}
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case err == nil && LinkLocal(ip) && ip.Zone() == "":
		return "", 0, ErrNoZone
	case err == nil && ip.Is4In6():
		return ip.Unmap().String(), port, nil
	case err == nil || host == "" && port >= 0 || isDNSName(host):
		return host, port, nil
	case text == "":
		return "", 0, errors.New("it is empty")
	case isPort(text):
		return "", 0, errors.New("the host is missing: want an address such as 10.0.0.5:" + text)
	}
	return "", 0, fmt.Errorf("%q is neither an IP address nor a DNS name", host)
}

func isPort(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil
}

// isDNSName reports whether host is syntactically a DNS name. The last label must not be numeric (RFC 3696, section 2),
// so a mistyped IPv4 address is not accepted as a name.
func isDNSName(host string) bool {
	labels := strings.Split(strings.TrimSuffix(host, "."), ".")
	for _, l := range labels {
		if len(l) < 1 || len(l) > 63 || strings.ContainsFunc(l, func(r rune) bool {
			return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_')
		}) {
			return false
		}
	}
	_, err := strconv.Atoi(labels[len(labels)-1])
	return err != nil && len(host) <= 254
}
