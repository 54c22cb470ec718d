// Package dht lets nodes of a network find each other across the internet by the network's name alone. They meet in the
// mainline DHT, which has millions of nodes and no owner.
//
// Nodes that can be dialled directly announce their port at a place that follows from the network's id and secret (BEP 5).
// Nodes that cannot leave word there through which other nodes they are reached (BEP 44). Any machine can write there, so
// what is found is a hint: a few addresses are tried, and the peers there must prove to belong to the network.
//
// [Source] does this for a node. [Look] shows what the DHT holds.
package dht

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/reason"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/status"
)

// Config says where the nodes of a network meet.
type Config struct {
	Network id.ID
	Secret  string       // empty: the network has none
	Former  []string     // secrets that other nodes may still have
	Routers []string     // addresses of nodes of the DHT to begin with, see [CheckRouter]; empty: well-known public ones
	Logger  *slog.Logger // nil: none

	// Listen and LookupIP replace the system's UDP sockets and its resolver in tests. Both may be nil.
	Listen   func() (krpc.Socket, error)
	LookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
}

func (c *Config) begins(f family) begins {
	return begins{routers: c.Routers, family: f, listen: c.Listen, lookupIP: c.LookupIP}
}

// places returns all rendezvous of the network, that of its present secret first.
func (c *Config) places() (out []rendezvous) {
	for _, secret := range append([]string{c.Secret}, c.Former...) {
		out = append(out, rendezvousOf(c.Network, secret))
	}
	return out
}

// Times of a source.
const (
	visitWithin = 30 * time.Second
	visitTick   = time.Second // between looks at whether a visit is due
	announcers  = 16          // nodes of a large network that keep themselves announced

	// minPause is the shortest time between two visits after the first round. libtorrent ignores an IP address for five
	// minutes once it has received 50 packets from it within ten seconds, and several nodes may share that address.
	minPause = 3 * time.Second
)

// Source finds peers in the DHT for one node.
type Source struct {
	cfg    Config
	places []rendezvous
	tried  tried
	dials  sync.WaitGroup
	flight chan struct{} // holds a token for each attempt under way

	mu    sync.Mutex // guards the trouble of the sides
	sides []*side
}

// New returns a source. It does nothing until a node runs it.
func New(cfg Config) *Source {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Source{cfg: cfg, flight: make(chan struct{}, maxDials)}
	for _, f := range families {
		s.sides = append(s.sides, &side{
			s: s, begins: cfg.begins(f), kick: make(chan struct{}, 1),
			announced: make(map[announcement]receipt), words: make(map[krpc.ID]receipt),
		})
	}
	return s
}

// Name implements [agent.Source].
func (s *Source) Name() string { return "dht" }

// Run implements [agent.Source].
func (s *Source) Run(ctx context.Context, node agent.Node) {
	s.places = s.cfg.places() // slow with a secret
	var all sync.WaitGroup
	for _, d := range s.sides {
		d.first.Add(1)
		all.Go(func() { d.run(ctx, node) })
	}
	all.Go(func() {
		for _, d := range s.sides {
			d.first.Wait()
		}
		node.FirstRoundDone()
	})
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-node.AddrsChanged():
			for _, d := range s.sides {
				select {
				case d.kick <- struct{}{}:
				default:
				}
			}
		}
	}
	all.Wait()
	s.dials.Wait()
}

// Errors for the status of a node.
var (
	errUnreachable = reason.NewError(status.CodeDHTUnreachable,
		"no DHT node responds: there is no connection to the internet, or a firewall blocks UDP")
	errUnresolved = reason.NewError(status.CodeDHTUnresolved,
		"no DHT router resolves to a usable address: there is no connection to the internet, or DNS does not work")
)

// report tells the node how a visit went. A short interruption is no trouble, nor is a machine without IPv6.
func (s *Source) report(node agent.Node, d *side, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.err, d.works = err, err == nil; d.works {
		d.fails = 0
		node.SetError(nil)
		return
	}
	s.cfg.Logger.Debug("a visit to the DHT failed", "network", d.begins.family.udp, "err", err)
	d.fails++
	trouble := errUnresolved
	for _, o := range s.sides {
		switch {
		case o.fails < maxFails:
			return
		case o.err == errNotAccepted:
			trouble = errNotAccepted
		case !errors.Is(o.err, errNoRouter) && trouble == errUnresolved:
			trouble = errUnreachable
		}
	}
	node.SetError(trouble)
}

// otherWorks reports whether the last visit to the DHT of the other family succeeded.
func (s *Source) otherWorks(d *side) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.sides, func(o *side) bool { return o != d && o.works })
}

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// pause returns the time between visits to the DHT for a node that has had no neighbour for so long, or has had one. A lone
// node may wait for another that is about to start. One with company looks whether there is another part of the network,
// which is likely only in the beginning, or after it has lost a peer.
func pause(alone bool, since time.Duration) time.Duration {
	if alone {
		return min(max(since/4, minPause), searchPause(0))
	}
	return min(max(since/4, 5*time.Second), renewEvery)
}

// searchPause is the longest time between visits for a node with n peers that has met none of them through the DHT. They may
// all be on its own site, so together they keep looking as often as one lone node.
func searchPause(n int) time.Duration { return 10 * time.Second * time.Duration(min(n+1, announcers)) }

// chosen reports whether this node is one of those that visit the DHT for a network of n peers.
func chosen(n int) bool { return rand.IntN(max(n, 1)) < announcers }
