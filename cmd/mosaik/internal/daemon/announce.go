package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// announcement is the information that other nodes need to join the network. It is the output of "mosaik node --json".
type announcement struct {
	Network     string    `json:"network"`
	NetworkID   id.ID     `json:"network_id"`
	ID          id.PeerID `json:"id"`
	Name        string    `json:"name"`
	Reach       string    `json:"reach"`          // host, lan or internet
	Secret      bool      `json:"secret"`         // whether the network has a secret
	Peers       []string  `json:"peers"`          // addresses for --peer on other hosts, if any
	Addrs       []string  `json:"addrs"`          // all addresses, as multiaddrs
	Collections []string  `json:"kept"`           // replicated collections, such as "map prices"
	Data        string    `json:"data,omitempty"` // data directory; empty if the collections are in memory

	registryErr error // why the same-host registry is unusable; nil if it works
	noMDNS      bool  // whether Multicast DNS is off
	zone        string
}

// announce prints the announcement at startup and whenever the node's addresses change, until ctx is canceled.
func (d *daemon) announce(ctx context.Context) {
	changed, stop := d.net.Discovery().Watch()
	defer stop()
	var last []string
	for first := true; ; first = false {
		// Most changes of the catalog concern other nodes, and an announcement has to query all network interfaces.
		if addrs := d.net.Discovery().Catalog().Local().Addr().Addrs; first || !slices.Equal(addrs, last) {
			last = addrs
			a := d.announcement()
			text := a.String()
			if d.cfg.JSON {
				line, err := json.Marshal(a)
				if err != nil {
					panic(err) // all fields can be marshaled
				}
				text = string(line) + "\n"
			}
			written := chans.Go(func() { fmt.Fprint(d.cfg.Out, text) })
			if !chans.WaitGrace(ctx, time.Second, written) {
				return // the output is a full pipe
			}
		}
		if !chans.Wait(ctx, changed) {
			return
		}
	}
}

func (d *daemon) announcement() announcement {
	a := announcement{
		Network: d.cfg.Network, NetworkID: d.net.NetworkID(), ID: d.net.ID(), Name: d.nodeConfig.Name,
		Reach: d.nodeConfig.Reach.String(), Secret: d.nodeConfig.Secret != "", Data: d.cfg.Data,
		Addrs: append([]string{}, d.net.Addr().Addrs...), Collections: []string{},
	}
	a.Peers = peerAddresses(a.Addrs)
	a.registryErr = d.net.Discovery().Status().Registry.Err
	a.zone = d.nodeConfig.Zone
	a.noMDNS = d.nodeConfig.WithoutMDNS
	for _, r := range d.replicas {
		a.Collections = append(a.Collections, r.label())
	}
	return a
}

// peerAddresses converts multiaddrs to the host:port form that --peer takes. It omits the default port and removes
// duplicates, such as TCP and QUIC on the same port. It skips relay, loopback and link-local addresses, which are not
// useful on other hosts.
func peerAddresses(addrs []string) []string {
	out := []string{}
	for _, a := range addrs {
		parts := strings.Split(a, "/")
		if len(parts) < 5 || strings.Contains(a, transport.RelaySuffix) || !strings.HasPrefix(parts[1], "ip") && !strings.HasPrefix(parts[1], "dns") {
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

// String returns the announcement in human-readable form.
func (a announcement) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s (%s) is in network %s\n", a.Name, a.ID.Short(), a.Network)
	if a.zone != "" {
		fmt.Fprintf(&b, "  zone          %s\n", a.zone)
	}
	if len(a.Collections) > 0 {
		where := "in memory"
		if a.Data != "" {
			where = "in " + a.Data
		}
		fmt.Fprintf(&b, "  replicates    %s, %s\n", strings.Join(a.Collections, ", "), where)
	}
	if a.registryErr == nil {
		fmt.Fprintln(&b, "  this host     programs of this user find it by the network's name")
	} else {
		fmt.Fprintf(&b, "  this host     programs do not find it by the network's name: %v\n", a.registryErr)
	}
	if a.Reach == transport.ReachHost.String() {
		fmt.Fprintln(&b, "  other hosts   cannot reach it: start it with --reach lan and a secret in MOSAIK_SECRET")
	} else if a.noMDNS && a.Reach == transport.ReachLAN.String() {
		fmt.Fprintln(&b, "  other hosts   need its address, because Multicast DNS is turned off")
		for _, address := range a.Peers {
			fmt.Fprintf(&b, "                MOSAIK_REACH=lan MOSAIK_PEERS=%s\n", address)
		}
	} else {
		fmt.Fprintf(&b, "  other hosts   find it by the network's name with MOSAIK_REACH=%s\n", a.Reach)
		for _, address := range a.Peers {
			fmt.Fprintf(&b, "                or, if that fails, with MOSAIK_PEERS=%s\n", address)
		}
	}
	if a.Secret {
		fmt.Fprintln(&b, "  secret        all nodes need the same MOSAIK_SECRET")
	}
	return b.String()
}
