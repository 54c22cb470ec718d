package functions_test

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	os.Exit(leak.Check(isolate.Run(m)))
}

// simulated runs a parallel test in virtual time, on n nodes that have discovered each other.
func simulated(t *testing.T, n int, do func(t *testing.T, net *testnet.Sim)) {
	t.Helper()
	simulatedWithTags(t, make([]string, n), do)
}

// simulatedSerial is like simulated, but does not run in parallel. It is for tests that measure memory.
func simulatedSerial(t *testing.T, n int, do func(t *testing.T, net *testnet.Sim)) {
	t.Helper()
	inBubble(t, make([]string, n), do)
}

// simulatedWithTags is like simulated, with one node per tag. An empty string means no tag.
func simulatedWithTags(t *testing.T, tags []string, do func(t *testing.T, net *testnet.Sim)) {
	t.Parallel()
	t.Helper()
	inBubble(t, tags, do)
}

func inBubble(t *testing.T, tags []string, do func(t *testing.T, net *testnet.Sim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		for _, tag := range tags {
			if tag == "" {
				net.Add()
			} else {
				net.Add(mosaik.WithTags(tag))
			}
		}
		net.DiscoverAll(t.Context())
		do(t, net)
	})
}

func serve[Q, R any](t *testing.T, net *mosaik.Network, name string, fn func(context.Context, Q) (R, error), opts ...functions.Option) *functions.Handler {
	t.Helper()
	h, err := functions.Serve(net, name, fn, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func caller[Q, R any](t *testing.T, net *mosaik.Network, name string, opts ...functions.Option) *functions.Caller[Q, R] {
	t.Helper()
	c, err := functions.NewCaller[Q, R](net, name, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// call calls a function with the timeout d.
func call[Q, R any](t *testing.T, d time.Duration, c *functions.Caller[Q, R], q Q) (R, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	return c.Call(ctx, q)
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

// available waits until a caller has n handlers.
func available[Q, R any](t *testing.T, c *functions.Caller[Q, R], n int) {
	t.Helper()
	within(t, 10*time.Second, "handlers are known", func(ctx context.Context) error { return c.When().Available(ctx, n) })
}

// echo returns the request.
func echo(_ context.Context, s string) (string, error) { return s, nil }

// blocked blocks until its context is done.
func blocked(ctx context.Context, _ string) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

func hasTag(tag string) func(discovery.PeerInfo) bool {
	return func(p discovery.PeerInfo) bool { return p.HasTag(tag) }
}
