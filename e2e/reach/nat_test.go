//go:build linux

package reach

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"
)

// A group and a stream run behind routers that forget idle UDP flows after 10 s. The relay in use is killed.
func TestNAT(t *testing.T) {
	l := newLab(t)
	first, second := l.server("relay1", wanLink{}), l.server("relay2", wanLink{})
	peers := withPeers(first.addr, second.addr)
	relays := []*member{first.member(peers), second.member(peers)}
	var members []*member
	for i, cfg := range []routerConfig{{}, {}, symmetric} {
		r := l.router(fmt.Sprint("router", i), cfg)
		l.must(r.ns.Sysctl("netfilter/nf_conntrack_udp_timeout", "10"))
		l.must(r.ns.Sysctl("netfilter/nf_conntrack_udp_timeout_stream", "10"))
		members = append(members, r.addHost(fmt.Sprint("home", i)).member(peers))
	}
	l.awaitConnected(shortTimeout, members...)
	l.formGroup(members...)
	l.consistently(15*time.Second, "idle connections stay open", func() bool { return connected(members...) })

	producer, consumer := members[0], members[2]
	consumer.do(request{Op: opLoad, Callers: 1})
	l.stream(producer, consumer)
	used := consumer.connection(producer).Relay
	victim := slices.IndexFunc(relays, func(m *member) bool { return m.id == used })
	if victim < 0 {
		t.Fatalf("the path through the symmetric NAT is %q, want a relay", consumer.path(producer))
	}
	relays[victim].Kill()
	time.Sleep(15 * time.Second) // measurement period
	got := consumer.tallies()
	l.checkSteady("items", got.Items)
	l.checkSteady("commands", got.Commands)
}

// Short-lived commands connect to the only public node. It must stay dialable and keep relaying.
func TestShortLivedPeers(t *testing.T) {
	l := newLab(t)
	cloud := l.server("server", wanLink{})
	peers := withPeers(cloud.addr)
	server, a, b := cloud.member(), l.home("first", symmetric).member(peers), l.home("second", symmetric).member(peers)
	l.awaitConnected(shortTimeout, server, a, b)
	l.stream(a, b)
	l.await(shortTimeout, "the server is dialable", server.dialable)
	laptop := l.home("laptop", routerConfig{link: wanLink{delay: 40 * time.Millisecond}})
	for range 12 {
		laptop.mosaik(`call lab server "x" --peer `+cloud.addr, 0)
		l.consistently(pollInterval, "the server is dialable", server.dialable)
	}
	l.consistently(10*time.Second, "the server is dialable", server.dialable)
	l.checkSteady("items", b.tallies().Items)
	l.home("late", symmetric).member(peers).call(a)
}

// An office firewall blocks all UDP traffic except DNS.
func TestNoUDP(t *testing.T) {
	l := newLab(t)
	l.dht(dhtConfig{})
	cloud, r := l.server("server", wanLink{}), l.router("router", routerConfig{})
	r.nft(`table inet office { chain forward { type filter hook forward priority -1
		udp dport 53 accept; udp sport 53 accept; meta l4proto udp drop; }; }`)
	server, desk := cloud.member(), r.addHost("desk")
	desk.mosaik("doctor lab", 1, "no DHT node", "Allow outbound UDP")
	desk.mosaik("doctor lab --peer "+cloud.addr, 0, cloud.endpoint()+" over TCP, and not over UDP")
	l.awaitConnected(shortTimeout, server, desk.member(withPeers(cloud.addr)))
}

// Two hosts are behind one router that has no hairpin NAT, on a LAN that filters their traffic.
func TestNoHairpin(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ rule, path string }{
		"isolated clients": {"drop", "relay"},
		"no multicast":     {"meta pkttype multicast drop", "tcp"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			l.dht(dhtConfig{})
			l.server("server", wanLink{}).member()
			r := l.router("router", routerConfig{})
			r.nft("table bridge wifi { chain forward { type filter hook forward priority 0; " + c.rule + "; }; }")
			a, b := r.addHost("one").member(), r.addHost("two").member()
			l.await(shortTimeout, "the path is "+c.path, func() bool { return a.path(b) == c.path })
			a.call(b)
		})
	}
}

// A laptop that is a voter and a consumer is suspended for two minutes, and resumes behind another router.
func TestSuspend(t *testing.T) {
	l := newLab(t)
	l.dht(dhtConfig{})
	roaming, cafe := l.home("laptop", routerConfig{}), l.router("cafe", routerConfig{symmetric: true, subnet: "10.9.0"})
	server, desk, laptop := l.server("server", wanLink{}).member(), l.home("desk", routerConfig{}).member(), roaming.member()
	l.awaitConnected(shortTimeout, server, desk, laptop)
	l.formGroup(server, desk, laptop)
	l.stream(desk, laptop)
	desk.do(request{Op: opLoad, Callers: 1})

	laptop.Signal(syscall.SIGSTOP)
	roaming.ip("link del eth0")
	time.Sleep(2 * time.Minute)
	laptop.Signal(syscall.SIGCONT)
	time.Sleep(3 * time.Second) // Wi-Fi connects later than the process resumes.
	cafe.plug(roaming, "eth0")
	laptop.tallies()

	l.awaitConnected(recoveryTimeout, server, desk, laptop)
	l.await(recoveryTimeout, "the laptop's command is applied", func() bool { return laptop.try(request{Op: opExecute}).Err == "" })
	l.await(recoveryTimeout, "the laptop receives items", func() bool { return laptop.tallies().Items.Succeeded > 0 })
	l.await(recoveryTimeout, "the laptop can be called", func() bool { return desk.try(request{Op: opCall, Name: laptop.name}).Err == "" })
}

// A home host has IPv6, and IPv4 behind a NAT. It connects to the server over IPv6. A caller has only IPv4.
func TestDualStack(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]bool{"open IPv6": true, "filtered IPv6": false} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			cloud, r := l.server("server", wanLink{ipv6: true}), l.router("router", routerConfig{link: wanLink{ipv6: true}})
			if open {
				r.nft("add rule inet filter forward meta nfproto ipv6 accept")
			}
			server, box := cloud.member(), r.addHost("box").member(withPeers("["+cloud.addr6+"]:4001"))
			l.awaitConnected(shortTimeout, server, box)
			l.await(shortTimeout, "the box knows how it is reached", func() bool { return box.dialable() || box.relayed() })
			caller := l.home("caller", routerConfig{})
			caller.mosaik(`call lab box "x" --peer `+cloud.addr, 0)
			caller.member(withPeers(cloud.addr)).call(box)
			caller.mosaik("doctor lab --peer "+cloud.addr, 0)
		})
	}
}

// A group spans three sites with round trips of 80, 120 and 160 ms and 1% loss. No command fails, and the leader does
// not change.
func TestWAN(t *testing.T) {
	l := newLab(t)
	var sites []*host
	var members []*member
	for i, delay := range []time.Duration{10, 30, 50} {
		sites = append(sites, l.server(fmt.Sprint("site", i), wanLink{delay: delay * time.Millisecond, loss: 0.005}))
		members = append(members, sites[i].member(withPeers(sites[0].addr)))
	}
	l.formGroup(members...)
	term := members[0].group().Term
	stable := func() bool { return members[0].group().Term == term }
	l.consistently(30*time.Second, "the idle group keeps its leader", stable)
	for _, callers := range []int{1, 63} {
		for _, m := range members {
			m.tallies()
			m.do(request{Op: opLoad, Callers: callers})
		}
		l.consistently(20*time.Second, "the loaded group keeps its leader", stable)
		for _, m := range members {
			l.checkSteady("commands of "+m.name, m.tallies().Commands)
		}
	}
}
