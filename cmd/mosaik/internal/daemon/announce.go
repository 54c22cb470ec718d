package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// announcement is what others need to join.
type announcement struct {
	Network   string    `json:"network"`
	NetworkID id.ID     `json:"network_id"`
	ID        id.PeerID `json:"id"`
	Name      string    `json:"name"`
	Reach     string    `json:"reach"`          // host, lan or internet
	Secret    bool      `json:"secret"`         // others need the network's secret
	Peers     []string  `json:"peers"`          // addresses for --peer on other machines, if any are known
	Addrs     []string  `json:"addrs"`          // all addresses, as multiaddrs
	Kept      []string  `json:"kept"`           // collections, as "map prices"
	Data      string    `json:"data,omitempty"` // directory; none: collections are in memory

	noRegistry error // why programs of this machine do not find the node; nil: they do
	noMDNS     bool  // Multicast DNS is turned off
}

// announce prints how to join, now and whenever the node's addresses have changed, until ctx ends.
func (d *daemon) announce(ctx context.Context) {
	changed, stop := d.net.Discovery().Watch()
	defer stop()
	var last []string
	for first := true; ; first = false {
		if a := d.describe(); first || !slices.Equal(a.Addrs, last) {
			last = a.Addrs
			text := a.String()
			if d.cfg.JSON {
				line, err := json.Marshal(a)
				if err != nil {
					panic(err) // it is text
				}
				text = string(line) + "\n"
			}
			fmt.Fprint(d.cfg.Out, text)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (d *daemon) describe() announcement {
	a := announcement{
		Network: d.cfg.Network, NetworkID: d.net.NetworkID(), ID: d.net.ID(), Name: d.opened.Name,
		Reach: d.opened.Reach.String(), Secret: d.opened.Secret != "", Data: d.cfg.Data,
		Addrs: append([]string{}, d.net.Addr().Addrs...), Kept: []string{},
	}
	a.Peers = dialled(a.Addrs)
	a.noRegistry = d.net.Discovery().Status().Registry.Err
	a.noMDNS = d.opened.WithoutMDNS
	for _, k := range d.kept {
		a.Kept = append(a.Kept, k.label())
	}
	return a
}

// dialled returns what people on other machines write for these multiaddrs: host:port, once for TCP and QUIC, and without
// the port that is the default. Relays and link-local addresses are left out, since they mean nothing to them.
func dialled(addrs []string) []string {
	out := []string{}
	for _, a := range addrs {
		parts := strings.Split(a, "/")
		if len(parts) < 5 || strings.Contains(a, transport.ThroughRelay) || !strings.HasPrefix(parts[1], "ip") && !strings.HasPrefix(parts[1], "dns") {
			continue
		}
		host, port := parts[2], parts[4]
		ip, err := netip.ParseAddr(host)
		if err == nil && (ip.IsLoopback() || ip.IsLinkLocalUnicast()) || parts[1] == "ip6zone" {
			continue
		}
		if port != fmt.Sprint(transport.DefaultPort) {
			if err == nil && ip.Is6() {
				host = "[" + host + "]"
			}
			host += ":" + port
		}
		if !slices.Contains(out, host) {
			out = append(out, host)
		}
	}
	return out
}

// String returns the announcement for people.
func (a announcement) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s (%s) is in network %s\n", a.Name, a.ID.Short(), a.Network)
	if len(a.Kept) > 0 {
		where := "in memory"
		if a.Data != "" {
			where = "in " + a.Data
		}
		fmt.Fprintf(&b, "  keeps         %s, %s\n", strings.Join(a.Kept, ", "), where)
	}
	if a.noRegistry == nil {
		fmt.Fprintln(&b, "  this machine  programs of this user find it by the network's name")
	} else {
		fmt.Fprintf(&b, "  this machine  programs do not find it by the network's name: %v\n", a.noRegistry)
	}
	if a.Reach == transport.ReachHost.String() {
		fmt.Fprintln(&b, "  others        cannot reach it: start it with --reach lan, or MOSAIK_REACH=lan")
	} else if a.noMDNS && a.Reach == transport.ReachLAN.String() {
		fmt.Fprintln(&b, "  others        need its address, because Multicast DNS is turned off")
		for _, address := range a.Peers {
			fmt.Fprintf(&b, "                MOSAIK_REACH=lan MOSAIK_PEERS=%s\n", address)
		}
	} else {
		fmt.Fprintf(&b, "  others        find it by the name with MOSAIK_REACH=%s\n", a.Reach)
		for _, address := range a.Peers {
			fmt.Fprintf(&b, "                or where that fails with MOSAIK_PEERS=%s\n", address)
		}
	}
	if a.Secret {
		fmt.Fprintln(&b, "  secret        all need the same MOSAIK_SECRET")
	}
	return b.String()
}
