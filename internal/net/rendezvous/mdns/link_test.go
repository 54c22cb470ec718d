package mdns

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func linkWith(nets ...string) link {
	l := link{index: 2, name: "eth0"}
	for _, n := range nets {
		l.nets = append(l.nets, netip.MustParsePrefix(n))
	}
	return l
}

func ips(texts ...string) (out []netip.Addr) {
	for _, t := range texts {
		out = append(out, netip.MustParseAddr(t))
	}
	return out
}

// A node announces only the addresses of the link on which it listens.
func TestDescribeNodeOnLink(t *testing.T) {
	t.Parallel()
	l := linkWith("10.0.0.5/24", "fe80::5/64")
	any4, any6 := netip.IPv4Unspecified(), netip.IPv6Unspecified()
	on := func(over string, ip netip.Addr, port uint16) transport.Listener {
		return transport.Listener{Transport: over, IP: ip, Port: port}
	}
	for _, c := range []struct {
		name      string
		listeners []transport.Listener
		tcp, quic uint16
		want      []netip.Addr
	}{
		{"all", []transport.Listener{on("tcp", any4, 4001), on("quic", any4, 4001), on("tcp", any6, 4001), on("quic", any6, 4001)}, 4001, 4001, ips("10.0.0.5", "fe80::5")},
		{"IPv4", []transport.Listener{on("tcp", any4, 4001)}, 4001, 0, ips("10.0.0.5")},
		{"IPv6", []transport.Listener{on("quic", any6, 4001)}, 0, 4001, ips("fe80::5")},
		{"other ports", []transport.Listener{on("tcp", any4, 4001), on("tcp", any6, 4002)}, 4001, 0, ips("10.0.0.5")},
		{"one address", []transport.Listener{on("tcp", netip.MustParseAddr("10.0.0.5"), 7)}, 7, 0, ips("10.0.0.5")},
		{"another interface", []transport.Listener{on("tcp", netip.MustParseAddr("10.1.0.5"), 7)}, 0, 0, nil},
		{"loopback", []transport.Listener{on("tcp", netip.MustParseAddr("127.0.0.1"), 7)}, 0, 0, nil},
	} {
		n, ok := l.describe(nodeInfo{}, c.listeners)
		if ok != (c.want != nil) || n.tcp != c.tcp || n.quic != c.quic || !slices.Equal(n.ips, c.want) {
			t.Errorf("%s: %+v", c.name, n)
		}
	}
}

// A neighbor is dialed at an address that both sides can use.
func TestDialAddr(t *testing.T) {
	t.Parallel()
	l := linkWith("10.0.0.5/24", "fd00::5/64", "fe80::5/64")
	for _, c := range []struct {
		from string
		ips  []netip.Addr
		want string
	}{
		{"10.0.0.6", ips("10.0.0.6", "fe80::6"), "10.0.0.6"},
		{"fe80::6%eth0", ips("10.0.0.6", "fe80::6"), "10.0.0.6"},
		{"fe80::6%eth0", ips("192.168.1.6", "fd00::6", "fe80::6"), "fd00::6"},
		{"fe80::6%eth0", ips("192.168.1.6", "fe80::6"), "fe80::6%eth0"},
		{"fe80::6%eth0", nil, "fe80::6%eth0"},
		{"192.168.1.6", ips("192.168.1.6"), "192.168.1.6"}, // another subnet on the same link
		{"10.0.0.6", ips("203.0.113.9", "127.0.0.1"), "10.0.0.6"},
	} {
		if got := l.dialAddr(netip.MustParseAddr(c.from), c.ips); got != netip.MustParseAddr(c.want) {
			t.Errorf("from %s with %v: %v, want %s", c.from, c.ips, got, c.want)
		}
	}
}

func TestUnusableInterfaces(t *testing.T) {
	t.Parallel()
	up := net.FlagUp | net.FlagRunning
	lo := net.Interface{Index: 1, Name: "lo", Flags: up | net.FlagLoopback}
	for want, all := range map[string][]net.Interface{
		"no network interface is up":              {lo, {Index: 2, Name: "eth0", Flags: net.FlagMulticast}},
		"can send multicast (wg0)":                {lo, {Index: 2, Name: "wg0", Flags: up}},
		"no network interface has an address yet": {lo, {Index: 1 << 30, Name: "eth0", Flags: up | net.FlagMulticast}},
	} {
		links, err := interfaces{all: all}.links()
		if len(links) != 0 || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v and %v, want %q", links, err, want)
		}
	}
}

// The limiter bounds the packets that are processed, and one neighbor cannot use up the share of others.
func TestRateLimiter(t *testing.T) {
	t.Parallel()
	var g rateLimiter
	read := 0
	for range 1000 {
		if ok, _ := g.admit(t0, ipOf(1), true); ok {
			read++
		}
	}
	if ok, _ := g.admit(t0, ipOf(2), true); read != maxNeighborPackets || !ok {
		t.Errorf("admitted %d packets from one neighbor; next neighbor admitted: %v", read, ok)
	}
	for n := range 1000 {
		g.admit(t0, ipOf(n), true)
	}
	if len(g.from) > maxWindowSenders {
		t.Errorf("limiter tracks %d neighbors", len(g.from))
	}
	if ok, delay := g.admit(t0, ipOf(3), false); ok || delay != rateWindow {
		t.Errorf("beyond the limit: %v, delay %v", ok, delay)
	}
	if ok, delay := g.admit(t0.Add(rateWindow), ipOf(1), true); !ok || delay != 0 {
		t.Errorf("in the next window: %v, delay %v", ok, delay)
	}
}

// A node that is alone announces often, and nodes in a large network announce rarely.
func TestSchedules(t *testing.T) {
	t.Parallel()
	count := func(alone bool, size int) (calls int) {
		var c announceSchedule
		for now := t0; now.Before(t0.Add(time.Hour)); now = c.at {
			c.advance(now, alone, size)
			calls++
		}
		return calls
	}
	if n := count(true, 0); n < 200 || n > 300 {
		t.Errorf("%d announcements per hour without peers", n)
	}
	if n := count(false, 3); n < 50 || n > 70 {
		t.Errorf("%d announcements per hour with 3 peers", n)
	}
	if n := count(false, 1000); n > initialQueries+5 {
		t.Errorf("%d announcements per hour with 1000 peers", n)
	}
	var r pendingResponse
	r.onQuery(t0, 1000, subtypePTR)
	if r.at.Before(t0.Add(minResponseDelay)) || r.at.After(t0.Add(minResponseDelay+maxResponseJitter)) {
		t.Errorf("the response is due after %v", r.at.Sub(t0))
	}
	for range suppressThreshold {
		r.onOtherResponse()
	}
	if !r.at.IsZero() {
		t.Error("the response was not suppressed after enough other nodes responded")
	}
	r.last = t0
	r.onQuery(t0, 0, subtypePTR)
	if r.at.Sub(t0) < minResponseInterval {
		t.Errorf("second response is due after %v", r.at.Sub(t0))
	}
}
