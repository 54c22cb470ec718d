package discovery

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// The description states whether and how a node is reachable, and what to do if it is not.
func TestDescribeReachability(t *testing.T) {
	t.Parallel()
	table, relay := names.NewTable(), PeerID{7}
	table.Set(relay, "db1")
	const internet = transport.ReachInternet
	for want, o := range map[string]transport.Reachability{
		"only nodes on this host can": {Reach: transport.ReachHost},
		"this host's networks can":    {Reach: transport.ReachLAN},
		"is not known":                {Reach: internet},
		"directly, at 192.0.2.1:4001": {Reach: internet, Known: true, Open: true, Observed: []string{"192.0.2.1:4001"}},
		"private network can reach this node directly, at 10.0.0.5:4001; whether others can is not known": {
			Reach: internet, Known: true, Open: true, Private: true, Observed: []string{"10.0.0.5:4001"},
		},
		"it relays for 2 peers":           {Reach: internet, Known: true, Open: true, Relayed: 2},
		"address reach it through db1":    {Reach: internet, Known: true, Open: true, Relays: []PeerID{relay}},
		"through db1 (07":                 {Reach: internet, Known: true, Translated: true, Relays: []PeerID{relay}},
		"where a router blocks":           {Reach: internet, Known: true, Translated: true, Observed: []string{"192.0.2.1"}},
		"but this host's firewall":        {Reach: internet, Known: true, Translated: true, BlockedAfterMapping: true, Relays: []PeerID{relay}},
		"port in this host's firewall":    {Reach: internet, Known: true, Translated: true, BlockedAfterMapping: true},
		"where a firewall blocks":         {Reach: internet, Known: true},
		"no peer relays for it. Open the": {Reach: internet, Known: true},
	} {
		if got := describeReachability(o, table); !strings.Contains(got, want) {
			t.Errorf("%+v: %q, want %q in it", o, got, want)
		}
	}
}

func TestExplainRelayed(t *testing.T) {
	t.Parallel()
	table, peers := names.NewTable(), []PeerID{{1}, {2}, {3}, {4}, {5}}
	table.Set(peers[0], "edge1")
	for reason, o := range map[string]transport.Reachability{
		"symmetric NAT":     {SymmetricNAT: true},
		"only over TCP":     {OnlyTCP: true},
		"has not succeeded": {},
		"at the other end":  {Open: true, SymmetricNAT: true},
	} {
		got := explainRelayed(o, peers, table)
		for _, want := range []string{"with edge1", "and 2 other peers is relayed", reason, "For a direct path"} {
			if !strings.Contains(got, want) {
				t.Errorf("%+v: %q, want %q in it", o, got, want)
			}
		}
		if got := explainRelayed(o, nil, table); got != "" {
			t.Errorf("%+v without relayed peers: %q", o, got)
		}
	}
}
