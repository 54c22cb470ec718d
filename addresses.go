package mosaik

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/p2p"
)

// splitAddrs takes lists of a node's own addresses apart. A text without any stays, so that an empty variable is not taken
// for no setting.
func splitAddrs(lists []string) (addrs []string) {
	for _, list := range lists {
		all := splitList(list)
		if len(all) == 0 {
			all = []string{""}
		}
		addrs = append(addrs, all...)
	}
	return addrs
}

// checkAddrs says which of the addresses given to an option is wrong, and why.
func checkAddrs(option string, addrs []string, check func(string) error) error {
	for _, a := range addrs {
		if err := check(a); err != nil {
			return fmt.Errorf("%s: address %q: %w", option, a, err)
		}
	}
	return nil
}

// splitList takes a list of addresses apart: separated by commas or white space, in quotes or not, as YAML and JSON have
// lists.
func splitList(list string) []string {
	addrs := strings.FieldsFunc(input.Text(list), func(r rune) bool { return strings.ContainsRune(`,;"'`, r) || unicode.IsSpace(r) })
	return slices.DeleteFunc(addrs, func(a string) bool { return a == "-" || a == "[" || a == "]" })
}

// splitPeers takes lists of addresses of peers apart. The text form of a [PeerAddr] has commas itself, before further
// multiaddrs.
func splitPeers(lists []string) (addrs []string) {
	for _, list := range lists {
		first := len(addrs)
		for _, a := range splitList(list) {
			if last := len(addrs) - 1; last >= first && strings.HasPrefix(a, "/") && strings.Contains(addrs[last], "@") {
				addrs[last] += "," + a
				continue
			}
			addrs = append(addrs, a)
		}
	}
	return addrs
}

// addPeers takes addresses of peers with and without their identities.
func addPeers(c *node.Config, lists ...string) error {
	for _, text := range splitPeers(lists) {
		_, err := id.ParsePeerID(text)
		if err == nil || strings.Contains(text, "@") {
			p, err := parsePeer(text)
			if err != nil {
				return err
			}
			c.Bootstrap = append(c.Bootstrap, p)
			c.Peers = append([]string{}, c.Peers...) // not nil: addresses were given
			continue
		}
		if strings.HasPrefix(text, "/") {
			if err = p2p.CheckSite(text); err != nil {
				err = fmt.Errorf("address %q: %w", text, err)
			}
		} else {
			_, _, err = transport.SplitAddress(text)
		}
		if err != nil {
			return err
		}
		c.Peers = append(c.Peers, text)
	}
	return nil
}

// addRouters takes addresses of nodes of the DHT.
func addRouters(c *node.Config, lists ...string) error {
	for _, list := range lists {
		for _, text := range splitList(list) {
			if err := dht.CheckRouter(text); err != nil {
				return err
			}
			c.DHTRouters = append(c.DHTRouters, text)
		}
	}
	return nil
}

// parsePeer reads the text form of a [PeerAddr] of which each address can be dialled.
func parsePeer(text string) (PeerAddr, error) {
	who, addr, _ := strings.Cut(text, "@")
	if _, err := id.ParsePeerID(who); err == nil && addr != "" && !strings.HasPrefix(addr, "/") {
		return PeerAddr{}, fmt.Errorf("address %q: want %s alone, or a multiaddr such as /ip4/10.0.0.5/tcp/4001 behind the @", text, addr)
	}
	p, err := id.ParsePeerAddr(text)
	if err != nil {
		return PeerAddr{}, err
	}
	for _, a := range p.Addrs {
		if err := p2p.CheckMultiaddr(a); err != nil {
			return PeerAddr{}, fmt.Errorf("address %q: %w", a, err)
		}
	}
	return p, nil
}
