package transport

import (
	"net/netip"
	"slices"
	"testing"
)

func TestSiteOf(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		ip        string
		tcp, quic uint16
		want      Site
	}{
		{"10.0.0.5", 4001, 4002, Site{"/ip4/10.0.0.5/tcp/4001", "/ip4/10.0.0.5/udp/4002/quic-v1"}},
		{"::ffff:10.0.0.5", 0, 4001, Site{"/ip4/10.0.0.5/udp/4001/quic-v1"}},
		{"fd00::5", 4001, 0, Site{"/ip6/fd00::5/tcp/4001"}},
		{"fe80::5%eth0", 4001, 0, Site{"/ip6zone/eth0/ip6/fe80::5/tcp/4001"}},
		{"10.0.0.5", 0, 0, nil},
	} {
		if got := SiteOf(netip.MustParseAddr(c.ip), c.tcp, c.quic); !slices.Equal(got, c.want) {
			t.Errorf("SiteOf(%s, %d, %d) = %q, want %q", c.ip, c.tcp, c.quic, got, c.want)
		}
	}
}
