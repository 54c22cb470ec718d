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

// world is who answers at which address of the machine. Its peers are no real nodes: they show what a source does with one.
type world struct {
	drops bool // dials to other addresses time out instead of being refused

	mu    sync.Mutex
	sites map[string]id.PeerID
}

// peer is the node of a source in a world.
type peer struct {
	w      *world
	self   id.PeerAddr
	silent bool
	moved  chan struct{}

	lost      atomic.Int32
	roundDone atomic.Bool

	mu      sync.Mutex
	asked   []string // sites that were to be identified
	found   []id.PeerAddr
	trouble error
}

// add returns a peer with these addresses. Who dials the first of them meets it.
func (w *world) add(name string, addrs ...string) *peer {
	p := &peer{w: w, self: id.PeerAddr{ID: id.PeerID(id.Of(name)), Addrs: addrs}}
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

func (p *peer) Unlisted() bool                { return p.silent }
func (p *peer) AddrsChanged() <-chan struct{} { return p.moved }
func (p *peer) Alone() bool                   { return p.NumPeers() == 0 }
func (p *peer) AddAddrs(id.PeerAddr)          {}
func (p *peer) NumLost() int                  { return int(p.lost.Load()) }
func (p *peer) ObservePublicIP(netip.Addr)    {}
func (p *peer) FirstRoundDone()               { p.roundDone.Store(true) }

func (p *peer) Listeners() []transport.Listener { return nil }

func (p *peer) Self() id.PeerAddr {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.self
}

func (p *peer) NumPeers() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.found)
}

func (p *peer) Knows(who id.PeerID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.found, func(a id.PeerAddr) bool { return a.ID == who })
}

// Found takes peers of this world for members of the network, and all others for strangers.
func (p *peer) Found(a id.PeerAddr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a.ID != stranger {
		p.found = append(p.found, a)
	}
}

// stranger is a peer of another network.
var stranger = id.PeerID(id.Of("stranger"))

func (p *peer) Identify(ctx context.Context, site transport.Site) (id.PeerID, error) {
	p.mu.Lock()
	p.asked = append(p.asked, site[0])
	p.mu.Unlock()
	p.w.mu.Lock()
	who, ok := p.w.sites[site[0]]
	p.w.mu.Unlock()
	if ok {
		return who, nil
	}
	if p.w.drops {
		<-ctx.Done()
		return id.PeerID{}, ctx.Err()
	}
	return id.PeerID{}, errors.New("refused")
}

func (p *peer) SetError(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trouble = err
}

// run has sources work for peers until the test ends.
func run(t *testing.T, cfg Config, peers ...*peer) {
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

// await waits until something is true.
func await(t *testing.T, what string, is func() bool) {
	t.Helper()
	for begin := time.Now(); !is(); time.Sleep(5 * time.Millisecond) {
		if time.Since(begin) > time.Minute {
			t.Fatal("not in time:", what)
		}
	}
}

// holes returns addresses at which nothing listens, each with an IP address of its own or all with one.
func holes(n int, apart bool) (out []netip.AddrPort) {
	for i := range n {
		ip := [4]byte{127, 0, 3, 1}
		if apart {
			ip = [4]byte{127, 0, 2, byte(i + 1)}
		}
		out = append(out, netip.AddrPortFrom(netip.AddrFrom4(ip), uint16(i+1)))
	}
	return out
}

// near returns an id that is as near to a target as the number is small.
func near(target krpc.ID, n byte) krpc.ID {
	target[len(target)-1] ^= n
	return target
}

func site(port int) string { return fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", port) }

func at(text string) netip.AddrPort { return netip.MustParseAddrPort(text) }
