package discovery

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	parallel.Tests(4)
	tier.RelaxGC()
	os.Exit(leak.Check(isolate.Run(m)))
}

// simNetwork is a simulated network and the ID of the mosaik network that runs on it.
type simNetwork struct {
	t       *testing.T
	fabric  *simnet.Fabric
	network id.ID
	keys    byte
}

// testNode is a node on a simulated network.
type testNode struct {
	nodeAgent
	host transport.Host
	key  ed25519.PrivateKey
	log  *logBuffer
}

// runSim runs a test in virtual time on a simulated network.
func runSim(t *testing.T, test func(t *testing.T, w *simNetwork)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newSimNetwork(t)) })
}

func newSimNetwork(t *testing.T) *simNetwork {
	return &simNetwork{t: t, fabric: simnet.New(simnet.Options{Seed: 1}), network: id.Of("discovery test")}
}

// newKey returns a key that has not been used on this network yet.
func (sn *simNetwork) newKey() ed25519.PrivateKey {
	sn.keys++
	return keyOf(sn.keys)
}

func keyOf(n byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{n}, ed25519.SeedSize))
}

// numberedKey returns a deterministic key that differs from every result of newKey.
func numberedKey(n int) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	binary.BigEndian.PutUint64(seed, uint64(n))
	seed[len(seed)-1] = 1
	return ed25519.NewKeyFromSeed(seed)
}

// containsAll reports whether text contains all parts.
func containsAll(text string, parts ...string) bool {
	for _, p := range parts {
		if !strings.Contains(text, p) {
			return false
		}
	}
	return true
}

// nodeOptions configures a test node. The zero value gives a default node.
type nodeOptions struct {
	Config
	key       ed25519.PrivateKey
	network   id.ID
	bootstrap []*testNode
	pinned    []PeerAddr
	peers     []string
	listen    string // /memory/N, or empty for the next free address
	secret    string
	tags      []string
	registry  bool
	sources   []agent.Source
	unlisted  bool
	transient bool
	versions  transport.Versions
	book      agent.AddressBook
	metrics   prometheus.Registerer
	clock     func() time.Time
	elapsed   func() time.Duration
	wrap      func(transport.Host) transport.Host
}

func (sn *simNetwork) start(o nodeOptions) *testNode {
	sn.t.Helper()
	if o.key == nil {
		o.key = sn.newKey()
	}
	if o.network.IsZero() {
		o.network = sn.network
	}
	host, err := sn.fabric.NewHost(transport.Config{
		Network: o.network, Key: o.key, Clock: o.clock, Secret: o.secret, Versions: o.versions, Listen: slices.DeleteFunc([]string{o.listen}, func(a string) bool { return a == "" }),
	})
	if err != nil {
		sn.t.Fatal(err)
	}
	if o.wrap != nil {
		host = o.wrap(host)
	}
	peers := o.pinned
	for _, b := range o.bootstrap {
		peers = append(peers, b.host.Addr())
	}
	log := new(logBuffer)
	d, err := start(agent.Env{
		Host: host, Key: o.key, Network: o.network, Bootstrap: peers, Peers: o.peers, Tags: o.tags, Registry: o.registry, Sources: o.sources, Unlisted: o.unlisted, Transient: o.transient, Book: o.book, Metrics: o.metrics, Clock: o.clock, Elapsed: o.elapsed,
		Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}, o.Config)
	if err != nil {
		sn.t.Fatal(err)
	}
	n := &testNode{nodeAgent{d}, host, o.key, log}
	sn.t.Cleanup(n.stop)
	return n
}

// node starts a default node.
func (sn *simNetwork) node(bootstrap ...*testNode) *testNode {
	sn.t.Helper()
	return sn.start(nodeOptions{bootstrap: bootstrap})
}

// nodes starts n nodes, with the first node as the bootstrap peer of the others, and waits until their catalogs
// converge.
func (sn *simNetwork) nodes(n int, o nodeOptions) []*testNode {
	sn.t.Helper()
	out := []*testNode{sn.start(o)}
	o.bootstrap = append(o.bootstrap, out[0])
	for len(out) < n {
		out = append(out, sn.start(o))
	}
	waitConverged(sn.t, 10*time.Second, out...)
	return out
}

// rawHost opens a host without discovery, for tests that send frames directly.
func (sn *simNetwork) rawHost(key ed25519.PrivateKey) transport.Host {
	sn.t.Helper()
	h, err := sn.fabric.NewHost(transport.Config{Network: sn.network, Key: key})
	if err != nil {
		sn.t.Fatal(err)
	}
	sn.t.Cleanup(func() { h.Close() })
	return h
}

// stop shuts the node down gracefully.
func (n *testNode) stop() {
	n.Close(context.Background())
	n.host.Close()
}

// kill simulates a crash: peers see their connections break.
func (n *testNode) kill() {
	n.host.Kill()
	n.Kill()
}

// sees reports whether n has o in its catalog.
func (n *testNode) sees(o *testNode) bool {
	_, ok := n.Catalog().Get(o.self)
	return ok
}

// signedEntry returns the entry that n gossips.
func (n *testNode) signedEntry() *wire.Signed { return n.store.local().Entry }

// feed applies an entry as if it had arrived by gossip, and publishes the result. It returns zero for a bad signature.
func (n *testNode) feed(s *wire.Signed) catalog.Verdict {
	out, _ := n.applyUpdate(wire.Update{Entry: s}, PeerID{}, nil)
	n.store.flush()
	return out.Verdict
}

// eventually waits until the condition holds.
func eventually(t *testing.T, within time.Duration, what string, holds func() bool) {
	t.Helper()
	deadline := time.Now().Add(within)
	for !holds() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting until %s", within, what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// waitConverged waits until every node sees every other node.
func waitConverged(t *testing.T, within time.Duration, nodes ...*testNode) {
	t.Helper()
	eventually(t, within, "all catalogs converge", func() bool {
		for _, n := range nodes {
			for _, o := range nodes {
				if !n.sees(o) {
					return false
				}
			}
		}
		return true
	})
}

// eventRecorder collects the events of a node.
type eventRecorder struct {
	mu     sync.Mutex
	events []Event
	times  []time.Time
}

// recordEvents subscribes to a node's events for the rest of the test.
func (n *testNode) recordEvents(t *testing.T) *eventRecorder {
	l := new(eventRecorder)
	ctx, cancel := context.WithCancel(context.Background())
	seq := n.Events(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for e := range seq {
			l.mu.Lock()
			l.events = append(l.events, e)
			l.times = append(l.times, time.Now())
			l.mu.Unlock()
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
	return l
}

// count returns the number of matching events.
func (r *eventRecorder) count(match func(Event) bool) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events {
		if match(e) {
			n++
		}
	}
	return n
}

// waitFor waits for an event of the given kind about a node, and returns it.
func (r *eventRecorder) waitFor(t *testing.T, within time.Duration, kind EventKind, about *testNode) Event {
	t.Helper()
	var out Event
	eventually(t, within, fmt.Sprintf("%v %v", kind, about.self.Short()), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, e := range r.events {
			if e.Kind == kind && e.Peer == about.self {
				out = e
				return true
			}
		}
		return false
	})
	return out
}

// clear discards the recorded events.
func (r *eventRecorder) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events, r.times = nil, nil
}

func (r *eventRecorder) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprint(r.events)
}

// logBuffer captures log output. It is safe for concurrent use.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) has(text string) bool { return l.count(text) > 0 }

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.buf.String(), text)
}

// warnings returns the lines at level warn.
func (l *logBuffer) warnings() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := strings.SplitAfter(l.buf.String(), "\n")
	return strings.Join(slices.DeleteFunc(lines, func(s string) bool { return !strings.Contains(s, "level=WARN") }), "")
}
