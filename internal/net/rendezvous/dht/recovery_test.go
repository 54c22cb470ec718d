package dht

import (
	"context"
	"crypto/sha1"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/dhttest"
)

// recoveryTimeout is how soon nodes must find each other after a fault is repaired.
const recoveryTimeout = 30 * time.Second

// internet simulates a DHT and some hosts in virtual time. Like the public routers, its router stores nothing and
// issues no write tokens.
type internet struct {
	fakeNetwork
	t      *testing.T
	memory dhttest.Memory
	dht    *dhttest.DHT
	cfg    Config

	// intercept, if set, sees each query to a node other than the router, and may replace the response.
	intercept atomic.Pointer[interceptor]
}

type interceptor func(n *dhttest.Node, q krpc.Message, from netip.AddrPort) (response [][]byte, replace bool)

func onInternet(t *testing.T, test func(*testing.T, *internet)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &internet{t: t}
		n.drops, n.memory.Latency = true, 50*time.Millisecond
		d := &dhttest.DHT{Memory: &n.memory}
		n.dht = d
		t.Cleanup(d.Close)
		router, _ := d.Add(krpc.ID{0xff}, func(x *dhttest.Node, q krpc.Message, from netip.AddrPort) [][]byte {
			q.Method = krpc.FindNode
			return x.Honest(q, from)
		})
		for i := range 32 {
			d.Add(sha1.Sum(fmt.Append(nil, i)), func(x *dhttest.Node, q krpc.Message, from netip.AddrPort) [][]byte {
				if f := n.intercept.Load(); f != nil {
					if response, replace := (*f)(x, q, from); replace {
						return response
					}
				}
				return x.Honest(q, from)
			})
		}
		n.cfg = Config{Network: id.Of("recovery"), Routers: []string{router.Addr.String()}}
		n.cfg.Listen = func() (krpc.Socket, error) {
			sock, _ := n.memory.Listen(netip.MustParseAddr("127.0.0.1"))
			return sock, nil
		}
		test(t, n)
	})
}

func (inet *internet) set(f interceptor) { inet.intercept.Store(&f) }

func dropAll(*dhttest.Node, krpc.Message, netip.AddrPort) ([][]byte, bool) { return nil, true }

// host is a node behind a router with the public address 127.0.9.x. It announces port 4001.
type host struct {
	*fakeNode
	x    atomic.Uint32
	stop func()
}

func publicSite(x uint32) string { return fmt.Sprintf("/ip4/127.0.9.%d/tcp/4001", x) }

// start starts a node that no other node can dial yet.
func (inet *internet) start(name string, x uint32, addrs ...string) *host {
	if len(addrs) == 0 {
		addrs = []string{site(4001)}
	}
	h := &host{fakeNode: &fakeNode{network: &inet.fakeNetwork, self: id.PeerAddr{ID: id.PeerID(id.Of(name)), Addrs: addrs}, moved: make(chan struct{}, 1)}}
	h.x.Store(x)
	cfg := inet.cfg
	cfg.Listen = func() (krpc.Socket, error) {
		sock, _ := inet.memory.Listen(netip.AddrFrom4([4]byte{127, 0, 9, byte(h.x.Load())}))
		return sock, nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { New(cfg).Run(ctx, h.fakeNode) })
	h.stop = func() {
		cancel()
		running.Wait()
		inet.route(h, 0)
	}
	inet.t.Cleanup(h.stop)
	return h
}

// serve starts a node that others can dial.
func (inet *internet) serve(name string, x uint32) *host {
	h := inet.start(name, x)
	inet.route(h, x)
	return h
}

// route makes the host reachable only at public address x, or unreachable if x is 0.
func (inet *internet) route(h *host, x uint32) {
	inet.mu.Lock()
	defer inet.mu.Unlock()
	if inet.sites == nil {
		inet.sites = make(map[string]id.PeerID)
	}
	if old := publicSite(h.x.Load()); inet.sites[old] == h.self.ID {
		delete(inet.sites, old)
	}
	if x != 0 {
		h.x.Store(x)
		inet.sites[publicSite(x)] = h.self.ID
	}
}

func (inet *internet) await(limit time.Duration, what string, cond func() bool) {
	inet.t.Helper()
	for start := time.Now(); !cond(); time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > limit {
			inet.t.Fatalf("timed out after %v waiting until %s", limit, what)
		}
	}
}

func (inet *internet) awaitFinds(a, b *host) {
	inet.t.Helper()
	inet.await(recoveryTimeout, "the nodes find each other", func() bool { return a.Knows(b.self.ID) })
}

// addLANPeer gives the node a peer on its LAN.
func (n *fakeNode) addLANPeer() { n.Found(id.PeerAddr{ID: id.PeerID(id.Of("neighbor"))}) }

// lose removes a peer from the node's catalog, as after a heartbeat timeout.
func (n *fakeNode) lose(peer id.PeerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.found = slices.DeleteFunc(n.found, func(a id.PeerAddr) bool { return a.ID == peer })
	n.lost.Add(1)
}

func (n *fakeNode) lastError() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// withAndWithoutLANPeer runs a test twice: with isolated nodes, and with nodes that have a peer on their LAN.
func withAndWithoutLANPeer(t *testing.T, test func(t *testing.T, n *internet, prepare func(*host) *host)) {
	t.Parallel()
	for _, lanPeer := range []bool{false, true} {
		t.Run(fmt.Sprint("lanPeer=", lanPeer), func(t *testing.T) {
			onInternet(t, func(t *testing.T, n *internet) {
				test(t, n, func(h *host) *host {
					if lanPeer {
						h.addLANPeer()
					}
					return h
				})
			})
		})
	}
}

// A node dials an announced address again after a failure, and after the peer there has restarted with a new identity.
func TestRedialAfterServerRestart(t *testing.T) {
	withAndWithoutLANPeer(t, func(t *testing.T, n *internet, prepare func(*host) *host) {
		server := n.serve("server", 1)
		time.Sleep(10 * time.Second)
		server.stop()
		laptop := prepare(n.start("laptop", 2))
		time.Sleep(2 * time.Minute)
		server = n.serve("second server", 1)
		n.awaitFinds(laptop, server)

		server.stop()
		laptop.lose(server.self.ID)
		n.awaitFinds(laptop, n.serve("third server", 1))
	})
}

// A node that has searched for a long time without success still finds a server that starts later.
func TestServerStartsLate(t *testing.T) {
	withAndWithoutLANPeer(t, func(t *testing.T, n *internet, prepare func(*host) *host) {
		laptop := prepare(n.start("laptop", 2))
		time.Sleep(10 * time.Minute)
		server := n.serve("server", 1)
		time.Sleep(2 * time.Second) // until its first lookup
		n.awaitFinds(laptop, server)
	})
}

// The server cannot see on its own interfaces that its router has a new public address.
func TestNewPublicAddress(t *testing.T) {
	withAndWithoutLANPeer(t, func(t *testing.T, n *internet, prepare func(*host) *host) {
		server, laptop := prepare(n.serve("server", 1)), prepare(n.start("laptop", 2))
		n.awaitFinds(laptop, server)
		time.Sleep(3 * time.Minute)
		n.route(server, 3)
		laptop.lose(server.self.ID)
		n.awaitFinds(laptop, server)
	})
}

func TestAnnouncementIsRepeated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault interceptor
		want  error
	}{
		"only the router responds": {dropAll, errUnreachable},
		"announcements are lost": {func(_ *dhttest.Node, q krpc.Message, _ netip.AddrPort) ([][]byte, bool) {
			return nil, q.Method == krpc.AnnouncePeer
		}, errNotAccepted},
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutLANPeer(t, func(t *testing.T, n *internet, prepare func(*host) *host) {
				n.set(c.fault)
				server := prepare(n.serve("server", 1))
				n.await(20*time.Second, "the first round completes", server.roundDone.Load)
				if err := server.lastError(); err != c.want {
					t.Errorf("the status reports %v, want %v", err, c.want)
				}
				time.Sleep(2 * time.Minute)
				n.intercept.Store(nil)
				n.awaitFinds(n.start("laptop", 2), server)
				n.await(5*time.Second, "the status reports no error", func() bool { return server.lastError() == nil })
			})
		})
	}
}

// A node behind a NAT republishes its relay record if no DHT node accepted it, and when its relays change.
func TestRelayRecordIsRepublished(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		n.set(func(_ *dhttest.Node, q krpc.Message, _ netip.AddrPort) ([][]byte, bool) {
			return nil, q.Method == krpc.Put
		})
		box := n.start("box", 1, relayed)
		box.addLANPeer()
		time.Sleep(time.Minute)
		n.intercept.Store(nil)
		check := func(name, want string) {
			time.Sleep(recoveryTimeout - 5*time.Second)
			reader := n.start(name, 2)
			n.await(10*time.Second, "the first round completes", reader.roundDone.Load)
			reader.stop()
			if len(reader.found) != 1 || reader.found[0].Addrs[0] != want {
				t.Errorf("the %s finds %v, want %s", name, reader.found, want)
			}
		}
		check("first reader", relayed)

		other := "/ip4/127.0.0.8/udp/7/quic-v1/p2p/y" + transport.RelaySuffix
		box.mu.Lock()
		box.self.Addrs = []string{other}
		box.mu.Unlock()
		box.moved <- struct{}{}
		check("second reader", other)
	})
}

// A router name that never resolves does not delay the other routers, and delays the first round by at most the
// resolver's timeout. A slow name is used if the routers that resolve quickly do not respond.
func TestSlowRouterNames(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ delay, limit time.Duration }{
		"one name hangs":           {0, 4 * time.Second},
		"the working name is slow": {2 * time.Second, 15 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			onInternet(t, func(t *testing.T, n *internet) {
				server := n.serve("server", 1)
				time.Sleep(10 * time.Second)
				router := addrPort(n.cfg.Routers[0])
				n.cfg.Routers = []string{"hangs.test:1", "dead.test:1", fmt.Sprint("works.test:", router.Port())}
				n.cfg.LookupIP = func(ctx context.Context, network, host string) ([]netip.Addr, error) {
					switch {
					case host == "hangs.test":
						<-ctx.Done()
					case host == "dead.test":
						return []netip.Addr{netip.MustParseAddr("127.0.8.1")}, nil
					case backoff.Sleep(ctx, c.delay):
						return []netip.Addr{router.Addr()}, nil
					}
					return nil, ctx.Err()
				}
				laptop := n.start("laptop", 2)
				n.await(c.limit, "the server is found", func() bool { return laptop.Knows(server.self.ID) })
				n.await(10*time.Second, "the first round completes", laptop.roundDone.Load)
			})
		})
	}
}

func TestNoRouterResolves(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		n.cfg.Routers = []string{"router.test"}
		n.cfg.LookupIP = func(context.Context, string, string) ([]netip.Addr, error) { return nil, errors.New("no such host") }
		h := n.start("offline", 1)
		n.await(4*time.Second, "the first round completes", h.roundDone.Load)
		if err := h.lastError(); err != errUnresolved {
			t.Errorf("the status reports %v", err)
		}
	})
}

// libtorrent ignores an IP address for five minutes once it has received 50 packets from it within ten seconds.
func TestNodesBehindOneAddressAreNotBanned(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		var mu sync.Mutex
		arrivals, peak := make(map[krpc.ID][]time.Time), 0
		n.set(func(x *dhttest.Node, _ krpc.Message, _ netip.AddrPort) ([][]byte, bool) {
			mu.Lock()
			defer mu.Unlock()
			recent := slices.DeleteFunc(arrivals[x.ID], func(at time.Time) bool { return time.Since(at) > 10*time.Second })
			arrivals[x.ID] = append(recent, time.Now())
			peak = max(peak, len(recent)+1)
			return nil, false
		})
		for i := range 5 {
			n.start(fmt.Sprint(i), 1)
		}
		time.Sleep(time.Minute)
		mu.Lock()
		defer mu.Unlock()
		t.Log("packets to one node within 10 s:", peak)
		if peak >= 50 {
			t.Error("the address is banned")
		}
	})
}

// By the end of its first round, a node has found the nodes that were announced earlier, even if most DHT nodes do not
// respond and most announcements are stale.
func TestFirstRoundFindsAnnouncedNode(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		n.set(func(x *dhttest.Node, _ krpc.Message, _ netip.AddrPort) ([][]byte, bool) {
			return nil, x.ID[5]%5 < 3
		})
		var stale []*host
		for i := range 20 { // each announces two ports
			stale = append(stale, n.start(fmt.Sprint(i), 1, site(5000+i), site(6000+i)))
		}
		server := n.serve("server", 1)
		time.Sleep(5 * time.Second)
		for _, h := range stale {
			h.stop()
		}
		laptop := n.start("laptop", 2)
		n.await(40*time.Second, "the first round completes", laptop.roundDone.Load)
		if !laptop.Knows(server.self.ID) {
			t.Error("the first round completed without the server")
		}
	})
}

// If two nodes start simultaneously, at least one finds the other in its first round. A node does not wait for the dial
// to its own announcement.
func TestFirstRoundOfSimultaneousNodes(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		a, b := n.serve("a", 1), n.serve("b", 2)
		n.await(10*time.Second, "a first round completes", func() bool { return a.roundDone.Load() || b.roundDone.Load() })
		if !a.Knows(b.self.ID) && !b.Knows(a.self.ID) {
			t.Error("the first round completed before the nodes found each other")
		}
		n.cfg.Network = id.Of("another network")
		n.await(dialTimeout, "the first round of a lone node behind a NAT completes", n.start("lone", 3).roundDone.Load)
	})
}
