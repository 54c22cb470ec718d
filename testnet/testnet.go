// Package testnet runs networks of nodes inside a test. [Loopback] uses the real transport. [Simulated] uses an
// in-memory transport with fault injection and, optionally, virtual time. Use them to test your own state machines,
// streams and programs.
//
//	func TestCounterSurvivesPartition(t *testing.T) {
//		synctest.Test(t, func(t *testing.T) {      // virtual time: minutes pass in milliseconds
//			net := testnet.Simulated(t, 5)
//			net.DiscoverAll(t.Context())
//			...                                    // groups.Join(net.Node(i), key, NewCounter)
//			net.Partition([]int{0, 1})             // the other three stay connected
//			...
//			net.Heal()
//			net.WaitFor("all agree", func() bool { ... })
//		})
//	}
//
// Both kinds of network run the same nodes; only the transport differs. A [Net] closes all its nodes when the test
// finishes. If the test fails, it logs the faults, the seed and the state of all nodes.
//
// # Determinism
//
// The seed of a simulated network determines identities, delays, losses and fault schedules. It does not determine the
// order in which the Go scheduler runs goroutines, or values from other random sources. A seed therefore replays the
// same faults at the same virtual times, and usually, but not always, reproduces a failure.
package testnet

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/node"
)

// defaultTimeout is the default of [Patience].
const defaultTimeout = time.Minute

// syncRetryDelay is the delay between attempts of one catalog exchange in DiscoverAll.
const syncRetryDelay = 50 * time.Millisecond

// Option configures a network.
type Option func(*settings)

type settings struct {
	nodes   []mosaik.Option
	timeout time.Duration
	level   *slog.Level
	seed    uint64
	link    *Link
	simOnly string // name of the last option that requires a simulated network; empty if there is none
}

// Nodes applies options to every node of the network, including nodes that are added later. Options are not filtered,
// so an option such as a wider reach lets a node communicate beyond the test.
func Nodes(opts ...mosaik.Option) Option {
	return func(s *settings) { s.nodes = append(s.nodes, opts...) }
}

// Patience sets the timeout of each [Net.WaitFor] and of each catalog exchange in [Net.DiscoverAll]. The default is one
// minute.
func Patience(d time.Duration) Option { return func(s *settings) { s.timeout = d } }

// Verbose writes the nodes' log records at or above level to the test's output. Each line names its node.
func Verbose(level slog.Level) Option { return func(s *settings) { s.level = &level } }

// Net is a network of nodes inside a test. Nodes are indexed from zero in the order in which they were added. Methods
// that can fail call Fatal, so they must be called from the test's goroutine. The other methods are safe for concurrent
// use.
type Net struct {
	t              testing.TB
	name           string
	settings       settings
	rng            *rand.Rand      // generates identities; guarded by mu
	baseOpts       []mosaik.Option // options that select the transport and isolate the network
	failureDetails func() string   // returns additional details for a failure message
	onRestart      func(int, *mosaik.Network)

	mu           sync.Mutex
	nodes        []*member
	statePrinted bool // a failure message has included the state; used only by the test's goroutine
}

// member is the state of one node.
type member struct {
	opts []mosaik.Option
	key  ed25519.PrivateKey // reused for restarts
	net  *mosaik.Network
	up   bool
}

// Loopback returns a network of n nodes that use the real transport on 127.0.0.1. They have not discovered each other
// yet; see [Net.DiscoverAll]. The only available faults are Close and Kill; use [Simulated] for partitions.
func Loopback(t testing.TB, n int, opts ...Option) *Net {
	t.Helper()
	net := newNet(t, rand.Uint64(), opts)
	if o := net.settings.simOnly; o != "" {
		t.Fatalf("testnet: option %s needs a simulated network", o)
	}
	net.baseOpts = append(net.baseOpts, mosaik.WithListen("127.0.0.1:0"))
	net.addNodes(n)
	return net
}

// newNet returns an empty network that is closed when the test finishes.
func newNet(t testing.TB, seed uint64, opts []Option) *Net {
	t.Helper()
	s := settings{timeout: defaultTimeout, seed: seed}
	for _, o := range opts {
		o(&s)
	}
	n := &Net{
		t:              t,
		settings:       s,
		rng:            rand.New(rand.NewPCG(s.seed, 0x6d6f7361696b)),
		failureDetails: func() string { return "" },
		baseOpts:       []mosaik.Option{mosaik.WithReach(mosaik.Host), mosaik.WithoutRegistry()},
	}
	n.name = fmt.Sprintf("testnet %s %x", t.Name(), n.rng.Uint64())
	t.Cleanup(n.close)
	return n
}

func (n *Net) addNodes(count int) {
	n.t.Helper()
	for range count {
		n.Add()
	}
}

// Name returns the network name.
func (n *Net) Name() string { return n.name }

// Add starts another node and returns it. opts apply in addition to the options of the network. The node has not
// discovered any peers yet.
func (n *Net) Add(opts ...mosaik.Option) *mosaik.Network {
	n.t.Helper()
	n.mu.Lock()
	var seed [ed25519.SeedSize]byte
	for i := 0; i < len(seed); i += 8 {
		binary.LittleEndian.PutUint64(seed[i:], n.rng.Uint64())
	}
	m := &member{opts: opts, key: ed25519.NewKeyFromSeed(seed[:])}
	n.nodes = append(n.nodes, m)
	i := len(n.nodes) - 1
	n.mu.Unlock()
	return n.open(i)
}

// open starts the node of a member that is down.
func (n *Net) open(i int, more ...mosaik.Option) *mosaik.Network {
	n.t.Helper()
	n.mu.Lock()
	own, key := n.nodes[i].opts, n.nodes[i].key
	n.mu.Unlock()
	opts := append(slices.Clone(n.baseOpts), mosaik.WithName(fmt.Sprint("node-", i)))
	if n.settings.level == nil {
		opts = append(opts, mosaik.WithLogger(slog.New(slog.DiscardHandler)))
	} else {
		h := slog.NewTextHandler(n.t.Output(), &slog.HandlerOptions{Level: *n.settings.level})
		opts = append(opts, mosaik.WithLogger(slog.New(h)))
	}
	opts = slices.Concat(opts, n.settings.nodes, own, more)
	opts = append(opts, func(c *node.Config) error {
		if c.Key == nil { // unless an option has set it
			c.Key, c.Ephemeral = key, true // as if the node had generated the key
		}
		return nil
	})
	net, err := mosaik.New(n.t.Context(), n.name, opts...)
	if err != nil {
		n.t.Fatalf("testnet: open node %d: %v", i, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes[i].net = net
	n.nodes[i].up = true
	return net
}

// Len returns the number of nodes, including nodes that are down.
func (n *Net) Len() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.nodes)
}

// Node returns the node with the given index. If the node is down, it returns the closed or killed instance.
func (n *Net) Node(i int) *mosaik.Network { return n.member(i).net }

func (n *Net) member(i int) member {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if i < 0 || i >= len(n.nodes) {
		n.t.Fatalf("testnet: there is no node %d, only 0 to %d", i, len(n.nodes)-1)
	}
	return *n.nodes[i]
}

// Nodes returns all nodes in index order, including nodes that are down.
func (n *Net) Nodes() []*mosaik.Network {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []*mosaik.Network
	for _, m := range n.nodes {
		out = append(out, m.net)
	}
	return out
}

// Up returns the indices of the running nodes.
func (n *Net) Up() []int {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []int
	for i, m := range n.nodes {
		if m.up {
			out = append(out, i)
		}
	}
	return out
}

// IndexOf returns the index of the node with the given id, or -1 if there is none.
func (n *Net) IndexOf(p mosaik.PeerID) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.IndexFunc(n.nodes, func(m *member) bool { return m.net != nil && m.net.ID() == p })
}

// Close closes a node gracefully, so that its peers see its departure. It does nothing if the node is down. Unlike
// [mosaik.Network.Close], it waits for blocked functions, predicates and ticket validators without a time limit.
func (n *Net) Close(i int) {
	n.t.Helper()
	n.closeNode(i, nil)
}

// closeNode closes a node. Any error other than ignore fails the test, except for items that consumers have not read.
func (n *Net) closeNode(i int, ignore error) {
	n.t.Helper()
	if net := n.markDown(i); net != nil {
		err := net.Close()
		if errors.Is(err, node.ErrStillRunning) { // no goroutine may outlive a synctest bubble
			n.t.Logf("testnet: waiting for node %d: %v", i, err)
			err = node.Of(net).AwaitCloseSteps()
		}
		if err != nil && !errors.Is(err, node.ErrUnsent) && (ignore == nil || !errors.Is(err, ignore)) {
			n.t.Errorf("testnet: close node %d: %v", i, err)
		}
	}
}

// Kill stops a node as if its process had crashed. On a simulated network, its connections break immediately, as they
// would on a real operating system; use [Sim.PowerOff] for a silent failure. Kill does nothing if the node is down.
func (n *Net) Kill(i int) {
	n.t.Helper()
	if net := n.markDown(i); net != nil {
		node.Of(net).Kill()
	}
}

// markDown marks a node as down and returns it. It returns nil if the node was already down.
func (n *Net) markDown(i int) *mosaik.Network {
	n.t.Helper()
	n.member(i) // checks the index
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.nodes[i].up {
		return nil
	}
	n.nodes[i].up = false
	return n.nodes[i].net
}

// Restart starts a node that is down, with its previous identity and options and a new address. The running nodes are
// its bootstrap peers, so it rejoins in the background. Handles of the old node remain closed, so the test must join
// its groups again.
func (n *Net) Restart(i int) *mosaik.Network {
	n.t.Helper()
	if n.member(i).up {
		n.t.Fatalf("testnet: restart node %d: it is up", i)
	}
	var peers []mosaik.PeerAddr
	for _, j := range n.Up() {
		peers = append(peers, n.Node(j).Addr())
	}
	net := n.open(i, mosaik.WithBootstrap(peers...))
	if n.onRestart != nil {
		n.onRestart(i, net)
	}
	return net
}

// OnRestart sets a function that is called after [Net.Restart] or a fault schedule has restarted a node. It typically
// reopens the groups and streams of the old node. Call OnRestart before the first restart.
func (n *Net) OnRestart(fn func(i int, node *mosaik.Network)) { n.onRestart = fn }

// DiscoverAll exchanges catalogs between all pairs of running nodes, and returns when every catalog lists all of them.
// A failed exchange is retried until the timeout set by [Patience].
func (n *Net) DiscoverAll(ctx context.Context) {
	n.t.Helper()
	up := n.Up()
	errs := make([]error, len(up))
	var wg sync.WaitGroup
	for k, i := range up {
		wg.Go(func() {
			for _, j := range up[k+1:] {
				if err := n.syncCatalogs(ctx, i, j); err != nil {
					errs[k] = errors.Join(errs[k], fmt.Errorf("node %d with node %d: %w", i, j, err))
				}
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		n.t.Fatalf("testnet: discover all: %v", err)
	}
	n.WaitFor("all nodes list all others", func() bool { return n.allDiscovered(up) })
}

// syncCatalogs exchanges the catalogs of two nodes. It retries because a dial can time out on a busy host and because
// nodes rate limit exchanges.
func (n *Net) syncCatalogs(ctx context.Context, i, j int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, n.settings.timeout)
	defer cancel()
	for {
		last := n.Node(i).Discovery().SyncWith(ctx, n.Node(j).Addr())
		if last == nil {
			return nil
		}
		if err == nil || ctx.Err() == nil { // an earlier error is more informative than the timeout
			err = last
		}
		if !backoff.Sleep(ctx, syncRetryDelay) {
			return err
		}
	}
}

func (n *Net) allDiscovered(nodes []int) bool {
	for _, i := range nodes {
		catalog := n.Node(i).Discovery().Catalog()
		for _, j := range nodes {
			if _, ok := catalog.Get(n.Node(j).ID()); !ok && i != j {
				return false
			}
		}
	}
	return true
}

// close closes all running nodes concurrently.
func (n *Net) close() {
	if n.t.Failed() && !n.statePrinted {
		n.t.Logf("testnet: when the test failed:\n%s", n.state())
	}
	var wg sync.WaitGroup
	for _, i := range n.Up() {
		wg.Go(func() { n.closeNode(i, node.ErrLastCopy) }) // losing the state of groups is expected
	}
	wg.Wait()
}

// peerID returns the identity of a node.
func (n *Net) peerID(i int) id.PeerID {
	n.t.Helper()
	return n.Node(i).ID()
}
