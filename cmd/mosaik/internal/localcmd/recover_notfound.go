package localcmd

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// searchTimeout limits each step of the search for a member that is not in the registry.
const searchTimeout = 2 * time.Second

// explainNotFound returns the likely reason why the registry has no member of a wanted group, or err if no other node has such
// a group either. It sends only status requests, so it may contact nodes on other hosts.
func (r *recovery) explainNotFound(ctx context.Context, wanted func(*status.Group) bool, err error) error {
	if inspect.Settle(ctx, r.net, searchTimeout, false) != nil {
		switch sameNetwork, otherNetwork := scanRegistry(r.net); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case sameNetwork: // The command has already reported that those nodes do not respond.
			return err
		case otherNetwork:
			return fmt.Errorf("no node of network %q was found, but this user's registry on this host lists nodes of another network; "+
				"check the name of the network, or give the node's address in --peer if it does not use the registry", r.network)
		default:
			return fmt.Errorf("this user's registry on this host lists no node; run the command as the user of the service on the host "+
				"of a member, and give the node's address in --peer if it does not use the registry%s", registryHint)
		}
	}
	own, responses := inspect.Ask(ctx, r.net, searchTimeout)
	peers := make(map[mosaik.PeerID]*status.Peer)
	for i := range own.Peers {
		peers[own.Peers[i].ID] = &own.Peers[i]
	}
	var members, here []localMember
	for _, n := range responses {
		if peers[n.ID] == nil { // The id in a response comes from its sender.
			continue
		}
		for _, g := range n.Groups {
			if !wanted(&g) {
				continue
			}
			members = append(members, localMember{n.ID, g})
			if g.History != "" && onThisHost(peers[n.ID]) {
				here = append(here, localMember{n.ID, g})
			}
		}
	}
	switch {
	case len(here) > 0:
		p := peers[bestSurvivor(here).node]
		return fmt.Errorf("%s runs on this host, but is not in this user's registry; run the command as the user of that node, with --peer %s",
			p.Label(), diagnose.ShellQuote(inspect.Address(p.Addrs)))
	case len(members) > 0:
		best := bestSurvivor(members)
		return fmt.Errorf("no registered node on this host is a member of %s; run the command on the host of %s",
			best.group.Label(), peers[best.node].Label())
	default:
		return err
	}
}

// scanRegistry reports whether this user's registry on this host lists nodes of the network of n, and of other networks. The
// registry does not store the names of networks.
func scanRegistry(n *mosaik.Network) (sameNetwork, otherNetwork bool) {
	for _, base := range local.Dirs() {
		own, err := local.Open(base, n.NetworkID(), n.ID())
		if err != nil {
			continue
		}
		nodes, _ := own.List()
		sameNetwork = sameNetwork || len(nodes) > 0
		networks, _ := os.ReadDir(base)
		for _, network := range networks {
			dir := filepath.Join(base, network.Name())
			entries, _ := os.ReadDir(dir)
			hasNodes := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() }) // lease records outlive the nodes
			otherNetwork = otherNetwork || hasNodes && dir != own.Path()
		}
	}
	return sameNetwork, otherNetwork
}

// onThisHost reports whether all addresses of a node belong to this host. One address is not enough, because hosts share
// addresses such as loopback and container bridge addresses.
func onThisHost(p *status.Peer) bool {
	interfaces, _ := net.InterfaceAddrs()
	foreign := func(addr string) bool {
		ip := transport.IPOf(addr).WithZone("")
		return !ip.IsLoopback() && !slices.ContainsFunc(interfaces, func(a net.Addr) bool {
			prefix, err := netip.ParsePrefix(a.String())
			return err == nil && prefix.Addr() == ip
		})
	}
	return len(p.Addrs) > 0 && p.Relay.IsZero() && !slices.ContainsFunc(p.Addrs, foreign)
}
