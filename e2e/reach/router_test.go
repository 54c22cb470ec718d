//go:build linux

package reach

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// routerConfig describes a NAT router. The zero value is a home router that preserves source ports.
type routerConfig struct {
	symmetric bool    // each destination gets a random source port
	subnet    string  // the first three bytes of the LAN's addresses; default 192.168.1
	behind    *router // nil: the router has a public address
	link      wanLink
}

// router is a host with a NAT and a firewall between its interfaces wan and lan.
type router struct {
	*host
	cfg   routerConfig
	ports int // number of hosts on the LAN
}

func (l *lab) router(name string, cfg routerConfig) *router {
	l.t.Helper()
	cfg.subnet = cmp.Or(cfg.subnet, "192.168.1")
	r := &router{host: l.host(name), cfg: cfg}
	if cfg.behind != nil {
		cfg.behind.plug(r.host, "wan")
	} else {
		r.connect("wan", cfg.link)
	}
	r.ip("link add lan up type bridge mcast_snooping 0", "addr add "+cfg.subnet+".1/24 dev lan")
	if cfg.link.ipv6 {
		r.ip("addr add " + r.lan6(1) + "/64 dev lan")
	}
	r.forwardPackets()
	for _, name := range []string{"bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables"} {
		// The firewall must not see traffic within the LAN. The settings exist only with the module br_netfilter.
		if err := r.ns.Sysctl(name, "0"); !errors.Is(err, os.ErrNotExist) {
			l.must(err)
		}
	}
	r.resetRules()
	return r
}

// home returns the only host behind a new router.
func (l *lab) home(name string, cfg routerConfig) *host {
	l.t.Helper()
	return l.router(name+"-router", cfg).addHost(name)
}

func (r *router) lan6(n int) string { return fmt.Sprintf("2a0b:%d:0:1::%d", r.uplink, n) }

// resetRules loads the NAT and the firewall, without any port mappings.
func (r *router) resetRules() {
	r.t.Helper()
	masquerade := "masquerade"
	if r.cfg.symmetric {
		masquerade += " fully-random"
	}
	r.nft(`flush ruleset
		table inet filter {
			chain miniupnpd { }
			chain prerouting_miniupnpd { }
			chain postrouting_miniupnpd { }
			chain input { type filter hook input priority 0; iifname wan ct state new meta l4proto { tcp, udp } drop; }
			chain forward { type filter hook forward priority 0; policy drop
				ct state established,related accept; iifname lan oifname wan accept; jump miniupnpd; iifname wan ct status dnat accept
			}
			chain prerouting { type nat hook prerouting priority -100; jump prerouting_miniupnpd; }
			chain postrouting { type nat hook postrouting priority 100; jump postrouting_miniupnpd
				oifname wan meta nfproto ipv4 ` + masquerade + `
			}
		}`)
}

// attach connects an interface of a host to the LAN, with an IPv6 address if the router has IPv6. It returns the last byte
// for the host's IPv4 address.
func (r *router) attach(h *host, device string) int {
	r.t.Helper()
	n := 10 + r.ports
	r.ports++
	port := fmt.Sprint("port", n)
	r.must(r.ns.Connect(port, h.ns, device))
	r.ip("link set " + port + " master lan")
	if r.cfg.link.ipv6 {
		h.addr6 = r.lan6(n)
		h.ip("addr add "+h.addr6+"/64 dev "+device, "route replace ::/0 via "+r.lan6(1))
	}
	return n
}

// plug is like attach, but also gives the host an IPv4 address and makes the router its default gateway.
func (r *router) plug(h *host, device string) {
	r.t.Helper()
	h.addr = fmt.Sprintf("%s.%d", r.cfg.subnet, r.attach(h, device))
	h.ip("addr add "+h.addr+"/24 dev "+device, "route replace default via "+r.cfg.subnet+".1")
}

// addHost returns a new host on the LAN.
func (r *router) addHost(name string) *host {
	r.t.Helper()
	h := r.lab.host(name)
	r.plug(h, "eth0")
	return h
}

// forwardPort forwards the default port of a node to a host, as an administrator would configure it.
func (r *router) forwardPort(to *host) {
	r.t.Helper()
	r.nft("add rule inet filter prerouting iifname wan meta l4proto { tcp, udp } th dport 4001 dnat ip to " + to.addr)
}

// renumber gives the router another public address.
func (r *router) renumber() {
	r.t.Helper()
	old := r.addr
	r.addr += "0"
	r.core.ip("route add blackhole " + old + "/32")
	r.ip("addr del "+old+"/24 dev wan", "addr add "+r.addr+"/24 dev wan", "route replace default via "+r.gateway())
	r.run("conntrack", "-F")
}

// Settings of miniupnpd that select the port mapping protocols.
const (
	natPMP       = "enable_upnp=no\nenable_natpmp=yes\n"
	igd1         = "enable_upnp=yes\nenable_natpmp=no\nforce_igd_desc_v1=yes\n"
	igd2         = "enable_upnp=yes\nenable_natpmp=no\n"
	allProtocols = "enable_upnp=yes\nenable_natpmp=yes\n"
)

// miniupnpd starts the port mapping daemon with additional settings, and waits until it listens.
func (r *router) miniupnpd(settings string) *daemon {
	r.t.Helper()
	config := r.writeFile("miniupnpd.conf", fmt.Sprintf(`ext_ifname=wan
listening_ip=lan
secure_mode=yes
uuid=00000000-0000-4000-8000-%012d
%s
allow 1024-65535 %s.0/24 1024-65535
deny 0-65535 0.0.0.0/0 0-65535
`, r.uplink, settings, r.cfg.subnet))
	d := r.start("miniupnpd", r.command("miniupnpd", "-d", "-f", config, "-P", filepath.Join(r.t.TempDir(), "pid")))
	d.awaitLog("HTTP listening|Listening for NAT-PMP")
	return d
}

// mappings returns how many port mappings miniupnpd has installed. A node needs two, for TCP and UDP.
func (r *router) mappings() int {
	r.t.Helper()
	return strings.Count(r.run("nft", "list", "chain", "inet", "filter", "prerouting_miniupnpd"), "dnat")
}
