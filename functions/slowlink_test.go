package functions_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// overSlowLinks runs a test on n nodes whose links have 1 Mbit/s and a round trip of 800 ms.
func overSlowLinks(t *testing.T, n int, do func(t *testing.T, net *testnet.Sim)) {
	simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
		for range n {
			net.Add()
		}
		net.SetLinks(testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125_000})
		net.DiscoverAll(t.Context())
		do(t, net)
	})
}

func expectEcho(t *testing.T, d time.Duration, c *functions.Caller[string, string], request string) {
	t.Helper()
	got, err := call(t, d, c, request)
	if err != nil || got != request {
		t.Errorf("received %d of %d bytes: %v", len(got), len(request), err)
	}
}

func TestSlowLinkSmallCallsOvertakeMediumCalls(t *testing.T) {
	overSlowLinks(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "echo", echo)
		c := caller[string, string](t, net.Node(1), "echo")
		expectEcho(t, time.Minute, c, "x")
		var work sync.WaitGroup
		for range 50 {
			work.Go(func() { expectEcho(t, time.Minute, c, strings.Repeat("x", 20_000)) })
		}
		for range 20 {
			expectEcho(t, 1500*time.Millisecond, c, "x")
		}
		work.Wait()
	})
}

func TestSlowLinkSmallCallsOvertakeStreams(t *testing.T) {
	overSlowLinks(t, 2, func(t *testing.T, net *testnet.Sim) {
		const items = 3000
		_, err := functions.ServeStream(net.Node(0), "repeat", func(_ context.Context, s string, send func(string) error) (err error) {
			for i := 0; i < items && err == nil; i++ {
				err = send(s)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		serve(t, net.Node(0), "echo", echo)
		c, repeat := caller[string, string](t, net.Node(1), "echo"), caller[string, string](t, net.Node(1), "repeat")
		expectEcho(t, time.Minute, c, "x")
		var work sync.WaitGroup
		work.Go(func() {
			for range 8 {
				expectEcho(t, 1500*time.Millisecond, c, "x")
			}
		})
		item, received := strings.Repeat("x", 300), 0
		for got, err := range repeat.CallStream(t.Context(), item) {
			if err == nil && got == item {
				received++
			}
		}
		if received != items {
			t.Errorf("received %d items, want %d", received, items)
		}
		work.Wait()
	})
}

func TestSlowLinkDropsResponseAfterDeadline(t *testing.T) {
	overSlowLinks(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) { return strings.Repeat(s, 1_000_000), nil })
		c := caller[string, string](t, net.Node(1), "f")
		available(t, c, 1)
		if _, err := call(t, 5*time.Second, c, "xxx"); err == nil {
			t.Error("the call outlived its deadline")
		}
		if _, err := call(t, 10*time.Second, c, "x"); err != nil {
			t.Errorf("a response that takes 8 s: %v", err)
		}
	})
}

func TestSlowLinkIsNotHedged(t *testing.T) {
	overSlowLinks(t, 3, func(t *testing.T, net *testnet.Sim) {
		var runs atomic.Int32
		for i := range 2 {
			serve(t, net.Node(i), "f", func(_ context.Context, s string) (string, error) {
				runs.Add(1)
				return s, nil
			})
		}
		c := caller[string, string](t, net.Node(2), "f", functions.Idempotent(), functions.Hedge(50*time.Millisecond))
		available(t, c, 2)
		for range c.All(t.Context(), "x") { // opens both links
		}
		runs.Store(0)
		expectEcho(t, time.Second, c, "x")
		if n := runs.Load(); n != 1 {
			t.Errorf("the function ran %d times", n)
		}
	})
}
