package discovery

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// A bootstrap contact is unanswered until it is first reached. A later outage does not make it unanswered again.
func TestUnanswered(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		key := w.newKey()
		remote := w.start(nodeOptions{key: key})
		remote.kill()
		a := w.node(remote)
		time.Sleep(5 * time.Second)
		if c := a.Unanswered(); len(c) != 1 || c[0].Addr.ID != remote.self || c[0].Fails == 0 || c[0].Err == nil {
			t.Fatalf("unanswered: %+v", c)
		}
		remote = w.start(nodeOptions{key: key, bootstrap: []*testNode{a}}) // at another address
		waitConverged(t, 10*time.Second, a, remote)
		eventually(t, time.Minute, "the contact has responded", func() bool { return !a.Status().Contacts[0].Answered.IsZero() })
		remote.kill()
		eventually(t, time.Minute, "the contact is lost", func() bool { return !a.Status().Contacts[0].Known })
		if c := a.Unanswered(); len(c) != 0 {
			t.Errorf("unanswered: %+v", c)
		}
	})
}

// A contact that closes the connection because it is shutting down is not logged as a rejection.
func TestClosingContactIsNotARejection(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.start(nodeOptions{})
		now := func(string) bool { return true }
		for code, refused := range map[link.Code]bool{link.CodeCancelled: false, link.CodeShutdown: false, link.CodeOverloaded: true} {
			before := strings.Count(a.log.warnings(), "contact rejected")
			a.neighbors.logContactFailure("host", &link.CloseError{Code: code, Remote: true}, now)
			if got := strings.Count(a.log.warnings(), "contact rejected") > before; got != refused {
				t.Errorf("closed with %v: logged as a rejection = %v, want %v", code, got, refused)
			}
		}
	})
}

// All nodes can share one seed list, including the nodes that it names. A node that restarts with a new key is found at
// its old address.
func TestSharedSeedList(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		list := []string{"/memory/101", "/memory/102", "/memory/103"}
		start := func(at int) *testNode { return w.start(nodeOptions{peers: list, listen: list[at]}) }
		a, b := start(0), start(1)
		waitConverged(t, 5*time.Second, a, b)
		time.Sleep(time.Minute)
		if c := a.Unanswered(); len(c) != 1 || c[0].Address != list[2] || c[0].Name() != list[2] || c[0].Err == nil {
			t.Errorf("unanswered: %+v", c)
		}
		if c := a.Status().Contacts; len(c) != 3 || !c[0].Own || c[0].Known || !c[1].Known || c[1].Addr.ID != b.self {
			t.Errorf("contacts: %+v", c)
		}
		c := start(2)
		waitConverged(t, 5*time.Second, a, b, c)

		c.kill()
		eventually(t, time.Minute, "the loss is detected", func() bool { return !a.sees(c) && !b.sees(c) })
		again := w.start(nodeOptions{listen: list[2]}) // has no seed addresses
		if again.self == c.self {
			t.Fatal("the restarted node has the old key")
		}
		waitConverged(t, 2*time.Minute, a, b, again)
		if c := a.Status().Contacts[2]; c.Addr.ID != again.self || !c.Known {
			t.Errorf("the contact is %+v", c)
		}
		for _, n := range []*testNode{a, b} {
			if got := n.log.count("level=WARN"); got > 2 {
				t.Errorf("%d warnings, want at most one per outage of the third node:\n%s", got, n.log.warnings())
			}
		}
	})
}

// A DNS name is resolved periodically, and every host behind it becomes a contact.
func TestNameWithSeveralAddresses(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		const name = "nodes.example"
		a := w.start(nodeOptions{peers: []string{name}})
		time.Sleep(10 * time.Second)
		if c := a.Unanswered(); len(c) != 1 || c[0].Address != name || !containsAll(c[0].Err.Error(), "no such host") {
			t.Errorf("unanswered contacts for a nonexistent name: %+v", c)
		}
		time.Sleep(45 * time.Second)
		if w := a.log.warnings(); w != "" { // the host may still be starting
			t.Errorf("unexpected warnings within the first minute: %s", w)
		}
		time.Sleep(30 * time.Second)
		if !a.log.has("contact does not respond") {
			t.Errorf("the unresolvable name was not logged")
		}
		addr := func(n *testNode) string { return n.host.Addr().Addrs[0] }
		w.fabric.SetName(name, addr(a))
		time.Sleep(time.Minute)
		if c := a.Unanswered(); len(c) != 0 {
			t.Errorf("unanswered = %+v, want none if the name resolves only to this node", c)
		}
		b, c := w.node(), w.node()
		w.fabric.SetName(name, addr(a), addr(b), addr(c))
		waitConverged(t, time.Minute, a, b, c)
		d := w.node()
		w.fabric.SetName(name, addr(a), addr(d))
		waitConverged(t, 2*seedResolveInterval, a, b, c, d)
		w.fabric.SetName(name) // simulate a DNS outage
		d.kill()
		back := w.start(nodeOptions{listen: addr(d)})
		waitConverged(t, 3*time.Minute, a, b, c, back)
	})
}

const seedResolveInterval = time.Minute

// The reason for a contact's failure is logged, and is not repeated for a long time.
func TestContactFailuresAreLogged(t *testing.T) {
	for name, c := range map[string]struct {
		remote *nodeOptions // the node at the address, or nil
		pin    bool         // the contact expects a different identity at the address
		want   string
	}{
		"no response":   {nil, false, "contact does not respond"},
		"other network": {&nodeOptions{network: id.Of("another")}, false, "contact is in another network"},
		"other secret":  {&nodeOptions{secret: "another"}, false, "another network secret"},
		"other peer":    {&nodeOptions{}, true, "a different peer responds"},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				const addr = "/memory/101"
				if c.remote != nil {
					c.remote.listen = addr
					w.start(*c.remote)
				}
				o := nodeOptions{peers: []string{addr}}
				if c.pin {
					gone := w.start(nodeOptions{})
					gone.kill()
					o = nodeOptions{pinned: []PeerAddr{{ID: gone.self, Addrs: []string{addr}}}}
				}
				a := w.start(o)
				time.Sleep(50 * time.Minute)
				if n := a.log.count("level=WARN"); !a.log.has(c.want) || n < 1 || n > 6 || name != "other secret" && n != 1 {
					t.Errorf("%d warnings, want one with %q:\n%s", n, c.want, a.log.warnings())
				}
				if u := a.Unanswered(); len(u) != 1 || u[0].Err == nil {
					t.Errorf("unanswered: %+v", u)
				}
			})
		})
	}
}

// loopbackHost listens only on loopback, and resolves every name to another host.
type loopbackHost struct{ transport.Host }

func (h loopbackHost) Addr() PeerAddr {
	return PeerAddr{ID: h.ID(), Addrs: []string{"/ip4/127.0.0.1/tcp/4001"}}
}

func (h loopbackHost) Resolve(context.Context, string) ([]transport.Site, error) {
	return []transport.Site{{"/ip4/10.0.0.5/tcp/4001"}}, nil
}

// A node that listens only on loopback warns once if it has contacts on other hosts. A transient node does not warn.
func TestLoopbackOnlyWarning(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		for transient, want := range map[bool]int{false: 1, true: 0} {
			a := w.start(nodeOptions{
				peers: []string{"one", "two"}, transient: transient, wrap: func(h transport.Host) transport.Host { return loopbackHost{h} },
			})
			time.Sleep(time.Minute)
			if n := a.log.count("MOSAIK_REACH=lan"); n != want {
				t.Errorf("transient %v: %d warnings, want %d:\n%s", transient, n, want, a.log.warnings())
			}
		}
	})
}

// A node that restarts with a new key and no contacts is soon found at its old address. This also holds for a peer that
// had no connection to it and still lists the old identity.
func TestReplacedPeerWithoutConnection(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		const addr = "/memory/101"
		remote := w.start(nodeOptions{listen: addr})
		b := w.node(remote)
		key := w.newKey()
		self := id.PeerIDOf(key)
		w.fabric.Block(self, remote.self)
		w.fabric.Block(remote.self, self)
		a := w.start(nodeOptions{key: key, bootstrap: []*testNode{b}, peers: []string{addr}})
		waitConverged(t, 10*time.Second, a, b, remote)
		time.Sleep(10 * time.Second)
		if err := remote.AddTags("changed"); err != nil { // the new entry carries the address
			t.Fatal(err)
		}
		eventually(t, time.Minute, "the address leads to a known peer", func() bool { return a.Status().Contacts[0].Known })
		time.Sleep(10 * time.Minute)
		remote.kill()
		again := w.start(nodeOptions{listen: addr})
		waitConverged(t, 30*time.Second, a, b, again)
	})
}

// A graceful restart of a contact causes no warning, but a lasting outage does.
func TestRestartedContactIsNotLogged(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		list := []string{"/memory/101", "/memory/102", "/memory/103"}
		pinned := w.newKey()
		var nodes []*testNode
		start := func(at int) *testNode {
			o := nodeOptions{peers: list, listen: list[at], pinned: []PeerAddr{{ID: id.PeerIDOf(pinned), Addrs: list[:1]}}}
			if at == 0 {
				o.key = pinned
			}
			n := w.start(o)
			nodes = append(nodes, n)
			return n
		}
		up := []*testNode{start(0), start(1), start(2)}
		waitConverged(t, 10*time.Second, up...)
		for i := range up {
			time.Sleep(time.Minute)
			up[i].stop()
			time.Sleep(30 * time.Second)
			up[i] = start(i)
			waitConverged(t, time.Minute, up...)
		}
		for _, n := range nodes {
			if text := n.log.warnings(); text != "" {
				t.Errorf("warnings: %s", text)
			}
		}
		up[0].stop()
		time.Sleep(10 * time.Minute)
		if got := up[1].log.count("level=WARN"); got < 1 || got > 2 { // one for the address and one for the identity
			t.Errorf("%d warnings about a lasting outage, want 1 or 2:\n%s", got, up[1].log.warnings())
		}
	})
}

// slowClose is a stream whose Close takes a second.
type slowClose struct{ transport.Stream }

func (s slowClose) Close() error {
	time.Sleep(time.Second)
	return s.Stream.Close()
}

// A contact that is still closing the previous sync of a node does not reject the next one.
func TestConsecutiveSyncs(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a, b := w.start(nodeOptions{}), w.start(nodeOptions{})
		b.host.Handle(protocolSync, func(s transport.Stream) { b.syncs.serve(slowClose{s}) })
		for range 2 {
			err := a.SyncWith(t.Context(), b.host.Addr())
			if err != nil {
				t.Error(err)
			}
		}
	})
}
