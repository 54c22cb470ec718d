package p2p

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// candidatesOn returns the TCP and QUIC candidates for an IP address of an interface.
func candidatesOn(iface, ip string, change ...func(*candidate)) []candidate {
	family := "ip4"
	if strings.Contains(ip, ":") {
		family = "ip6"
	}
	var out []candidate
	for _, rest := range []string{"udp/4001/quic-v1", "tcp/4001"} {
		m := ma.StringCast(fmt.Sprintf("/%s/%s/%s", family, ip, rest))
		c := candidate{addr: m, ip: addrIP(m), iface: iface}
		for _, fn := range change {
			fn(&c)
		}
		out = append(out, c)
	}
	return out
}

func confirmed(c *candidate)  { c.confirmed = true }
func advertised(c *candidate) { c.advertised = true }

func TestRankAddrs(t *testing.T) {
	t.Parallel()
	loopback := candidatesOn("lo", "127.0.0.1")
	lan := candidatesOn("eth0", "192.168.1.7")
	var bridges []candidate
	for n := range 12 {
		bridges = append(bridges, candidatesOn(fmt.Sprintf("br-%012x", n), fmt.Sprintf("172.%d.0.1", 17+n))...)
	}
	var many []candidate
	for n := range 20 {
		many = append(many, candidatesOn("eth0", fmt.Sprintf("2001:db8::%x", n+1))...)
	}
	for name, c := range map[string]struct {
		all   []candidate
		want  []string // the first IP addresses, in order
		count int      // the total number of multiaddrs
	}{
		"only loopback":                         {loopback, []string{"127.0.0.1"}, 2},
		"no loopback beside others":             {slices.Concat(loopback, lan), []string{"192.168.1.7"}, 2},
		"twelve container networks":             {slices.Concat(loopback, bridges, lan), []string{"192.168.1.7", "172.17.0.1"}, maxAddrs},
		"one container network is in use":       {slices.Concat(bridges[:4], candidatesOn("docker0", "172.30.0.1", confirmed), lan), []string{"192.168.1.7", "172.30.0.1"}, 8},
		"many addresses on one interface":       {slices.Concat(many, lan, candidatesOn("wlan0", "10.0.0.3")), []string{"192.168.1.7", "2001:db8::1", "10.0.0.3"}, maxAddrs},
		"second interface is confirmed":         {slices.Concat(candidatesOn("eth0", "10.0.0.1"), candidatesOn("eth1", "10.1.0.1", confirmed)), []string{"10.1.0.1", "10.0.0.1"}, 4},
		"advertised addresses keep their order": {slices.Concat(candidatesOn("", "203.0.113.9", advertised), candidatesOn("", "198.51.100.1", advertised), lan), []string{"203.0.113.9", "198.51.100.1", "192.168.1.7"}, 6},
		"advertised and local":                  {slices.Concat(candidatesOn("", "192.168.1.7", advertised), lan), []string{"192.168.1.7"}, 2},
		"no DHCP server beside a real address":  {slices.Concat(candidatesOn("eth1", "169.254.3.4"), bridges[:2], lan), []string{"192.168.1.7", "172.17.0.1", "169.254.3.4"}, 6},
		"a bridge that has the LAN address":     {slices.Concat(bridges[:2], candidatesOn("br0", "192.168.1.7")), []string{"192.168.1.7", "172.17.0.1"}, 4},
	} {
		got := rankAddrs(c.all, transport.ReachLAN)
		var ips []string
		for _, a := range got {
			if ip := strings.Split(a, "/")[2]; !slices.Contains(ips, ip) {
				ips = append(ips, ip)
			}
		}
		if len(got) != c.count || len(ips) < len(c.want) || !slices.Equal(ips[:len(c.want)], c.want) {
			t.Errorf("%s: got %v, want %d addresses that start with %v", name, got, c.count, c.want)
		}
	}
	if got := rankAddrs(lan, transport.ReachLAN); len(got) != 2 || !strings.Contains(got[0], "/tcp/") {
		t.Errorf("got %v, want TCP first", got)
	}
	if got := rankAddrs(slices.Concat(loopback, candidatesOn("", "203.0.113.9", advertised)), transport.ReachHost); len(got) != 4 {
		t.Errorf("reach Host: got %v, want the loopback addresses too", got)
	}
}

func TestAdvertise(t *testing.T) {
	t.Parallel()
	h := openHost(t, id.Random(), "", func(c *transport.Config) {
		c.Advertise = []string{"203.0.113.9:31001", "node.example.com:31002", "/ip4/203.0.113.9/tcp/443", "[2001:db8::1]:1"}
	})
	got := h.Addr().Addrs
	want := []string{
		"/ip4/203.0.113.9/tcp/31001", "/ip4/203.0.113.9/udp/31001/quic-v1", "/dns/node.example.com/tcp/31002",
		"/dns/node.example.com/udp/31002/quic-v1", "/ip4/203.0.113.9/tcp/443", "/ip6/2001:db8::1/tcp/1", "/ip6/2001:db8::1/udp/1/quic-v1",
	}
	if len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
		t.Errorf("addresses are %v, want first %v", got, want)
	}
	for _, bad := range []string{"", "4001", ":4001", "1.2.3.4:0", "0.0.0.0:4001", "[::]:1", "[fe80::1]:1", "[fe80::1%eth0]:1", "/ip4/1.2.3"} {
		if _, err := advertisedAddrs([]string{bad}); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%q", bad)) {
			t.Errorf("%q: got %v, want an error that names it", bad, err)
		}
	}
}

// Link-local IPv6 addresses need a zone, and can be dialed but not listened on. They do not affect a peer's other
// addresses.
func TestLinkLocalAddresses(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h, from := openHost(t, network, overTCP), openHost(t, network, "")
	for a, want := range map[string]struct {
		err  error
		text string
	}{
		// No packet leaves this host.
		"/ip6zone/lo/ip6/fe80::1/tcp/4001": {transport.ErrUnreachable, "[fe80::1%lo]:4001"},
		"/ip6/fe80::1/udp/4001/quic-v1":    {transport.ErrNoAddress, "such as fe80::1%eth0"},
	} {
		err := from.Connect(t.Context(), id.PeerAddr{ID: id.PeerIDOf(keyOf(a)), Addrs: []string{a}})
		if !errors.Is(err, want.err) || !strings.Contains(err.Error(), want.text) {
			t.Errorf("connect to %s: %v", a, err)
		}
		both := id.PeerAddr{ID: h.ID(), Addrs: append([]string{a}, h.Addr().Addrs...)}
		eventually(t, "a connection to the other address", func() bool { return from.Connect(t.Context(), both) == nil })
	}
	for _, a := range []string{"[fe80::1%eth0]:4001", "/ip6zone/eth0/ip6/fe80::1/tcp/4001"} {
		if _, err := listenAddrs(transport.Config{Listen: []string{a}}); err == nil || !strings.Contains(err.Error(), "link-local") {
			t.Errorf("listen on %s: %v", a, err)
		}
	}
}
