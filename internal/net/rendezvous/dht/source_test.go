package dht

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/dhttest"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const relayed = "/ip4/127.0.0.1/udp/7/quic-v1/p2p/x" + transport.RelaySuffix

// A node that is not dialable is found through its relay record. An unlisted node is not found.
func TestFoundThroughRelayRecord(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		behind, reader, unlisted := n.add("behind a NAT", relayed), n.add("reader"), n.add("unlisted", site(9))
		unlisted.unlisted = true
		runSources(t, n.cfg, behind, reader, unlisted)
		await(t, "the relay record is read", func() bool { return reader.Knows(behind.self.ID) && unlisted.Knows(behind.self.ID) })
		if reader.Knows(unlisted.self.ID) || behind.Knows(unlisted.self.ID) {
			t.Error("an unlisted node was announced")
		}
		reader.mu.Lock()
		defer reader.mu.Unlock()
		if got := reader.found[0]; !slices.Equal(got.Addrs, behind.self.Addrs) {
			t.Errorf("found %v, want %v", got, behind.self)
		}
	})
}

// Nodes meet only if they share a current or former secret.
func TestSecrets(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		old, both, open := n.add("old", site(1)), n.add("both", site(2)), n.add("open", site(3))
		runSources(t, n.cfg, open)
		n.cfg.Secret = "old"
		runSources(t, n.cfg, old)
		n.cfg.Secret, n.cfg.Former = "new", []string{"old"}
		runSources(t, n.cfg, both)
		await(t, "nodes with a common secret meet", func() bool { return old.Knows(both.self.ID) && both.Knows(old.self.ID) })
		if open.NumPeers() > 0 || old.Knows(open.self.ID) {
			t.Error("a node without the secret met nodes that have it")
		}
	})
}

// Nodes find each other even if the six DHT nodes closest to the rendezvous are hostile. The work that hostile nodes
// can cause is bounded.
//
// defects: 64
func TestHostileDHT(t *testing.T) {
	tier.Need(t, tier.CI, "it needs about a second of CPU time")
	t.Parallel()
	manyHosts, oneHost := deadAddrs(100, true), deadAddrs(20, false)
	for name, handler := range map[string]func(n *dhttest.Node, q krpc.Message, a krpc.Message) [][]byte{
		"false peers": func(_ *dhttest.Node, _, a krpc.Message) [][]byte {
			for range 300 { // never dialed for real, because the test's peers are entries in a map
				ip := netip.AddrFrom4([4]byte{127, byte(rand.Int()), byte(rand.Int()), byte(rand.Int())})
				a.Peers = append(a.Peers, netip.AddrPortFrom(ip, uint16(rand.IntN(65535)+1)))
			}
			return [][]byte{a.Append(nil)}
		},
		"foreign peers": func(_ *dhttest.Node, _, a krpc.Message) [][]byte {
			for port := range 200 {
				a.Peers = append(a.Peers, netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(20000+port)))
			}
			return [][]byte{a.Append(nil)}
		},
		"oversized packets": func(_ *dhttest.Node, _, a krpc.Message) [][]byte {
			a.Token = make([]byte, 60_000)
			return [][]byte{a.Append(nil), make([]byte, 60_000)}
		},
		"missing fields": func(_ *dhttest.Node, q, a krpc.Message) [][]byte {
			t := fmt.Sprintf("1:t%d:%s", len(q.Transaction), q.Transaction)
			key := strings.Repeat("k", 32)
			return [][]byte{
				[]byte("d1:rd2:id20:" + string(a.ID[:]) + "1:k32:" + key + "5:token1:x1:v1:xe" + t + "1:y1:re"), // an item without seq
			}
		},
		"no sender": func(_ *dhttest.Node, q, _ krpc.Message) [][]byte {
			return [][]byte{[]byte("d1:rde1:t8:" + q.Transaction + "1:y1:re")}
		},
		"wrong transaction id": func(_ *dhttest.Node, _, a krpc.Message) [][]byte {
			a.Transaction = "x"
			return [][]byte{a.Append(nil), []byte("d")}
		},
		"no responses": func(*dhttest.Node, krpc.Message, krpc.Message) [][]byte { return nil },
		"error responses": func(_ *dhttest.Node, q, _ krpc.Message) [][]byte {
			a := krpc.Message{Kind: krpc.Error, Transaction: q.Transaction, Code: 202, Reason: "no"}
			return [][]byte{a.Append(nil)}
		},
		"wrong signatures": func(_ *dhttest.Node, _, a krpc.Message) [][]byte {
			r := rendezvousOf(id.Of("TestHostileDHT/wrong signatures"), "")
			a.Item = krpc.NewItem(r.key, []byte("another salt"), []byte("x"), 1<<62)
			return [][]byte{a.Append(nil)}
		},
		"loops": func(n *dhttest.Node, q, a krpc.Message) [][]byte {
			for i, hole := range oneHost { // ever closer nodes, on many ports of one host
				a.Nodes = append(a.Nodes, krpc.Node{ID: near(q.Target, byte(i)), Addr: hole}, n.Node)
			}
			return [][]byte{a.Append(nil)}
		},
		"endless referrals": func(_ *dhttest.Node, q, a krpc.Message) [][]byte {
			for range 30 {
				a.Nodes = append(a.Nodes, krpc.Node{ID: near(q.Target, byte(rand.Int())), Addr: manyHosts[rand.IntN(len(manyHosts))]})
			}
			return [][]byte{a.Append(nil)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onInternet(t, func(t *testing.T, net *internet) {
				d, w, network := net.dht, &net.fakeNetwork, id.Of(t.Name())
				net.cfg.Network = network
				r := rendezvousOf(network, "")
				for i := range byte(6) {
					_, err := d.Add(near(r.target, i+1), func(n *dhttest.Node, q krpc.Message, _ netip.AddrPort) [][]byte {
						return handler(n, q, n.Reply(q))
					})
					if err != nil {
						t.Fatal(err)
					}
				}
				for port := range 200 {
					w.add("x", site(20000+port))
					w.sites[site(20000+port)] = foreignPeer
				}
				a, b, behind := w.add("a", site(1)), w.add("b", site(2)), w.add("behind", relayed)
				runSources(t, net.cfg, a, b, behind)
				start := time.Now()
				await(t, "the nodes meet", func() bool { return a.Knows(b.self.ID) && b.Knows(a.self.ID) && behind.Knows(a.self.ID) })
				refreshes := int(time.Since(start)/tickInterval) + 1
				for _, p := range []*fakeNode{a, b, behind} {
					p.mu.Lock()
					if limit := refreshes * maxCandidates; len(p.dialed) > limit {
						t.Errorf("%d addresses were dialed in %d refreshes, want %d at most", len(p.dialed), refreshes, limit)
					}
					for _, s := range p.dialed {
						if !strings.HasPrefix(s, "/ip4/127.") {
							t.Errorf("%s was dialed", s)
						}
					}
					p.mu.Unlock()
				}
				if limit := 3 * refreshes * (maxQueries + numClosest) * 2; d.Queries() > limit {
					t.Errorf("%d queries in %d refreshes, want %d at most", d.Queries(), refreshes, limit)
				}
				t.Log("the nodes met after", time.Since(start))
			})
		})
	}
}

// A router in a reserved address range is rejected with an explanation.
func TestReservedRouter(t *testing.T) {
	t.Parallel()
	routers := []string{"198.51.100.10:4001"}
	for _, f := range families {
		if err := (&bootstrapper{routers: routers, family: f}).resolve(t.Context()); !errors.Is(err, errNoRouter) {
			t.Fatalf("%s: got %v", f.udp, err) // stop here, because Inspect would send packets to the address
		}
	}
	_, err := Inspect(t.Context(), Config{Routers: routers})
	if !errors.Is(err, errNoRouter) || !strings.Contains(err.Error(), "198.51.100.10 is in a reserved address range") {
		t.Errorf("got %v", err)
	}
}

// The self-test of Inspect works in a DHT that does not support BEP 44.
func TestInspectWithoutBEP44(t *testing.T) {
	ostest.NeedLoopbackSources(t)
	t.Parallel()
	d := new(dhttest.DHT)
	t.Cleanup(d.Close)
	for i := range byte(4) {
		_, err := d.Add(krpc.ID{i + 1}, func(n *dhttest.Node, q krpc.Message, from netip.AddrPort) [][]byte {
			if q.Method == krpc.Get {
				q.Method = "" // an unknown method
			}
			return n.Honest(q, from)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	v, err := Inspect(t.Context(), Config{Network: id.Of(t.Name()), Routers: d.Routers()})
	if err != nil || !slices.Equal(v.Echo, []netip.Addr{netip.MustParseAddr("127.0.0.1")}) {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestRefreshSchedule(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		alone       bool
		since, want time.Duration
	}{
		{true, 0, 3 * time.Second}, {true, 20 * time.Second, 5 * time.Second}, {true, time.Hour, 10 * time.Second},
		{false, 0, 5 * time.Second}, {false, time.Minute, 15 * time.Second}, {false, time.Hour, 10 * time.Minute},
	} {
		if got := refreshInterval(c.alone, c.since); got != c.want {
			t.Errorf("alone %v since %v: %v, want %v", c.alone, c.since, got, c.want)
		}
	}
	refreshes := 0
	for range 10_000 {
		if sampled(1000) {
			refreshes++
		}
	}
	if refreshes < 80 || refreshes > 280 || !sampled(0) || !sampled(numAnnouncers) {
		t.Errorf("a node with 1,000 peers performed %d of 10,000 refreshes, want about 160", refreshes)
	}
}

// A node that is still dialing announced peers does not look up relay records, which takes four lookups.
func TestRelayLookupWaitsForDials(t *testing.T) {
	onInternet(t, func(t *testing.T, n *internet) {
		n.start("undialable", 1)
		time.Sleep(10 * time.Second)
		var read atomic.Bool
		n.set(func(_ *dhttest.Node, q krpc.Message, from netip.AddrPort) ([][]byte, bool) {
			if q.Method == krpc.Get && from.Addr().As4()[3] == 2 {
				read.Store(true)
			}
			return nil, false
		})
		n.start("alone", 2)
		time.Sleep(tickInterval + relayLookupDelay)
		if read.Load() {
			t.Error("relay records were read while a dial was in flight")
		}
		n.await(2*time.Second, "relay records are read", read.Load)
	})
}
