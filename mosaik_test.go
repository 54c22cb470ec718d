package mosaik_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	inner "github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// open opens a node and closes it when the test finishes.
func open(t testing.TB, network string, opts ...mosaik.Option) *mosaik.Network {
	t.Helper()
	net, err := mosaik.New(context.Background(), network, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Close() })
	return net
}

// openUnregistered opens a node that does not use the registry.
func openUnregistered(t testing.TB, network string, opts ...mosaik.Option) *mosaik.Network {
	t.Helper()
	return open(t, network, append([]mosaik.Option{mosaik.WithoutRegistry()}, opts...)...)
}

func waitFor(t testing.TB, within time.Duration, what string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(within); !cond(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", within, what)
		}
	}
}

func TestNewStartsNode(t *testing.T) {
	t.Parallel()
	net := openUnregistered(t, "a node", mosaik.WithTags("a", "b"), mosaik.WithTags("c"))
	if net.NetworkID() != id.Of("a node") || net.ID().IsZero() {
		t.Errorf("network %v, node %v", net.NetworkID(), net.ID())
	}
	addr := net.Addr()
	if addr.ID != net.ID() || len(addr.Addrs) == 0 {
		t.Errorf("address %v", addr)
	}
	for _, a := range addr.Addrs {
		if !strings.HasPrefix(a, "/ip4/127.0.0.1/") {
			t.Errorf("a node of reach host listens on %s", a)
		}
	}
	if again, err := mosaik.ParsePeerAddr(addr.String()); err != nil || again.String() != addr.String() {
		t.Errorf("%q is parsed as %v, %v", addr, again, err)
	}
	me := net.Discovery().Me()
	if me.ID() != net.ID() || !me.HasTag("a") || !me.HasTag("c") || me.HasTag("d") || !slices.Equal(me.Addr().Addrs, slices.Sorted(slices.Values(addr.Addrs))) {
		t.Errorf("the entry is %v", me)
	}
	hex := id.Of("a node").String()
	if other := openUnregistered(t, hex); other.NetworkID() != net.NetworkID() {
		t.Error("the id and the name of a network select different networks")
	}
}

func TestIdentity(t *testing.T) {
	t.Parallel()
	const network = "identity"
	if a, b := openUnregistered(t, network), openUnregistered(t, network); a.ID() == b.ID() {
		t.Error("two nodes have the same identity")
	} else if !a.EphemeralKey() {
		t.Error("a generated key is not ephemeral")
	}
	seed := id.Of("seed")
	want := id.PeerIDOf(ed25519.NewKeyFromSeed(seed[:]))
	if a := openUnregistered(t, network, mosaik.WithSeed("seed")); a.ID() != want || a.EphemeralKey() {
		t.Errorf("the seed gives %v, want %v", a.ID(), want)
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	if a := openUnregistered(t, network, mosaik.WithPrivateKey(key)); a.ID() != id.PeerIDOf(key) || a.EphemeralKey() {
		t.Errorf("the key gives %v", a.ID())
	}
}

func TestNewRejectsInvalidOptions(t *testing.T) {
	t.Parallel()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	wrong := bytes.Clone(key)
	wrong[40] ^= 1
	var tags []string
	for n := range discovery.MaxTags + 1 {
		tags = append(tags, fmt.Sprint(n))
	}
	ctx := context.Background()
	for want, opt := range map[string]mosaik.Option{
		"WithSeed":    mosaik.WithSeed(""),
		"is nil":      nil,
		"the store":   mosaik.WithStorage(nil),
		"a tag is":    mosaik.WithTags("a", ""),
		"peer 1 has":  mosaik.WithBootstrap(mosaik.PeerAddr{ID: mosaik.PeerID{1}}, mosaik.PeerAddr{}),
		"WithSecret":  mosaik.WithSecret(""),
		"has 3 bytes": mosaik.WithPrivateKey(ed25519.PrivateKey("abc")),
		"public key":  mosaik.WithPrivateKey(wrong),
		"WithReach":   mosaik.WithReach(mosaik.Reach(9)),
		"nonsense":    mosaik.WithListen("nonsense"),
		"tags: 257":   mosaik.WithTags(tags...),
		"PurgeAfter":  mosaik.WithDiscovery(discovery.Config{PurgeAfter: time.Second}),
	} {
		if net, err := mosaik.New(ctx, "invalid", mosaik.WithoutRegistry(), opt); err == nil || net != nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	file := mosaik.WithKeyFile(filepath.Join(t.TempDir(), "key"))
	for _, two := range [][]mosaik.Option{
		{mosaik.WithSeed("a"), file}, {file, mosaik.WithSeed("a")}, {file, mosaik.WithPrivateKey(key)}, {mosaik.WithSeed("a"), mosaik.WithSeed("a")},
	} {
		if _, err := mosaik.New(ctx, "invalid", append(two, mosaik.WithoutRegistry())...); err == nil || !strings.Contains(err.Error(), "identity") {
			t.Errorf("an identity that is given twice: %v", err)
		}
	}
	if _, err := mosaik.New(ctx, ""); err == nil {
		t.Error("an empty name was accepted")
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if _, err := mosaik.New(ended, "invalid"); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
	first := openUnregistered(t, "listener")
	if _, err := mosaik.New(ctx, "listener", mosaik.WithoutRegistry(), mosaik.WithListen(first.Addr().Addrs[0])); err == nil {
		t.Error("an address in use was accepted")
	}
}

// The environment variable changes the default reach, and the option overrides it.
func TestReach(t *testing.T) {
	t.Setenv(mosaik.ReachEnv, "lan")
	if net := openUnregistered(t, "reach", mosaik.WithListen("127.0.0.1:0")); inner.Of(net).Reach != transport.ReachLAN {
		t.Errorf("with %s=lan the reach is %v", mosaik.ReachEnv, inner.Of(net).Reach)
	}
	if net := openUnregistered(t, "reach", mosaik.WithReach(mosaik.Host)); inner.Of(net).Reach != transport.ReachHost {
		t.Errorf("with an option the reach is %v", inner.Of(net).Reach)
	}
	t.Setenv(mosaik.ReachEnv, "galaxy")
	if _, err := mosaik.New(context.Background(), "reach"); err == nil || !strings.Contains(err.Error(), mosaik.ReachEnv) {
		t.Errorf("an unknown reach: %v", err)
	}
	t.Setenv(mosaik.ReachEnv, "")
	if net := openUnregistered(t, "reach"); inner.Of(net).Reach != transport.ReachHost {
		t.Errorf("the default reach is %v", inner.Of(net).Reach)
	}
	for r, want := range map[mosaik.Reach]string{mosaik.Host: "host", mosaik.LAN: "lan", mosaik.Internet: "internet"} {
		if r.String() != want {
			t.Errorf("%d is called %v", r, r)
		}
	}
}

// Neither New nor Close waits for unreachable peers.
//
// defects: 66
func TestNewDoesNotWait(t *testing.T) {
	t.Parallel()
	gone := openUnregistered(t, "not waiting")
	addr := gone.Addr()
	gone.Close()
	start := time.Now()
	net := openUnregistered(t, "not waiting", mosaik.WithBootstrap(addr, mosaik.PeerAddr{ID: mosaik.PeerID{1}}))
	if took := time.Since(start); took > 10*time.Second {
		t.Errorf("New took %v", took)
	}
	waitFor(t, time.Minute, "the failures are visible", func() bool {
		failed := 0
		for _, c := range net.Discovery().Status().Contacts {
			if c.Err != nil {
				failed++
			}
		}
		return failed == 2
	})
	start = time.Now()
	if err := net.Close(); err != nil {
		t.Error(err)
	}
	if took := time.Since(start); took > 10*time.Second {
		t.Errorf("Close took %v", took)
	}
}

func TestSecret(t *testing.T) {
	t.Parallel()
	const network = "secret"
	var log syncBuffer
	a := openUnregistered(t, network, mosaik.WithSecret("one"), mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	same := openUnregistered(t, network, mosaik.WithSecret("one"))
	other := openUnregistered(t, network, mosaik.WithSecret("two"))
	none := openUnregistered(t, network)
	ctx := context.Background()
	compare := func(n *mosaik.Network) (err error) {
		for range 20 { // a dial can time out on a busy host
			if err = n.Discovery().SyncWith(ctx, a.Addr()); !errors.Is(err, transport.ErrUnreachable) && (err == nil || link.CodeOf(err) != link.CodeTimeout) {
				break
			}
		}
		return err
	}
	if err := compare(same); err != nil {
		t.Errorf("with the same secret: %v", err)
	}
	for name, n := range map[string]*mosaik.Network{"another secret": other, "no secret": none} {
		if err := compare(n); err == nil || !strings.Contains(err.Error(), "proof") {
			t.Errorf("with %s: %v", name, err)
		}
		for range 5 {
			if err := a.Discovery().SyncWith(ctx, n.Addr()); err == nil {
				t.Errorf("to a node with %s: no error", name)
			}
		}
	}
	countLines := func(part string) (n int) {
		for line := range strings.Lines(log.String()) {
			if strings.Contains(line, part) {
				n++
			}
		}
		return n
	}
	for end := time.Now().Add(time.Minute); countLines("another network secret") < 2 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	if n := countLines("another network secret"); n != 2 {
		t.Errorf("got %d warnings for two nodes:\n%s", n, log.String())
	}
	if n := countLines("bad network proof"); n != 2 {
		t.Errorf("got %d log lines for two rejected nodes:\n%s", n, log.String())
	}
	if note := a.Discovery().Note(); !strings.Contains(note, "2 peers of this network are rejected") {
		t.Errorf("note %q", note)
	}
	if n := a.Discovery().Catalog().Len(); n != 1 {
		t.Errorf("%d peers, want the one with the same secret", n)
	}
}

func TestDuplicateSeed(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		network := vtime.Net(t, 0)
		hub := network.Add()
		first := network.Add(mosaik.WithSeed("twin"), mosaik.WithBootstrap(hub.Addr()))
		events := first.Discovery().Events(t.Context())
		waitFor(t, time.Minute, "the first node has joined", func() bool { return hub.Discovery().Catalog().Len() == 1 })
		time.Sleep(5 * time.Millisecond) // the incarnation is in milliseconds
		second := network.Add(mosaik.WithSeed("twin"), mosaik.WithBootstrap(hub.Addr()))
		if first.ID() != second.ID() {
			t.Fatal("the same seed produced different ids")
		}
		waitFor(t, 2*time.Minute, "the first node detects the duplicate", func() bool { return first.Discovery().Status().Duplicate != nil })
		for e := range events {
			if e.Kind == discovery.DuplicateIdentity {
				break
			}
		}
		waitFor(t, 2*time.Minute, "the hub lists the node that was opened last", func() bool {
			p, ok := hub.Discovery().Catalog().Get(second.ID())
			return ok && p.StartedAt().Equal(second.Discovery().Me().StartedAt())
		})
	})
}

// defects: 67
func TestClose(t *testing.T) {
	t.Parallel()
	a := openUnregistered(t, "close")
	b := openUnregistered(t, "close", mosaik.WithBootstrap(a.Addr()))
	waitFor(t, time.Minute, "the nodes discover each other", func() bool {
		return a.Discovery().Catalog().Len() == 1 && b.Discovery().Catalog().Len() == 1
	})
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			if err := b.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	waitFor(t, time.Minute, "the departure is known", func() bool { return a.Discovery().Catalog().Len() == 0 })
	if err := b.Discovery().AddTags("x"); !errors.Is(err, discovery.ErrClosed) {
		t.Errorf("AddTags after Close: %v", err)
	}
	if err := b.Discovery().SyncWith(context.Background(), a.Addr()); !errors.Is(err, discovery.ErrClosed) {
		t.Errorf("SyncWith after Close: %v", err)
	}
	// The addresses are free again, and the accessors of the closed node still work.
	again := openUnregistered(t, "close", mosaik.WithListen(b.Addr().Addrs...))
	if again.ID() == b.ID() || b.NetworkID() != again.NetworkID() {
		t.Errorf("%v and %v", again.ID(), b.ID())
	}
}

// defects: 68
func TestLoggerAndMetrics(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var buf bytes.Buffer
	log := slog.New(slog.NewTextHandler(writerFunc(func(p []byte) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		return buf.Write(p)
	}), &slog.HandlerOptions{Level: slog.LevelDebug}))
	reg := prometheus.NewPedanticRegistry()
	a := openUnregistered(t, "metrics one", mosaik.WithLogger(log), mosaik.WithMetrics(reg))
	openUnregistered(t, "metrics two", mosaik.WithMetrics(reg), mosaik.WithLogger(nil))
	b := openUnregistered(t, "metrics one", mosaik.WithBootstrap(a.Addr()))
	waitFor(t, time.Minute, "the nodes discover each other", func() bool { return a.Discovery().Catalog().Len() == 1 })
	waitFor(t, time.Minute, "the nodes are neighbors", func() bool { return len(a.Discovery().Status().Neighbours) == 1 })
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sizes := map[string]float64{}
	names := map[string]bool{}
	for _, f := range families {
		names[f.GetName()] = true
		if f.GetName() == "mosaik_discovery_catalog_size" {
			for _, m := range f.GetMetric() {
				sizes[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
		}
	}
	if sizes["metrics one"] != 1 || sizes["metrics two"] != 0 || len(sizes) != 2 {
		t.Errorf("catalog sizes by network: %v", sizes)
	}
	if !names["mosaik_network_connections_opened_total"] {
		t.Errorf("the transport's metrics are missing among %v", names)
	}
	b.Close()
	waitFor(t, time.Minute, "the log names the neighbor, the network and the node", func() bool {
		mu.Lock()
		defer mu.Unlock()
		text := buf.String()
		return strings.Contains(text, "neighbor up") && strings.Contains(text, `network="metrics one" node="`) && strings.Contains(text, a.ID().Short())
	})
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// New rejects invalid heartbeat settings and accepts valid settings.
func TestHeartbeat(t *testing.T) {
	for _, bad := range [][2]time.Duration{{5 * time.Millisecond, 0}, {time.Second, time.Second}, {-time.Second, 0}} {
		net, err := mosaik.New(t.Context(), "heartbeat", mosaik.WithoutRegistry(), mosaik.WithHeartbeat(bad[0], bad[1]))
		if err == nil {
			net.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "WithHeartbeat") {
			t.Errorf("%v: error %v", bad, err)
		}
	}
	// Nodes may use different settings.
	quick := openUnregistered(t, "heartbeat", mosaik.WithHeartbeat(50*time.Millisecond, 500*time.Millisecond))
	slow := openUnregistered(t, "heartbeat", mosaik.WithHeartbeat(time.Minute, 0))
	if err := quick.Discovery().Dial(t.Context(), slow.Addr()); err != nil {
		t.Log(err) // the first dial can time out on a busy host
	}
	waitFor(t, time.Minute, "they list each other", func() bool {
		return quick.Discovery().Catalog().Len() == 1 && slow.Discovery().Catalog().Len() == 1
	})
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
