package functions_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// Canceling a call also cancels the nested calls that its function makes with its context. This holds for local and
// remote calls, for every form of call, and for queued calls.
func TestCancellationReachesNestedCalls(t *testing.T) {
	forms := map[string]func(ctx context.Context, c *functions.Caller[string, string]) error{
		"Call": func(ctx context.Context, c *functions.Caller[string, string]) error {
			_, err := c.Call(ctx, "x")
			return err
		},
		"All": func(ctx context.Context, c *functions.Caller[string, string]) (err error) {
			for _, r := range c.All(ctx, "x") {
				err = r.Err
			}
			return err
		},
		"CallStream": func(ctx context.Context, c *functions.Caller[string, string]) (err error) {
			for _, err = range c.CallStream(ctx, "x") {
			}
			return err
		},
	}
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			simulated(t, nodes, func(t *testing.T, net *testnet.Sim) {
				middle, last := net.Node(nodes/2), net.Node(nodes-1)
				single := serve(t, last, "single", blocked, functions.Concurrency(2))
				stream, err := functions.ServeStream(last, "stream", func(ctx context.Context, _ string, _ func(string) error) error {
					<-ctx.Done()
					return ctx.Err()
				}, functions.Concurrency(2))
				if err != nil {
					t.Fatal(err)
				}
				work := func() int {
					a, b := single.Stats(), stream.Stats()
					return a.Running + a.Waiting + b.Running + b.Waiting
				}
				var second func(context.Context) error
				serve(t, middle, "first", func(ctx context.Context, _ string) (string, error) { return "", second(ctx) })
				first := caller[string, string](t, net.Node(0), "first")
				try := func(what string, do func(context.Context) error) {
					second = do
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					const calls = 3 // one call is queued
					done := make(chan struct{}, calls)
					for range calls {
						go func() { first.Call(ctx, "x"); done <- struct{}{} }()
					}
					net.WaitFor(what+" is in flight", func() bool { return work() == calls })
					cancel()
					gaveUp := time.Now()
					for range calls {
						<-done
					}
					net.WaitFor(what+" has returned", func() bool { return work() == 0 })
					if took := time.Since(gaveUp); took > 100*time.Millisecond {
						t.Errorf("%s returned %v after the outer call was canceled", what, took)
					}
				}
				for what, form := range forms {
					name := "single"
					if what == "CallStream" {
						name = "stream"
					}
					plain := caller[string, string](t, middle, name)
					hedged := caller[string, string](t, middle, name, functions.Idempotent(), functions.Hedge(time.Millisecond))
					try(what, func(ctx context.Context) error { return form(ctx, plain) })
					try("a hedged "+what, func(ctx context.Context) error { return form(ctx, hedged) })
				}
				try("CallJSON", func(ctx context.Context) (err error) {
					for _, err = range functions.CallJSON(ctx, middle, "single", "x") {
					}
					return err
				})
			})
		})
	}
}

// A nested call is canceled regardless of how the outer call is interrupted.
func TestNestedCallIsCanceledWithOuterCall(t *testing.T) {
	for _, c := range []struct {
		what string
		end  func(net *testnet.Sim, first *functions.Handler)
		most time.Duration
	}{
		{"the caller is killed", func(net *testnet.Sim, _ *functions.Handler) { net.Kill(0) }, time.Second},
		{"the caller has no power", func(net *testnet.Sim, _ *functions.Handler) { net.PowerOff(0) }, 7 * time.Second},
		{"the caller's node is closed", func(net *testnet.Sim, _ *functions.Handler) { net.Close(0) }, time.Second},
		{"the function's node is killed", func(net *testnet.Sim, _ *functions.Handler) { net.Kill(1) }, time.Second},
		{"the function's node is closed", func(net *testnet.Sim, _ *functions.Handler) { net.Close(1) }, 8 * time.Second},
		{"the function is withdrawn", func(_ *testnet.Sim, first *functions.Handler) {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			first.CloseWithin(ctx)
		}, 2 * time.Second},
	} {
		t.Run(c.what, func(t *testing.T) {
			simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
				last := serve(t, net.Node(2), "last", func(ctx context.Context, s string) (string, error) {
					if s == "wait" {
						<-ctx.Done()
					}
					return s, ctx.Err()
				})
				second := caller[string, string](t, net.Node(1), "last")
				h := serve(t, net.Node(1), "first", second.Call)
				first := caller[string, string](t, net.Node(0), "first", functions.Timeout(10*time.Minute))
				// the first call takes a different path, because it waits for the link
				if _, err := first.Call(t.Context(), "x"); err != nil {
					t.Fatal(err)
				}
				done := make(chan struct{})
				go func() { first.Call(t.Context(), "wait"); close(done) }()
				net.WaitFor("the nested call runs", func() bool { return last.Stats().Running == 1 })
				started := time.Now()
				c.end(net, h)
				net.WaitFor("the nested call has returned", func() bool { return last.Stats().Running == 0 })
				if took := time.Since(started); took > c.most {
					t.Errorf("the nested call returned after %v", took)
				}
				<-done
			})
		})
	}
}

// The running functions of a closing node complete, even if they make local or remote calls.
func TestFunctionsOfAClosingNodeCallOthers(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			simulated(t, nodes, func(t *testing.T, net *testnet.Sim) {
				serve(t, net.Node(nodes-1), "last", echo)
				second := caller[string, string](t, net.Node(nodes/2), "last")
				h := serve(t, net.Node(nodes/2), "first", func(ctx context.Context, s string) (string, error) {
					time.Sleep(time.Second)
					return second.Call(ctx, s)
				})
				first := caller[string, string](t, net.Node(0), "first")
				done := make(chan error, 1)
				go func() { _, err := first.Call(t.Context(), "x"); done <- err }()
				net.WaitFor("the function runs", func() bool { return h.Stats().Running == 1 })
				started := time.Now()
				net.Close(nodes / 2)
				if took := time.Since(started); took > 2*time.Second {
					t.Errorf("Close took %v", took)
				}
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// A function that ignores its context does not block the node's Close for the duration of its nested calls.
func TestNodeClosesDuringCallsWithoutAContext(t *testing.T) {
	for _, served := range []bool{true, false} {
		t.Run(fmt.Sprint("served ", served), func(t *testing.T) {
			simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
				if served {
					serve(t, net.Node(1), "last", blocked)
				}
				second := caller[string, string](t, net.Node(0), "last", functions.Timeout(time.Hour))
				result := make(chan error, 1)
				h := serve(t, net.Node(0), "first", func(_ context.Context, s string) (string, error) {
					_, err := second.Call(context.Background(), s)
					result <- err
					return s, err
				})
				go caller[string, string](t, net.Node(1), "first").Call(t.Context(), "x")
				net.WaitFor("the function runs", func() bool { return h.Stats().Running == 1 })
				time.Sleep(time.Second)
				started := time.Now()
				net.Close(0)
				if took := time.Since(started); took > 10*time.Second {
					t.Errorf("Close took %v", took)
				}
				want := functions.ErrNotBegun
				if served {
					want = functions.ErrOutcomeUnknown
				}
				if err := <-result; !errors.Is(err, want) {
					t.Errorf("nested call: %v", err)
				}
			})
		})
	}
}
