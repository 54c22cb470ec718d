// Package dht lets the nodes of a network find each other across the internet by the network name alone. It uses
// BitTorrent's mainline DHT, which has millions of nodes and no operator.
//
// The network id and secret determine a rendezvous in the DHT. Dialable nodes announce their port there (BEP 5). Other
// nodes publish a relay record, which lists their relay addresses (BEP 44). The DHT is untrusted, so all results are
// only hints: a node dials a limited number of addresses, and each peer must prove that it belongs to the network.
//
// [Source] is the discovery source for a node. [Inspect] returns the DHT's content for diagnostics.
//
// # Schedule
//
//   - A node without peers searches one second after its start, and then every 3 to 15 s. It redials a listed address
//     with a backoff of 2 to 13 s, until it finds a peer.
//   - A node with peers searches at intervals that grow from 5 s to about 10 minutes, and that reset when a peer is lost.
//   - A node announces itself about every 10 minutes, or within 15 s after a failure or an address change.
//   - While it is offline, it retries about every 10 s, and its status reports the cause.
//
// Connected nodes that have found no peer through the DHT keep searching, together about every 10 s. In larger networks,
// about 16 random nodes search and announce for all.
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
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/status"
)

// Config identifies a network and the DHT in which its nodes meet.
type Config struct {
	Network id.ID
	Secret  string       // empty if the network has no secret
	Former  []string     // former secrets that other nodes may still use
	Routers []string     // bootstrap nodes (see [CheckRouter]); empty selects well-known public routers
	Logger  *slog.Logger // nil disables logging

	// Listen and LookupIP replace the system's UDP sockets and its resolver in tests. Both may be nil.
	Listen   func() (krpc.Socket, error)
	LookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
}

func (c *Config) bootstrapper(f family) bootstrapper {
	return bootstrapper{routers: c.Routers, family: f, listen: c.Listen, lookupIP: c.LookupIP}
}

// allRendezvous returns the rendezvous for each secret, starting with the current secret.
func (c *Config) allRendezvous() (out []rendezvous) {
	for _, secret := range append([]string{c.Secret}, c.Former...) {
		out = append(out, rendezvousOf(c.Network, secret))
	}
	return out
}

// Refresh scheduling.
const (
	refreshTimeout = 30 * time.Second
	tickInterval   = time.Second // how often a worker checks whether a refresh is due
	numAnnouncers  = 16          // expected number of nodes that refresh on behalf of a large network

	// minRefreshInterval is the shortest time between two refreshes after the first round. libtorrent ignores an IP
	// address for five minutes after 50 packets within ten seconds, and several nodes may share that address.
	minRefreshInterval = 3 * time.Second
)

// Source finds peers in the DHT for one node.
type Source struct {
	cfg        Config
	rendezvous []rendezvous
	history    dialHistory
	dials      sync.WaitGroup
	dialSlots  chan struct{} // semaphore for dials in flight

	mu      sync.Mutex // guards the workers' fails, err and works fields
	workers []*worker
}

// New returns a source. The source does nothing until Run is called.
func New(cfg Config) *Source {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Source{cfg: cfg, dialSlots: make(chan struct{}, maxDials)}
	for _, f := range families {
		s.workers = append(s.workers, &worker{
			source: s, bootstrap: cfg.bootstrapper(f), addrsChanged: make(chan struct{}, 1),
			announced: make(map[announcement]receipt), relayRecords: make(map[krpc.ID]receipt),
		})
	}
	return s
}

// Name implements [agent.Source].
func (s *Source) Name() string { return "dht" }

// Run implements [agent.Source].
func (s *Source) Run(ctx context.Context, node agent.Node) {
	s.rendezvous = s.cfg.allRendezvous() // key derivation is slow if there is a secret
	var all sync.WaitGroup
	for _, w := range s.workers {
		w.first.Add(1)
		all.Go(func() { w.run(ctx, node) })
	}
	all.Go(func() {
		for _, w := range s.workers {
			w.first.Wait()
		}
		node.FirstRoundDone()
	})
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-node.AddrsChanged():
			s.history.endBackoffs()
			for _, w := range s.workers {
				chans.Signal(w.addrsChanged)
			}
		}
	}
	all.Wait()
	s.dials.Wait()
}

// Errors that appear in the node's status.
var (
	errUnreachable = reason.NewError(status.CodeDHTUnreachable,
		"no DHT node responds: there is no connection to the internet, or a firewall blocks UDP")
	errUnresolved = reason.NewError(status.CodeDHTUnresolved,
		"no DHT router resolves to a usable address: there is no connection to the internet, or DNS does not work")
)

// report records the result of a refresh. It reports an error to the node only after maxFailures consecutive failures
// in every address family, so a brief outage or a host without IPv6 causes no error.
func (s *Source) report(node agent.Node, w *worker, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.err, w.works = err, err == nil
	if w.works {
		w.fails = 0
		node.SetError(nil)
		return
	}
	s.cfg.Logger.Debug("DHT refresh failed", "network", w.bootstrap.family.udp, "err", err)
	w.fails++
	statusErr := errUnresolved
	for _, o := range s.workers {
		switch {
		case o.fails < maxFailures:
			return
		case o.err == errNotAccepted:
			statusErr = errNotAccepted
		case !errors.Is(o.err, errNoRouter) && statusErr == errUnresolved:
			statusErr = errUnreachable
		}
	}
	node.SetError(statusErr)
}

// otherWorks reports whether the last refresh in the other address family succeeded.
func (s *Source) otherWorks(w *worker) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.workers, func(o *worker) bool { return o != w && o.works })
}

// refreshInterval returns the time between refreshes, given how long the node has been alone or connected. A node that
// is alone refreshes often, because another node may be about to start. A connected node only looks for other
// partitions of the network, which are likely just after startup or after the loss of a peer.
func refreshInterval(alone bool, since time.Duration) time.Duration {
	if alone {
		return min(max(since/4, minRefreshInterval), maxSearchInterval(0))
	}
	return min(max(since/4, 5*time.Second), renewInterval)
}

// maxSearchInterval returns the longest refresh interval for a node that has n peers but met none of them through the
// DHT. The peers may all be at one site, so together they search as often as a single isolated node.
func maxSearchInterval(n int) time.Duration {
	return 10 * time.Second * time.Duration(min(n+1, numAnnouncers))
}

// sampled randomly decides whether a node with n peers performs a refresh, so that about numAnnouncers nodes do.
func sampled(n int) bool { return rand.IntN(max(n, 1)) < numAnnouncers }
