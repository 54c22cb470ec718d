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
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/transport"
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
func (w *fakeNetwork) add(name string, addrs ...string) *fakeNode {
	p := &fakeNode{network: w, self: id.PeerAddr{ID: id.PeerID(id.Of(name)), Addrs: addrs}}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sites == nil {
		w.sites = make(map[string]id.PeerID)
	}
	if len(addrs) > 0 {
		w.sites[addrs[0]] = p.self.ID
	}
	return p
}

func (p *fakeNode) Unlisted() bool                { return p.unlisted }
func (p *fakeNode) AddrsChanged() <-chan struct{} { return p.moved }
func (p *fakeNode) Alone() bool                   { return p.NumPeers() == 0 }
func (p *fakeNode) AddAddrs(id.PeerAddr)          {}
func (p *fakeNode) NumLost() int                  { return int(p.lost.Load()) }
func (p *fakeNode) ObservePublicIP(netip.Addr)    {}
func (p *fakeNode) FirstRoundDone()               { p.roundDone.Store(true) }

func (p *fakeNode) Listeners() []transport.Listener { return nil }

func (p *fakeNode) Self() id.PeerAddr {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.self
}

func (p *fakeNode) NumPeers() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.found)
}

func (p *fakeNode) Knows(who id.PeerID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.found, func(a id.PeerAddr) bool { return a.ID == who })
}

// Found adds any peer except foreignPeer to the node's catalog.
func (p *fakeNode) Found(a id.PeerAddr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a.ID != foreignPeer {
		p.found = append(p.found, a)
	}
}

// foreignPeer is a peer of another network.
var foreignPeer = id.PeerID(id.Of("stranger"))

func (p *fakeNode) Identify(ctx context.Context, site transport.Site) (id.PeerID, error) {
	p.mu.Lock()
	p.dialed = append(p.dialed, site[0])
	p.mu.Unlock()
	p.network.mu.Lock()
	who, ok := p.network.sites[site[0]]
	p.network.mu.Unlock()
	if ok {
		return who, nil
	}
	if p.network.drops {
		<-ctx.Done()
		return id.PeerID{}, ctx.Err()
	}
	return id.PeerID{}, errors.New("refused")
}

func (p *fakeNode) SetError(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = err
}

// runSources runs a source for each node until the test finishes.
func runSources(t *testing.T, cfg Config, peers ...*fakeNode) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for _, p := range peers {
		all.Go(func() { New(cfg).Run(ctx, p) })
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
