package bond

import (
	"crypto/ed25519"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/tickets"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

var testNetwork = id.Of("bond test")

// world is a simulated network in virtual time, with a directory that the test controls.
type world struct {
	*testing.T
	*simnet.Fabric
	pulses PulseCounters
	wrap   func(transport.Host) transport.Host // if not nil, wraps the hosts of new nodes

	mu      sync.Mutex // guards all following fields
	entries map[id.ID][]discovery.PeerInfo
	nodes   []*testNode
}

func inWorld(t *testing.T, opts simnet.Options, fn func(*testing.T, *world)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fn(t, &world{T: t, Fabric: simnet.New(opts), entries: make(map[id.ID][]discovery.PeerInfo)})
	})
}

// testNode is a host with a mesh.
type testNode struct {
	world        *world
	host         transport.Host
	mesh         *Mesh
	watch        chan struct{}
	sinks        map[id.ID]*testSink
	emptyCatalog bool // the node sees no peers in the directory
}

// node starts a node. Each node has a larger ID than the nodes started before it.
func (w *world) node() *testNode { return w.nodeWith(transport.SupportedVersions) }

func (w *world) nodeWith(versions transport.Versions) *testNode {
	w.Helper()
	for seed := 0; ; seed++ {
		digest := id.Of(fmt.Sprintf("%s %d %d", w.Name(), len(w.nodes), seed))
		key := ed25519.NewKeyFromSeed(digest[:])
		if n := len(w.nodes); n > 0 && id.PeerIDOf(key).Compare(w.nodes[n-1].host.ID()) < 0 {
			continue
		}
		h, err := w.NewHost(transport.Config{Network: testNetwork, Key: key, Versions: versions})
		if err != nil {
			w.Fatal(err)
		}
		if w.wrap != nil {
			h = w.wrap(h)
		}
		n := &testNode{world: w, host: h, watch: make(chan struct{}, 1), sinks: make(map[id.ID]*testSink)}
		for _, other := range w.nodes {
			other.host.Learn(h.Addr())
			h.Learn(other.host.Addr())
		}
		n.mesh = Start(Env{Host: h, Network: testNetwork, Directory: n, Logger: slog.New(slog.DiscardHandler), Pulses: w.pulses})
		w.nodes = append(w.nodes, n)
		w.Cleanup(func() {
			n.mesh.Close()
			h.Close()
		})
		return n
	}
}

// Update implements Directory. It reports every group as changed.
func (n *testNode) Update() (groups []id.ID, peers []id.PeerID) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	for group := range n.world.entries {
		groups = append(groups, group)
	}
	return groups, nil
}

func (n *testNode) Members(group id.ID) iter.Seq[discovery.PeerInfo] {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if n.emptyCatalog {
		return slices.Values([]discovery.PeerInfo(nil))
	}
	return slices.Values(slices.DeleteFunc(slices.Clone(n.world.entries[group]), n.matches))
}

func (n *testNode) matches(e discovery.PeerInfo) bool { return e.ID() == n.host.ID() }

func (n *testNode) Local() discovery.PeerInfo {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	for _, entries := range n.world.entries {
		if at := slices.IndexFunc(entries, n.matches); at >= 0 {
			return entries[at]
		}
	}
	return discovery.PeerInfo{}
}

func (n *testNode) Watch() (<-chan struct{}, func()) { return n.watch, func() {} }

// list adds the node to the group in the directory, or renews its entry, with exactly the given tickets.
func (n *testNode) list(group id.ID, held ...tickets.Ticket) {
	w := n.world
	w.mu.Lock()
	at := slices.IndexFunc(w.entries[group], n.matches)
	if at < 0 {
		e := must(discovery.NewEntry(testNetwork, n.host.Addr()).WithGroups(group))
		w.entries[group] = append(w.entries[group], discovery.PeerInfo{PeerEntry: e})
		at = len(w.entries[group]) - 1
	}
	e := must(must(w.entries[group][at].WithoutTicketsOf(testIssuer.Class())).WithAddr(n.host.Addr()))
	for _, t := range held {
		e = must(e.WithTicket(t))
	}
	w.entries[group][at].PeerEntry = e
	w.mu.Unlock()
	w.changed()
}

func (w *world) changed() {
	for _, n := range w.nodes {
		select {
		case n.watch <- struct{}{}:
		default:
		}
	}
}

// join adds the node to the group. If edit is not nil, it may modify the configuration.
func (n *testNode) join(group id.ID, edit func(*GroupConfig)) *testSink {
	s := &testSink{world: n.world, up: make(map[id.PeerID]*Bond)}
	s.cond.L = &s.mu
	l := GroupConfig{
		Group:  group,
		Secret: id.Of("secret"),
		Sink:   s,
		Codec:  "test/1", Fingerprint: id.Of("schema"),
		Traffic: Traffic{
			Sent:          prometheus.NewCounter(prometheus.CounterOpts{Name: "a"}),
			SentBytes:     prometheus.NewCounter(prometheus.CounterOpts{Name: "b"}),
			Received:      prometheus.NewCounter(prometheus.CounterOpts{Name: "c"}),
			ReceivedBytes: prometheus.NewCounter(prometheus.CounterOpts{Name: "d"}),
		},
	}
	if edit != nil {
		edit(&l)
	}
	n.sinks[group] = s
	n.mesh.Add(&l)
	n.list(group)
	return s
}

// testSink records what a mesh reports.
type testSink struct {
	world *world

	mu           sync.Mutex // guards all following fields
	cond         sync.Cond
	up           map[id.PeerID]*Bond
	ups          int
	downs        []string
	rejected     []Rejection
	ownRejection string // reason last passed to OwnTicketChecked
	got          []string
	stalled      bool // makes Receive block
}

func (s *testSink) Up(b *Bond) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.up[b.Peer()] != nil {
		s.world.Errorf("a second bond to %s came up before the first went down", b.Peer().Short())
	}
	s.up[b.Peer()] = b
	s.ups++
}

func (s *testSink) Down(b *Bond, closed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.up[b.Peer()] != b {
		s.world.Errorf("a bond to %s went down that was not up", b.Peer().Short())
	}
	delete(s.up, b.Peer())
	s.downs = append(s.downs, fmt.Sprintf("closed=%v", closed))
}

func (s *testSink) Receive(b *Bond, messages []wire.Message, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.stalled {
		s.cond.Wait()
	}
	for _, m := range messages {
		s.got = append(s.got, textOf(m))
	}
}

func (s *testSink) Pulse(b *Bond, m wire.Pulse) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got = append(s.got, fmt.Sprintf("pulse of %d in %d", m.Member, m.Term))
	return m.Term%2 == 0
}

func (s *testSink) Pulsed(b *Bond, m wire.Pulsed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got = append(s.got, fmt.Sprintf("response in %d", m.Term))
}

func (s *testSink) Listed([]id.PeerID) {}

func (s *testSink) ProcessExited(id.PeerID, transport.Incarnation) {}

func (s *testSink) Rejected(_ id.PeerID, r Rejection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rejected = append(s.rejected, r)
}

func (s *testSink) OwnTicketChecked(rejection string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ownRejection = rejection
}

func (s *testSink) bond(to *testNode) *Bond {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.up[to.host.ID()]
}

func (s *testSink) count() (up, ups, downs, rejected int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.up), s.ups, len(s.downs), len(s.rejected)
}

func (s *testSink) messages() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.got)
}

// within waits in virtual time until ok returns true, and fails the test after d.
func (w *world) within(d time.Duration, what string, ok func() bool) {
	w.Helper()
	deadline := time.Now().Add(d)
	for {
		synctest.Wait()
		if ok() {
			return
		}
		if time.Now().After(deadline) {
			w.Fatalf("not within %v: %s", d, what)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
