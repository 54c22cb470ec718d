//go:build linux

package reach

import (
	"fmt"
	"testing"
	"time"
)

// Lines in the debug log of a node.
const (
	announcementSent     = "announced in the DHT"
	announcementAccepted = announcementSent + ".*nodes=[1-9]"
)

// publicDHT is like the DHT on the internet: most of its nodes do not respond, and the round trip takes 100 ms.
var publicDHT = dhtConfig{nodes: 80, silent: 48, link: wanLink{delay: 50 * time.Millisecond}}

// A server and two hosts behind home routers connect, although they share only the network name.
func TestDHTConnectsByName(t *testing.T) {
	l := newLab(t)
	l.dht(dhtConfig{})
	cloud, first, second := l.server("server", wanLink{}), l.home("first", routerConfig{}), l.home("second", routerConfig{})
	server, a := cloud.member(), first.member()
	l.awaitConnected(shortTimeout, server, a)
	b := second.member()
	l.awaitConnected(shortTimeout, server, a, b)
	l.await(shortTimeout, "the homes connect directly", func() bool { return a.path(b) == "quic" })
	first.mosaik("dht lab", 0, cloud.endpoint(), "server ("+server.id.Short()+")")
	second.mosaik("doctor lab", 0, "3 nodes responded")
}

// The only dialable node cannot use the DHT. A node behind a NAT stores its relay address there (BEP 44), and a new node reads it.
func TestDHTRelayAddress(t *testing.T) {
	l := newLab(t)
	l.dht(dhtConfig{})
	cloud := l.server("server", wanLink{})
	cloud.nft("table ip wall { chain output { type filter hook output priority 0; ip daddr 45.0.0.0/8 drop; }; }")
	server, a := cloud.member(), l.home("first", routerConfig{}).member(withPeers(cloud.addr))
	a.awaitLog("published relay addresses.*nodes=[1-9]")
	l.awaitConnected(shortTimeout, server, a, l.home("second", routerConfig{}).member())
}

// Twelve pairs of a server and a home host connect, although most DHT nodes do not respond.
func TestDHTSilentNodes(t *testing.T) {
	l := newLab(t)
	l.dht(publicDHT)
	var servers, homes []*member
	for i := range 12 {
		servers = append(servers, l.server(fmt.Sprint("server", i), wanLink{}).member(inNetwork(fmt.Sprint("lab", i))))
	}
	for i, server := range servers {
		server.awaitLog(announcementSent)
		homes = append(homes, l.home(fmt.Sprint("home", i), routerConfig{}).member(inNetwork(fmt.Sprint("lab", i))))
	}
	deadline := time.Now().Add(time.Minute)
	for i := range servers {
		l.awaitConnected(time.Until(deadline), servers[i], homes[i])
	}
}

// A server holds a lock. The same command on a home host must find the lock taken, however slow the DHT is.
func TestDHTLock(t *testing.T) {
	const pairs, taken = 6, 124
	l := newLab(t)
	l.dht(publicDHT)
	var clouds []*host
	var servers []*member
	var holders []*daemon
	for i := range pairs {
		network, cloud := fmt.Sprint("lab", i), l.server(fmt.Sprint("server", i), wanLink{})
		clouds, servers = append(clouds, cloud), append(servers, cloud.member(inNetwork(network)))
		// cat runs until its input is closed at the end of the test.
		holders = append(holders, cloud.start("lock", cloud.command("mosaik", "lock", network, "nightly", "--", "sh", "-c", "echo locked >&2; exec cat")))
	}
	for i := range pairs {
		holders[i].awaitLog("(?m)^locked$")
		servers[i].awaitLog(announcementAccepted)
		home := l.home(fmt.Sprint("home", i), routerConfig{})
		home.mosaik(fmt.Sprintf("lock lab%d nightly --try -- true", i), taken)
		if i == 0 { // The control case does not depend on the DHT.
			home.mosaik("lock lab0 nightly --try --peer "+clouds[0].addr+" -- true", taken)
		}
	}
}

// No node of the DHT accepts the server's first announcement.
func TestDHTFirstAnnouncementLost(t *testing.T) {
	l := newLab(t)
	d := l.dht(dhtConfig{watchBans: true})
	cloud, home := l.server("server", wanLink{}), l.home("home", routerConfig{})
	d.silence(d.nodes)
	server := cloud.member()
	server.awaitNote("no DHT node responds")
	d.heal()
	l.awaitConnected(recoveryTimeout, server, home.member())
	d.checkNotBanned()
}

// A laptop starts while the server is down for a minute. The DHT still has the server's address.
func TestDHTServerRestarts(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]routerConfig{"cone": {}, "symmetric": {symmetric: true}} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			d := l.dht(dhtConfig{watchBans: true})
			cloud, home := l.server("server", wanLink{}), l.home("laptop", cfg)
			server := cloud.member()
			server.awaitLog(announcementAccepted)
			server.stop()
			laptop, outage := home.member(), time.After(time.Minute)
			refused := cloud.endpoint() + " refuses the connection"
			laptop.awaitNote(refused)
			other := l.home("other", cfg) // The commands must not add to the laptop's packets.
			other.mosaik("doctor lab", 1, refused)
			<-outage
			l.awaitConnected(recoveryTimeout, cloud.member(), laptop)
			d.checkNotBanned()
		})
	}
}

// The router that forwards the port of the only dialable node gets another public address.
func TestDHTNewAddress(t *testing.T) {
	l := newLab(t)
	d := l.dht(dhtConfig{watchBans: true})
	r := l.router("router", routerConfig{})
	box := r.addHost("server")
	r.forwardPort(box)
	server, laptop := box.member(), l.home("laptop", routerConfig{}).member()
	l.awaitConnected(shortTimeout, server, laptop)
	l.await(shortTimeout, "the server is dialable", server.dialable)
	changed := time.Now()
	r.renumber()
	l.await(recoveryTimeout+6*time.Second, "the nodes have a new connection", func() bool { // They notice the change after 6 s.
		return laptop.connection(server).Since.After(changed)
	})
	laptop.call(server)
	d.checkNotBanned()
}

// The name server drops the queries for one of the bootstrap routers.
func TestDHTNameHangs(t *testing.T) {
	t.Parallel()
	for _, router := range []string{"dht.libtorrent.org", "dht.transmissionbt.com"} {
		t.Run(router, func(t *testing.T) {
			l := newLab(t)
			l.dht(dhtConfig{}).dropQueries(router)
			home := l.home("home", routerConfig{})
			l.awaitConnected(shortTimeout, l.server("server", wanLink{}).member(), home.member())
			home.mosaik("doctor lab", 0, "2 nodes responded")
		})
	}
}

// Three nodes in one office, each alone in its network, keep searching the DHT from one public address.
func TestDHTBan(t *testing.T) {
	l := newLab(t)
	d := l.dht(dhtConfig{watchBans: true})
	office := l.router("router", routerConfig{})
	var members []*member
	for i := range 3 {
		members = append(members, office.addHost(fmt.Sprint("desk", i)).member(inNetwork(fmt.Sprint("lab", i))))
	}
	time.Sleep(40 * time.Second) // Nodes search most often at the start.
	d.checkNotBanned()
	l.awaitConnected(recoveryTimeout, l.server("server", wanLink{}).member(inNetwork("lab0")), members[0])
}
