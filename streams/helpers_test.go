package streams_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) {
	parallel.Tests(8)
	tier.RelaxGC()
	os.Exit(leak.Check(isolate.Run(m)))
}

// simulate runs a parallel test on a simulated network in virtual time. tags holds the tags of each node.
func simulate(t *testing.T, tags [][]string, fn func(t *testing.T, net *testnet.Sim)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		for _, own := range tags {
			net.Add(mosaik.WithTags(own...))
		}
		net.DiscoverAll(t.Context())
		fn(t, net)
	})
}

// connected returns n nodes that have discovered each other. In real time, they use the given transport; see loopback.
func connected(t *testing.T, transport string, n int) *testnet.Net {
	if !vtime.Active() {
		return loopback(t, transport, n)
	}
	net := vtime.Net(t, n)
	net.DiscoverAll(t.Context())
	return net
}

// nodes returns the tags argument of simulate for n nodes without tags.
func nodes(n int) [][]string { return make([][]string, n) }

// msg is a small item type. msg{"test"} is encoded in 5 bytes.
type msg struct{ Text string }

func produce[T any](t *testing.T, net *mosaik.Network, opts ...streams.Option) *streams.Producer[T] {
	t.Helper()
	p, err := streams.Produce[T](net, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func consume[T any](t *testing.T, net *mosaik.Network, opts ...streams.Option) *streams.Consumer[T] {
	t.Helper()
	c, err := streams.Consume[T](net, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// within fails the test unless wait succeeds within d.
func within(t *testing.T, d time.Duration, what string, wait func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := wait(ctx); err != nil {
		t.Fatalf("waiting up to %v for %q: %v", d, what, err)
	}
}

// never fails the test unless wait times out after d.
func never(t *testing.T, d time.Duration, what string, wait func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("%s: %v, want a timeout after %v", what, err, d)
	}
}

func subscribed(w *streams.When, c ...streams.Condition) func(context.Context) error {
	return func(ctx context.Context) error { return w.Subscribed(ctx, c...) }
}

func send[T any](t *testing.T, p *streams.Producer[T], items ...T) {
	t.Helper()
	for _, v := range items {
		within(t, 30*time.Second, "send", func(ctx context.Context) error { return p.Send(ctx, v) })
	}
}

func expect[T comparable](t *testing.T, c *streams.Consumer[T], want ...T) {
	t.Helper()
	for _, w := range want {
		within(t, 30*time.Second, fmt.Sprintf("receive %v", w), func(ctx context.Context) error {
			got, err := c.Recv(ctx)
			if err == nil && got != w {
				t.Fatalf("received %v, want %v", got, w)
			}
			return err
		})
	}
}

// expectNothing checks that no item is buffered.
func expectNothing[T any](t *testing.T, c *streams.Consumer[T]) {
	t.Helper()
	if v, ok, err := c.TryRecv(); ok || err != nil {
		t.Fatalf("received %v, %v, want nothing", v, err)
	}
}

func tagged(tags ...string) func(discovery.PeerInfo) bool {
	return func(p discovery.PeerInfo) bool {
		for _, t := range tags {
			if !p.HasTag(t) {
				return false
			}
		}
		return true
	}
}

func isClosed(err error) bool { return errors.Is(err, streams.ErrClosed) }
