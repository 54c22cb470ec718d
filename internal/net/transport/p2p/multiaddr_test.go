package p2p

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func TestParseDialAddr(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"/ip4/10.0.0.5/tcp/4001", "/ip6/fd00::5/udp/4001/quic-v1", "/dns/node-1.example/tcp/1", "/dns4/node_1/tcp/1", "/memory/1",
		"/ip6zone/eth0/ip6/fe80::1/tcp/1", "/ip6zone/eth0/ip6/fe80::1/udp/1/quic-v1",
	} {
		if a, err := parseDialAddr(text); err != nil || a.String() != text {
			t.Errorf("%q: %v, %v", text, a, err)
		}
	}
	const relay = "/p2p/12D3KooWK99VoVxNE7XzyBwXEzW7xhK7Gpv85r9F3V3fyKSUKPH5"
	for _, text := range []string{"/ip4/10.0.0.5/tcp/4001", "/ip6/fd00::5/udp/4001/quic-v1"} {
		text += relay + transport.RelaySuffix
		if a, err := parseDialAddr(text); err != nil || a.String() != text {
			t.Errorf("%q: %v, %v", text, a, err)
		}
		if err := CheckSite(text); err == nil || !strings.Contains(err.Error(), "identity") {
			t.Errorf("%q without the identity of the peer: %v", text, err)
		}
	}
	for text, want := range map[string]string{
		"/p2p-circuit":                                        "want a relay address",
		"/ip4/10.0.0.5/tcp/4001/p2p-circuit":                  "want a relay address",
		"/ip4/10.0.0.5/tcp/0" + relay + transport.RelaySuffix: "with the port",
		"/ip4/10.0.0.5/tcp/1" + relay + transport.RelaySuffix + relay + transport.RelaySuffix: "another",
		"/ip4/10.0.0.5/tcp/4001/p2p/12D3": "write /ip4/10.0.0.5/tcp/4001",
		"/ip4/10.0.0.5":                   "want /ip4/10.0.0.5/tcp/4001",
		"/ip4/10.0.0.5/udp/4001":          "/udp/4001/quic-v1",
		"/ip4/10.0.0.5/tcp/0":             "with the port",
		"/ip4/10.0.0.256/tcp/1":           "10.0.0.256",
		"/ip4/0.0.0.0/tcp/1":              "others can dial",
		"/ip6/::/udp/1/quic-v1":           "others can dial",
		"/ip6/fe80::1/tcp/1":              "link-local",
		"/ip6zone/eth0/ip6/fe80::1/tcp/0": "want /ip6zone/eth0/ip6/fe80::1/tcp/4001",
		"/dns/${HOST_IP}/tcp/4001":        "variable",
		"/dns/10.0.0.256/tcp/4001":        "nor a DNS name",
		"/nonsense":                       "nonsense",
		"/":                               "",
	} {
		if a, err := parseDialAddr(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want %q in the error", text, a, err, want)
		}
	}
}
