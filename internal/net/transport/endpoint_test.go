package transport_test

import (
	"reflect"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func TestEndpoint(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ addr, endpoint, ip string }{
		{"/ip4/10.0.0.5/tcp/4001", "10.0.0.5:4001", "10.0.0.5"},
		{"/ip6/::1/udp/9/quic-v1", "[::1]:9", "::1"},
		{"/ip6zone/eth0/ip6/fe80::1/tcp/4001", "[fe80::1%eth0]:4001", "fe80::1%eth0"},
		{"/dns/db1.example/tcp/4001", "db1.example:4001", "invalid IP"},
		{"/memory/3", "/memory/3", "invalid IP"},
		{"", "", "invalid IP"},
	} {
		if endpoint, ip := transport.Endpoint(c.addr), transport.IPOf(c.addr).String(); endpoint != c.endpoint || ip != c.ip {
			t.Errorf("%q has the endpoint %q and the IP address %q, want %q and %q", c.addr, endpoint, ip, c.endpoint, c.ip)
		}
	}
}

func TestDirectSites(t *testing.T) {
	t.Parallel()
	const tcp, quic, six = "/ip4/10.0.0.5/tcp/4001", "/ip4/10.0.0.5/udp/4001/quic-v1", "/ip6/fd00::5/tcp/4001"
	got := transport.DirectSites([]string{"/ip4/127.0.0.1/tcp/4001", tcp, six, "/ip4/10.0.0.9/tcp/4001/p2p/relay" + transport.RelaySuffix, quic})
	if want := []transport.Site{{tcp, quic}, {six}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
