package functions_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// A call that a lost handler had received has an unknown outcome, even if the caller is closed before another handler
// appears.
func TestCallerClosesAfterALostHandler(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", blocked)
		c := caller[string, string](t, net.Node(1), "f", functions.Idempotent())
		done := make(chan error, 1)
		go func() { _, err := c.Call(t.Context(), "x"); done <- err }()
		net.WaitFor("the call runs", func() bool { return h.Stats().Running == 1 })
		net.Kill(0)
		within(t, 10*time.Second, "the handler is gone", c.When().Offline)
		c.Close()
		if err := <-done; errors.Is(err, functions.ErrNotBegun) || !errors.Is(err, functions.ErrOutcomeUnknown) || !errors.Is(err, functions.ErrClosed) {
			t.Errorf("got %v", err)
		}
	})
}

// Closing the node fails a CallJSON that is waiting for a handler.
func TestNodeClosesDuringCallJSON(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		done := make(chan error, 1)
		go func() {
			for _, err := range functions.CallJSON(t.Context(), net.Node(0), "f", "x", functions.Timeout(time.Hour)) {
				done <- err
			}
		}()
		synctest.Wait()
		started := time.Now()
		net.Close(0)
		if err := <-done; !errors.Is(err, functions.ErrClosed) || time.Since(started) > 10*time.Second {
			t.Errorf("after %v: %v", time.Since(started), err)
		}
	})
}

// Calls that are queued while the only handler is replaced are served by the new handler.
func TestHandlerIsReplaced(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		open := func() *functions.Handler {
			return serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) {
				time.Sleep(100 * time.Millisecond)
				return s, nil
			}, functions.Concurrency(1))
		}
		h := open()
		for i, node := range net.Nodes() {
			c := caller[string, string](t, node, "f")
			available(t, c, 1)
			var work sync.WaitGroup
			for range 5 {
				work.Go(func() {
					if _, err := call(t, 10*time.Second, c, "x"); err != nil {
						t.Errorf("from node %d: %v", i, err)
					}
				})
			}
			net.WaitFor("calls are queued", func() bool { return h.Stats().Waiting == 4 })
			h.Close()
			h = open()
			work.Wait()
		}
	})
}

// A closing node withdraws all of its functions at once, and gives running calls time to complete.
func TestNodeWithSeveralFunctionsCloses(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		var work sync.WaitGroup
		work.Go(func() { caller[string, string](t, net.Node(1), "endless").Call(t.Context(), "x") })
		h := serve(t, net.Node(0), "endless", blocked)
		net.WaitFor("a call runs", func() bool { return h.Stats().Running == 1 })
		for _, name := range []string{"a", "b", "c", "d"} {
			serve(t, net.Node(0), name, func(ctx context.Context, s string) (string, error) {
				select {
				case <-time.After(time.Second):
					return s, nil
				case <-ctx.Done():
					return "", ctx.Err()
				}
			})
			c := caller[string, string](t, net.Node(1), name, functions.Timeout(20*time.Second))
			work.Go(func() {
				var err error
				for err == nil {
					_, err = c.Call(t.Context(), "x")
				}
				if !errors.Is(err, functions.ErrNotBegun) {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		time.Sleep(3500 * time.Millisecond)
		net.Close(0)
		work.Wait()
	})
}

// A node can be closed while Handler.Close is waiting for running calls.
func TestNodeClosesDuringCloseOfAHandler(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", blocked)
		c := caller[string, string](t, net.Node(0), "f", functions.Timeout(time.Hour))
		var work sync.WaitGroup
		work.Go(func() { c.Call(t.Context(), "x") })
		net.WaitFor("the call runs", func() bool { return h.Stats().Running == 1 })
		work.Go(func() { h.Close() })
		synctest.Wait()
		started := time.Now()
		net.Close(0)
		if took := time.Since(started); took > 10*time.Second {
			t.Errorf("Close took %v", took)
		}
		work.Wait()
	})
}

// Calls to a node that shuts down gracefully fail over to another node, even if they arrive after the shutdown.
func TestNodeClosesUnderLoad(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond, Bandwidth: 100 << 20})
		for i := range 2 {
			serve(t, net.Node(i), "f", func(_ context.Context, s string) (string, error) {
				time.Sleep(5 * time.Millisecond)
				return s, nil
			})
		}
		c := caller[string, string](t, net.Node(2), "f")
		available(t, c, 2)
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		for i := range 20 {
			request := strings.Repeat("x", i*10_000)
			work.Go(func() {
				for ctx.Err() == nil {
					if _, err := c.Call(t.Context(), request); err != nil {
						t.Error(err)
					}
				}
			})
		}
		time.Sleep(time.Second)
		net.Close(0)
		time.Sleep(time.Second)
		cancel()
		work.Wait()
	})
}

// A call whose function has run is not retried elsewhere if the node closes before the response is sent. This holds
// whether the handler or the node canceled the function.
func TestNodeClosesWithUnsentResponses(t *testing.T) {
	for _, withdrawn := range []bool{true, false} {
		t.Run(fmt.Sprint("withdrawn before ", withdrawn), func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				net.SetLinks(testnet.Link{Delay: time.Millisecond, Bandwidth: 4 << 20})
				var runs atomic.Int32
				answer := func(context.Context, string) (string, error) {
					runs.Add(1)
					return strings.Repeat("x", 30_000), nil
				}
				h := serve(t, net.Node(0), "f", func(ctx context.Context, s string) (string, error) {
					<-ctx.Done()
					return answer(ctx, s)
				})
				c := caller[string, string](t, net.Node(2), "f")
				available(t, c, 1)
				const calls = 200
				var work sync.WaitGroup
				for range calls {
					work.Go(func() { c.Call(t.Context(), "x") })
				}
				net.WaitFor("all calls run", func() bool { return h.Stats().Running == calls })
				serve(t, net.Node(1), "f", answer)
				available(t, c, 2)
				if withdrawn {
					now, cancel := context.WithCancel(t.Context())
					cancel()
					h.CloseWithin(now)
				}
				net.Close(0)
				work.Wait()
				if n := runs.Load(); n != calls {
					t.Errorf("%d calls ran %d times", calls, n)
				}
			})
		})
	}
}

// Close names the functions that ignore their contexts, and their local and remote callers get an unknown outcome.
func TestNodeClosesWithBlockedFunctions(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "idle", blocked)
		unary := serve(t, net.Node(0), "unary", func(_ context.Context, s string) (string, error) {
			time.Sleep(time.Minute) // the cleanup of the test network waits for this
			return s, nil
		})
		stream, err := functions.ServeStream(net.Node(0), "stream", func(_ context.Context, s string, send func(string) error) error {
			time.Sleep(time.Minute)
			return send(s)
		})
		if err != nil {
			t.Fatal(err)
		}
		results := make(chan error, 4)
		for _, node := range net.Nodes() {
			u, s := caller[string, string](t, node, "unary"), caller[string, string](t, node, "stream")
			go func() { _, err := u.Call(t.Context(), "x"); results <- err }()
			go func() {
				for _, err := range s.CallStream(t.Context(), "x") {
					results <- err
				}
			}()
		}
		net.WaitFor("the calls run", func() bool { return unary.Stats().Running == 2 && stream.Stats().Running == 2 })
		started := time.Now()
		if err := net.Node(0).Close(); err == nil || !strings.HasPrefix(err.Error(), `close function "stream", function "unary": `) {
			t.Errorf("Close: %v", err)
		}
		for range cap(results) {
			if err := <-results; !errors.Is(err, functions.ErrOutcomeUnknown) {
				t.Errorf("call: %v", err)
			}
		}
		if took := time.Since(started); took > 11*time.Second {
			t.Errorf("Close and the calls took %v", took)
		}
	})
}
