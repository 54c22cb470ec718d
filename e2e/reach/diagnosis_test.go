//go:build linux

package reach

import (
	"strings"
	"testing"
)

// A firewall lets mDNS pass but blocks the only other node. The commands report that node's address, whether or not a
// node runs on their own host.
func TestDiagnoseLANFirewall(t *testing.T) {
	l := newLab(t)
	r := l.router("router", routerConfig{})
	localEnd, remoteEnd := r.addHost("here"), r.addHost("there")
	remoteEnd.enableFirewall()
	// Without this rule the blocked node would connect from its side.
	remoteEnd.nft("table inet out { chain output { type filter hook output priority 0; meta l4proto { tcp, udp } th dport 4001 drop; }; }")
	remote := remoteEnd.member(onLAN)
	blocked := remoteEnd.endpoint() + " does not respond"
	localEnd.mosaik("doctor lab --reach lan", 1, blocked, "firewall")
	localEnd.mosaik("status lab --reach lan", 1, blocked, "firewall")

	local := localEnd.member(onLAN)
	local.awaitNote(blocked)
	localEnd.mosaik("doctor lab --reach lan", 1, blocked, "firewall", "1 node on this host responded, and none on another host")
	localEnd.mosaik("status lab --reach host", 0, blocked, "firewall")

	remoteEnd.nft("flush ruleset")
	l.awaitConnected(3*recoveryTimeout, local, remote) // The backoff has grown up to a minute.
	if out := localEnd.mosaik("doctor lab --reach lan", 0, "2 nodes responded"); strings.Contains(out, blocked) {
		t.Error("the problem is still reported")
	}
}

// Two homes are behind symmetric NATs without port mapping, and there is no public node.
func TestDiagnoseNoDialableNode(t *testing.T) {
	l := newLab(t)
	l.dht(dhtConfig{})
	near, far := l.router("router1", symmetric), l.router("router2", symmetric)
	far.addHost("there").member().awaitLog(announcementAccepted)
	here, blocked := near.addHost("here"), far.endpoint()+" does not respond"
	here.mosaik("status lab --wait 10s", 1, blocked, "NAT")
	local := here.member()
	local.awaitNote(blocked)
	here.mosaik("doctor lab", 1, blocked, "NAT", "none on another host")
	if out := here.mosaik("status lab", 0, blocked, "NAT"); strings.Contains(out, near.addr) {
		t.Error("the node reports its own public address as unreachable")
	}
}

// The name server does not respond, so the DHT cannot be used.
func TestDiagnoseNameServer(t *testing.T) {
	l := newLab(t)
	home := l.home("home", routerConfig{})
	home.member()
	home.mosaik("doctor lab", 1, "lookup dht.libtorrent.org", "Check the name server")
}

// A node has only IPv6 and no relay, and the host that runs the commands has only IPv4.
func TestDiagnoseNoCommonIPVersion(t *testing.T) {
	l := newLab(t)
	cloud, six := l.server("server", wanLink{ipv6: true}), l.server("six", wanLink{ipv6: true})
	six.ip("addr del " + six.addr + "/24 dev eth0")
	l.awaitConnected(shortTimeout, cloud.member(onLAN), six.member(onLAN, withPeers("["+cloud.addr6+"]:4001")))
	four, noRoute := l.server("four", wanLink{}), "there is no route to ["+six.addr6+"]:4001"
	four.mosaik("doctor lab --reach lan --peer "+cloud.addr, 1, noRoute, "IP version")
	four.mosaik("status lab --reach lan --peer "+cloud.addr, 0, noRoute)
}
