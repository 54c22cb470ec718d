//go:build linux

package reach

import (
	"fmt"
	"path/filepath"
	"strings"
)

const nameServer = "45.200.0.53"

// dhtRouters gives the names of the public bootstrap routers an address in the lab. Two of them do not respond, like
// their real counterparts according to reports.
var dhtRouters = []struct {
	name, addr string
	port       int
	// first and again are the number of nodes that the router returns to a new and to a known client. Zero means that
	// the router does not respond.
	first, again int
}{
	{"router.bittorrent.com", "45.201.0.1", 6881, 0, 0},
	{"router.utorrent.com", "45.202.0.1", 6881, 0, 0},
	{"dht.transmissionbt.com", "45.203.0.1", 6881, 8, 8},
	{"dht.libtorrent.org", "45.204.0.1", 25401, 16, 3},
}

// dhtConfig describes a DHT. The zero value has 32 nodes that all respond.
type dhtConfig struct {
	nodes     int
	silent    int // nodes that stay in the routing tables and respond only to other nodes of the DHT
	link      wanLink
	watchBans bool // needed for checkNotBanned
}

// dht is a host that runs libtorrent nodes with their default limits, the bootstrap routers and the name server.
type dht struct {
	*host
	nodes      []string // addresses
	libtorrent *daemon
}

func (l *lab) dht(cfg dhtConfig) *dht {
	l.t.Helper()
	d := &dht{host: l.server("dht", cfg.link)}
	for i := 1; i <= max(cfg.nodes, 32); i++ {
		d.nodes = append(d.nodes, fmt.Sprintf("45.%d.%d.1", i, i)) // libtorrent limits the nodes of one subnet.
	}
	addrs := append([]string{nameServer}, d.nodes...)
	dnsmasq := []string{"--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-interfaces", "--listen-address=" + nameServer, "--local=/#/"}
	script, err := filepath.Abs("testdata/dht.py")
	l.must(err)
	args := append([]string{script}, d.nodes...)
	for _, r := range dhtRouters {
		dnsmasq = append(dnsmasq, "--host-record="+r.name+","+r.addr)
		if r.first > 0 {
			addrs = append(addrs, r.addr)
			args = append(args, fmt.Sprintf("--router=%s,%d,%d,%d", r.addr, r.port, r.first, r.again))
		}
	}
	if cfg.watchBans {
		args = append(args, "--watch-bans")
	}
	var commands []string
	for _, a := range addrs {
		commands = append(commands, "addr add "+a+"/32 dev eth0")
	}
	d.ip(commands...)
	l.core.ip("route add 45.0.0.0/8 via " + d.addr)
	d.nft(`table ip faults {
		set silent { type ipv4_addr; }
		chain input { type filter hook input priority 0; iifname eth0 ip daddr @silent drop; }
	}`)
	if cfg.silent > 0 {
		d.silence(d.nodes[:cfg.silent])
	}
	d.start("dnsmasq", d.command("dnsmasq", dnsmasq...)).awaitLog("started")
	python := d.command("/usr/bin/python3", args...)           // Debian's module is for Debian's Python.
	python.Env = append(python.Env, "SSL_CERT_FILE=/dev/null") // Otherwise each node spends 50 ms on loading CA certificates.
	d.libtorrent = d.start("libtorrent", python)
	d.libtorrent.awaitLog("ready")
	return d
}

// silence drops all packets from other hosts to these addresses.
func (d *dht) silence(addrs []string) {
	d.t.Helper()
	d.nft("add element ip faults silent { " + strings.Join(addrs, ", ") + " }")
}

// heal undoes silence.
func (d *dht) heal() {
	d.t.Helper()
	d.nft("flush set ip faults silent")
}

// dropQueries makes the name server drop the queries for a name.
func (d *dht) dropQueries(name string) {
	d.t.Helper()
	var encoded []byte
	for label := range strings.SplitSeq(name, ".") {
		encoded = append(append(encoded, byte(len(label))), label...)
	}
	// The name follows 8 bytes of UDP header and 12 bytes of DNS header. Its first 12 bytes identify it.
	d.nft(fmt.Sprintf("add rule ip faults input udp dport 53 @th,160,96 0x%x drop", encoded[:12]))
}

// checkNotBanned fails the test if a libtorrent node has banned a host outside the DHT. libtorrent bans an address after 50
// packets in 10 s.
func (d *dht) checkNotBanned() {
	d.t.Helper()
	if bans := d.libtorrent.logged(`.*BANNING.* 46\..*`); len(bans) > 0 {
		d.t.Errorf("libtorrent has banned a node:\n%s", strings.Join(bans, "\n"))
	}
}
