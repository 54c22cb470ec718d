package mosaik

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/p2p"
	"github.com/mosaik-go/mosaik/internal/node"
)

// splitAddrs splits lists of a node's own addresses. An empty list yields one empty address, so that validation rejects
// an empty variable instead of ignoring it.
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

// checkAddrs validates the addresses passed to an option. The error names the option and the first invalid address.
func checkAddrs(option string, addrs []string, check func(string) error) error {
	for _, a := range addrs {
		if err := check(a); err != nil {
			return fmt.Errorf("%s: address %q: %w", option, a, err)
		}
	}
	return nil
}

// splitList splits a list of addresses at commas, semicolons and white space. It also accepts the quotes, brackets and
// dashes of JSON and YAML lists.
func splitList(list string) []string {
	addrs := strings.FieldsFunc(input.Text(list), func(r rune) bool { return strings.ContainsRune(`,;"'`, r) || unicode.IsSpace(r) })
	return slices.DeleteFunc(addrs, func(a string) bool { return a == "-" || a == "[" || a == "]" })
}

// splitPeers splits lists of peer addresses. It keeps the string form of a [PeerAddr] together, although it contains
// commas between its multiaddrs.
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

// addPeers parses peer addresses. Addresses with a peer id become bootstrap peers; the others are added to c.Peers.
func addPeers(c *node.Config, lists ...string) error {
	for _, text := range splitPeers(lists) {
		_, err := id.ParsePeerID(text)
		if err == nil || strings.Contains(text, "@") {
			p, err := parsePeer(text)
			if err != nil {
				return err
			}
			c.Bootstrap = append(c.Bootstrap, p)
			c.Peers = append([]string{}, c.Peers...) // non-nil, so that PeersEnv is ignored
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

// addRouters parses the addresses of DHT routers.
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

// parsePeer parses the string form of a [PeerAddr] and checks that each address can be dialed.
func parsePeer(text string) (PeerAddr, error) {
	peer, addr, _ := strings.Cut(text, "@")
	if _, err := id.ParsePeerID(peer); err == nil && addr != "" && !strings.HasPrefix(addr, "/") {
		return PeerAddr{}, fmt.Errorf("address %q: want %s alone, or a multiaddr such as /ip4/10.0.0.5/tcp/4001 after the @", text, addr)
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
