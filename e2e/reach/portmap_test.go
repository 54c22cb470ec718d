//go:build linux

package reach

import (
	"fmt"
	"testing"
	"time"
)

var symmetric = routerConfig{symmetric: true}

// Six hosts behind one router request the same port. Each gets a mapping, and removes it when it stops.
//
// The test does not run in parallel with the others. miniupnpd needs more CPU time for each request as its rules grow,
// and on a loaded host it misses the nodes' timeouts.
func TestPortMapping(t *testing.T) {
	for name, c := range map[string]struct {
		settings string
		line     wanLink
	}{
		"NAT-PMP":                 {settings: natPMP},
		"IGD 1":                   {settings: igd1},
		"IGD 2":                   {settings: igd2},
		"NAT-PMP, distant server": {natPMP, wanLink{delay: 40 * time.Millisecond}},
	} {
		t.Run(name, func(t *testing.T) {
			const hosts = 6
			l := newLab(t)
			cloud, r := l.server("server", c.line), l.router("router", symmetric)
			r.miniupnpd(c.settings)
			cloud.member()
			var members []*member
			for i := range hosts {
				m := r.addHost(fmt.Sprint("desk", i)).member(withPeers(cloud.addr))
				l.await(shortTimeout, m.name+" is dialable", m.dialable)
				members = append(members, m)
			}
			l.await(shortTimeout, "each host has two mappings", func() bool { return r.mappings() == 2*hosts })
			for _, m := range members {
				m.stop()
			}
			if n := r.mappings(); n > 0 {
				t.Errorf("%d mappings are left", n)
			}
		})
	}
}

// Two hosts behind routers with port mapping connect without any public node.
func TestPortMappingWithoutServer(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]routerConfig{"cone": {}, "symmetric": symmetric} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			l.dht(dhtConfig{})
			first, second := l.router("router1", routerConfig{}), l.router("router2", cfg)
			first.miniupnpd(allProtocols)
			second.miniupnpd(allProtocols)
			home := first.addHost("first")
			l.awaitConnected(time.Minute, home.member(), second.addHost("second").member())
			home.mosaik("doctor lab", 0, "node second")
		})
	}
}

// The router restarts and loses its mappings.
func TestPortMappingRouterRestarts(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]string{"NAT-PMP": natPMP, "UPnP": igd2} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			cloud, r := l.server("server", wanLink{}), l.router("router", symmetric)
			miniupnpd := r.miniupnpd(settings)
			server, box := cloud.member(), r.addHost("box").member(withPeers(cloud.addr))
			l.await(shortTimeout, "the box is dialable", box.dialable)

			miniupnpd.Kill()
			r.ip("link set wan down")
			time.Sleep(15 * time.Second) // the outage
			r.resetRules()
			r.run("conntrack", "-F")
			r.ip("link set wan up", "route replace default via "+r.gateway())
			r.miniupnpd(settings)

			l.awaitConnected(40*time.Second, server, box)
			l.home("laptop", symmetric).member(withPeers(cloud.addr)).call(box)
			l.await(time.Minute, "the box has its mappings again", func() bool { return r.mappings() == 2 })
		})
	}
}

// A router that maps ports is behind the NAT of a provider, so its mappings are useless.
func TestPortMappingDoubleNAT(t *testing.T) {
	l := newLab(t)
	cloud, provider := l.server("server", wanLink{}), l.router("provider", routerConfig{symmetric: true, subnet: "100.64.0"})
	r := l.router("router", routerConfig{behind: provider})
	r.miniupnpd(allProtocols + "ext_ip=" + provider.addr)
	cloud.member()
	box := r.addHost("box").member(withPeers(cloud.addr))
	l.await(shortTimeout, "the inner router has the mappings", func() bool { return r.mappings() == 2 })
	l.await(shortTimeout, "the box has a relay", box.relayed)
	l.consistently(5*time.Second, "the box does not consider itself dialable", func() bool { return !box.dialable() })
	l.home("laptop", routerConfig{}).member(withPeers(cloud.addr)).call(box)
}
