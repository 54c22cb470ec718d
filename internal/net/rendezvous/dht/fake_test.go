package dht

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// fakeNetwork maps addresses to the fake nodes that listen there.
type fakeNetwork struct {
	drops bool // dials to unknown addresses time out instead of failing immediately

	mu    sync.Mutex
	sites map[string]id.PeerID
}

// fakeNode implements agent.Node and records what a source does with it.
type fakeNode struct {
	network  *fakeNetwork
	self     id.PeerAddr
	unlisted bool
	moved    chan struct{}

	lost      atomic.Int32
	roundDone atomic.Bool

	mu     sync.Mutex
	dialed []string // addresses passed to Identify
	found  []id.PeerAddr
	err    error
}

// add returns a node with the given addresses. The node is dialable at the first address.
func (f *fakeNetwork) add(name string, addrs ...string) *fakeNode {
	n := &fakeNode{network: f, self: id.PeerAddr{ID: id.PeerID(id.Of(name)), Addrs: addrs}}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sites == nil {
		f.sites = make(map[string]id.PeerID)
	}
	if len(addrs) > 0 {
		f.sites[addrs[0]] = n.self.ID
	}
	return n
}

func (n *fakeNode) Unlisted() bool                { return n.unlisted }
func (n *fakeNode) AddrsChanged() <-chan struct{} { return n.moved }
func (n *fakeNode) Alone() bool                   { return n.NumPeers() == 0 }
func (n *fakeNode) AddAddrs(id.PeerAddr)          {}
func (n *fakeNode) NumLost() int                  { return int(n.lost.Load()) }
func (n *fakeNode) ObservePublicIP(netip.Addr)    {}
func (n *fakeNode) FirstRoundDone()               { n.roundDone.Store(true) }

func (n *fakeNode) Listeners() []transport.Listener { return nil }

func (n *fakeNode) Self() id.PeerAddr {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.self
}

func (n *fakeNode) NumPeers() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.found)
}

func (n *fakeNode) Knows(peer id.PeerID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.found, func(a id.PeerAddr) bool { return a.ID == peer })
}

// Found adds any peer except foreignPeer to the node's catalog.
func (n *fakeNode) Found(a id.PeerAddr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if a.ID != foreignPeer {
		n.found = append(n.found, a)
	}
}

// foreignPeer is a peer of another network.
var foreignPeer = id.PeerID(id.Of("stranger"))

func (n *fakeNode) Identify(ctx context.Context, site transport.Site) (id.PeerID, error) {
	n.mu.Lock()
	n.dialed = append(n.dialed, site[0])
	n.mu.Unlock()
	n.network.mu.Lock()
	peer, ok := n.network.sites[site[0]]
	n.network.mu.Unlock()
	if ok {
		return peer, nil
	}
	if n.network.drops {
		<-ctx.Done()
		return id.PeerID{}, ctx.Err()
	}
	return id.PeerID{}, errors.New("refused")
}

func (n *fakeNode) SetError(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.err = err
}

// runSources runs a source for each node until the test finishes.
func runSources(t *testing.T, cfg Config, peers ...*fakeNode) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for _, n := range peers {
		all.Go(func() { New(cfg).Run(ctx, n) })
	}
	t.Cleanup(func() {
		cancel()
		all.Wait()
	})
}

// await waits until cond returns true.
func await(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			t.Fatal("timed out waiting until", what)
		}
	}
}

// deadAddrs returns addresses at which nothing listens. They share one IP address unless distinctIPs is set.
func deadAddrs(n int, distinctIPs bool) (out []netip.AddrPort) {
	for i := range n {
		ip := [4]byte{127, 0, 3, 1}
		if distinctIPs {
			ip = [4]byte{127, 0, 2, byte(i + 1)}
		}
		out = append(out, netip.AddrPortFrom(netip.AddrFrom4(ip), uint16(i+1)))
	}
	return out
}

// near returns the id at XOR distance n from target.
func near(target krpc.ID, n byte) krpc.ID {
	target[len(target)-1] ^= n
	return target
}

func site(port int) string { return fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", port) }

func addrPort(text string) netip.AddrPort { return netip.MustParseAddrPort(text) }
