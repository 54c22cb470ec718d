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
	"github.com/mosaik-go/mosaik/testnet"
)

func greet(ctx context.Context, name string) (string, error) {
	from, _ := functions.From(ctx)
	return fmt.Sprintf("hello %s from %s", name, from.ID().Short()), nil
}

// spec: functions/smoke/call_round_trip
func TestCall(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "greet", greet)
		for _, node := range net.Nodes() { // a local and a remote caller
			c := caller[string, string](t, node, "greet")
			got, err := c.Call(t.Context(), "ann")
			if want := "hello ann from " + node.ID().Short(); err != nil || got != want {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		}
		if n := h.Stats().Served; n != 2 {
			t.Errorf("%d calls were served", n)
		}
	})
}

type quota struct{ Left int }

func (q quota) Error() string { return fmt.Sprint("left: ", q.Left) }

// spec: functions/smoke/application_error_is_typed
func TestErrors(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", func(_ context.Context, kind string) (int, error) {
			switch kind {
			case "typed":
				return 0, functions.Errorf(functions.ResourceExhausted, "enough: %w", quota{3})
			case "panic":
				panic("oops")
			case "plain":
				return 0, errors.New("plain")
			case "late":
				return 0, fmt.Errorf("a step: %w", context.DeadlineExceeded)
			}
			return 1, nil
		}, functions.Details[quota]())
		c := caller[string, int](t, net.Node(1), "f", functions.Details[quota]())
		for kind, want := range map[string]functions.Code{"typed": functions.ResourceExhausted, "panic": functions.Internal, "plain": functions.Unknown, "late": functions.DeadlineExceeded} {
			_, err := c.Call(t.Context(), kind)
			e, ok := errors.AsType[*functions.Error](err)
			if !ok || e.Code != want {
				t.Errorf("%s: %v", kind, err)
			}
			if errors.Is(err, context.DeadlineExceeded) != (kind == "late") {
				t.Errorf("%s: wrong match with DeadlineExceeded: %v", kind, err)
			}
			if q, ok := errors.AsType[quota](err); kind == "typed" && (!ok || q.Left != 3) {
				t.Errorf("details are %v", q)
			}
		}
		if n, err := c.Call(t.Context(), ""); n != 1 || err != nil {
			t.Errorf("after a panic: %d, %v", n, err)
		}
	})
}

// The caller's deadline and cancellation reach the function. If a handler crashes, the outcome is unknown, and an
// idempotent call is retried.
func TestDeadlineAndCancellationPropagate(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		ended := make(chan time.Duration, 10)
		slow := func(ctx context.Context, _ string) (string, error) {
			started := time.Now()
			<-ctx.Done()
			ended <- time.Since(started)
			return "", ctx.Err()
		}
		serve(t, net.Node(0), "slow", slow)
		c := caller[string, string](t, net.Node(1), "slow")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := c.Call(ctx, ""); !errors.Is(err, functions.ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the deadline: %v", err)
		}
		if took := <-ended; took > 3100*time.Millisecond {
			t.Errorf("the function ran for %v", took)
		}
		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		c.Call(ctx, "")
		if took := <-ended; took > 1100*time.Millisecond {
			t.Errorf("after the cancellation the function ran for %v", took)
		}

		both := func(i int) func(context.Context, string) (int, error) {
			return func(ctx context.Context, _ string) (int, error) {
				if i == 2 {
					<-ctx.Done() // until the node is killed
				}
				return i, nil
			}
		}
		serve(t, net.Node(2), "where", both(2))
		once := caller[string, int](t, net.Node(1), "where")
		again := caller[string, int](t, net.Node(1), "where", functions.Idempotent())
		results := make(chan error, 2)
		for _, c := range []*functions.Caller[string, int]{once, again} {
			go func() {
				_, err := c.Call(t.Context(), "")
				results <- err
			}()
		}
		time.Sleep(time.Second)
		serve(t, net.Node(3), "where", both(3))
		time.Sleep(time.Second)
		net.Kill(2)
		first, second := <-results, <-results
		if first == nil {
			first, second = second, first
		}
		if !errors.Is(first, functions.ErrOutcomeUnknown) || second != nil {
			t.Errorf("after a crash: %v and %v", first, second)
		}
	})
}

// Large messages arrive intact, and a streaming function blocks while the caller does not consume its items.
func TestLargeMessagesAndStreamBackpressure(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "double", func(_ context.Context, s string) (string, error) { return s + s, nil })
		double := caller[string, string](t, net.Node(1), "double")
		text := strings.Repeat("0123456789", 150_000)
		if got, err := double.Call(t.Context(), text); err != nil || got != text+text {
			t.Errorf("received %d bytes, %v", len(got), err)
		}
		if _, err := double.Call(t.Context(), strings.Repeat("x", functions.MaxBytes)); !errors.Is(err, functions.ErrNotBegun) {
			t.Errorf("oversized request: %v", err)
		}
		if _, err := double.Call(t.Context(), strings.Repeat("x", functions.MaxBytes-100)); err == nil {
			t.Error("an oversized response was delivered")
		}

		var sent atomic.Int64
		if _, err := functions.ServeStream(net.Node(0), "count", func(ctx context.Context, n int, send func(string) error) error {
			for range n {
				if err := send(text[:100_000]); err != nil {
					return err
				}
				sent.Add(1)
			}
			return errors.New("that is all")
		}); err != nil {
			t.Fatal(err)
		}
		count := caller[int, string](t, net.Node(1), "count")
		got := 0
		for s, err := range count.CallStream(t.Context(), 50) {
			if err != nil {
				if e, ok := errors.AsType[*functions.Error](err); !ok || e.Message != "that is all" {
					t.Error(err)
				}
				break
			}
			if len(s) != 100_000 {
				t.Fatal("an item has the wrong length")
			}
			got++
			if got == 1 {
				time.Sleep(10 * time.Second)
				if n := sent.Load(); n > 20 {
					t.Errorf("%d items were sent to a caller that consumed one", n)
				}
			}
		}
		if got != 50 {
			t.Errorf("received %d items", got)
		}
		if _, err := caller[int, string](t, net.Node(1), "count").Call(t.Context(), 1); !errors.Is(err, functions.ErrNotBegun) {
			t.Errorf("Call of a streaming function: %v", err)
		}
	})
}

// A node that shuts down gracefully lets its functions complete and delivers their responses, including large
// responses.
func TestClosingNodeDeliversResponses(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 20 * time.Millisecond, Bandwidth: 10 << 20})
		h := serve(t, net.Node(0), "f", func(_ context.Context, n int) (string, error) {
			time.Sleep(500 * time.Millisecond)
			return strings.Repeat("x", n), nil
		})
		c := caller[int, string](t, net.Node(1), "f")
		results := make(chan error, 10)
		for i := range cap(results) {
			go func() {
				got, err := c.Call(t.Context(), i*50_000)
				if err == nil && len(got) != i*50_000 {
					err = fmt.Errorf("received %d bytes", len(got))
				}
				results <- err
			}()
		}
		net.WaitFor("all calls run", func() bool { return h.Stats().Running == cap(results) })
		net.Close(0)
		for range cap(results) {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}

// A call whose request was not sent completely has not started. After a crash it fails over to another handler, and
// after its deadline the error is ErrNotBegun.
func TestPartialRequestIsNotBegun(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: time.Millisecond, Bandwidth: 1 << 20})
		length := func(_ context.Context, s string) (int, error) { return len(s), nil }
		serve(t, net.Node(0), "length", length)
		c := caller[string, int](t, net.Node(1), "length")
		available(t, c, 1)
		long := strings.Repeat("x", 4_000_000) // takes 4 s
		if _, err := call(t, time.Second, c, long); !errors.Is(err, functions.ErrNotBegun) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a request that could not be sent in time: %v", err)
		}
		result := make(chan error, 1)
		go func() {
			n, err := c.Call(t.Context(), long)
			if err == nil && n != len(long) {
				err = errors.New("wrong length")
			}
			result <- err
		}()
		time.Sleep(time.Second)
		serve(t, net.Node(2), "length", length)
		available(t, c, 2)
		net.Kill(0)
		if err := <-result; err != nil {
			t.Errorf("after a crash: %v", err)
		}
	})
}

// If the only handler crashes during an idempotent call, the outcome is unknown, because the function may have run.
func TestIdempotentCallAfterCrashHasUnknownOutcome(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", blocked)
		results := make(chan error, 2)
		for _, opt := range []functions.Option{functions.Idempotent(), functions.Hedge(time.Millisecond)} {
			c := caller[string, string](t, net.Node(1), "f", functions.Idempotent(), opt)
			available(t, c, 1)
			go func() {
				_, err := call(t, 5*time.Second, c, "x")
				results <- err
			}()
		}
		net.WaitFor("both calls run", func() bool { return h.Stats().Running == 2 })
		net.Kill(0)
		for range 2 {
			if err := <-results; !errors.Is(err, functions.ErrOutcomeUnknown) || errors.Is(err, functions.ErrNotBegun) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
		}
	})
}

// Canceling the caller's context stops a stream, even if items arrive faster than the caller consumes them.
func TestContextCancelsStream(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		ended := make(chan error, 2)
		if _, err := functions.ServeStream(net.Node(0), "endless", func(_ context.Context, _ string, send func(string) error) error {
			for {
				if err := send("x"); err != nil {
					ended <- err
					return err
				}
			}
		}); err != nil {
			t.Fatal(err)
		}
		for i, node := range net.Nodes() {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)
			started := time.Now()
			var last error
			for _, err := range caller[string, string](t, node, "endless").CallStream(ctx, "") {
				last = err
				if time.Since(started) > 10*time.Second {
					break
				}
				time.Sleep(time.Millisecond)
			}
			if took := time.Since(started); took > 1100*time.Millisecond || !errors.Is(last, functions.ErrOutcomeUnknown) || !errors.Is(last, context.Canceled) {
				t.Errorf("from node %d: after %v: %v", i, took, last)
			}
			<-ended
		}
	})
}

// Existing callers can decode the responses of a function that is served again with a different type.
func TestResponseTypeChanges(t *testing.T) {
	type plain struct{ N int }
	type named struct {
		Name string
		N    int
	}
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		c := caller[string, plain](t, net.Node(1), "f")
		for i := range 4 {
			var h *functions.Handler
			if i%2 == 0 {
				h = serve(t, net.Node(0), "f", func(context.Context, string) (named, error) { return named{"n", i}, nil })
			} else {
				h = serve(t, net.Node(0), "f", func(context.Context, string) (plain, error) { return plain{i}, nil })
			}
			if got, err := c.Call(t.Context(), ""); err != nil || got.N != i {
				t.Errorf("call %d: %v, %v", i, got, err)
			}
			for got, err := range functions.CallJSON(t.Context(), net.Node(1), "f", "") {
				if err != nil || !strings.Contains(got, "N") {
					t.Errorf("call %d with CallJSON: %s, %v", i, got, err)
				}
			}
			h.Close()
		}
	})
}

// Responses that are in flight when the function is served again with a different type are decoded with their original
// type.
func TestTypesChangeDuringCalls(t *testing.T) {
	type before struct {
		A, B int
		Text string
	}
	type after struct {
		B, A int
		Text string
	}
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: time.Millisecond, Bandwidth: 1 << 20})
		release, item := make(chan struct{}), strings.Repeat("x", 3<<20)
		c := caller[string, before](t, net.Node(1), "f")
		var work sync.WaitGroup
		ask := func(s string) {
			work.Go(func() {
				if r, err := c.Call(t.Context(), s); err != nil || r.A != 1 || r.B != 2 {
					t.Errorf("%s: got %d, %d, %v", s, r.A, r.B, err)
				}
			})
		}
		for range 2 {
			old := serve(t, net.Node(0), "f", func(_ context.Context, s string) (before, error) {
				if s == "wait" {
					<-release
				}
				return before{1, 2, item}, nil
			})
			ask("long")
			net.WaitFor("the large response is in flight", func() bool { return old.Stats().Served == 1 })
			ask("wait")
			net.WaitFor("a call runs", func() bool { return old.Stats().Running == 1 })
			work.Go(func() { old.Close() })
			synctest.Wait()
			next := serve(t, net.Node(0), "f", func(context.Context, string) (after, error) { return after{A: 1, B: 2}, nil })
			ask("short")
			time.Sleep(100 * time.Millisecond)
			release <- struct{}{}
			work.Wait()
			next.Close()
		}
	})
}

// A function may send items, including large items, from several goroutines. A send after the function has returned
// fails without affecting the stream.
func TestConcurrentSends(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		late := make(chan error, 1)
		if _, err := functions.ServeStream(net.Node(0), "many", func(_ context.Context, n int, send func(string) error) error {
			var work sync.WaitGroup
			for range n {
				work.Go(func() {
					if err := send(strings.Repeat("x", 100_000)); err != nil {
						t.Error(err)
					}
				})
			}
			work.Wait()
			go func() {
				for {
					if err := send("late"); err != nil {
						late <- err
						return
					}
				}
			}()
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for _, node := range net.Nodes() {
			got := 0
			for s, err := range caller[int, string](t, node, "many").CallStream(t.Context(), 30) {
				if err != nil {
					t.Fatalf("after %d items: %v", got, err)
				}
				if s != "late" {
					got++
				}
			}
			if got != 30 {
				t.Errorf("received %d items", got)
			}
			<-late
		}
	})
}

// A panic in the loop over a stream cancels the function, whether it is local or remote.
func TestPanicInLoopCancelsStream(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h, err := functions.ServeStream(net.Node(0), "f", func(ctx context.Context, _ string, send func(string) error) error {
			if err := send("x"); err != nil {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, node := range net.Nodes() {
			c := caller[string, string](t, node, "f")
			func() {
				defer func() { recover() }()
				for range c.CallStream(t.Context(), "") {
					panic("x")
				}
			}()
			net.WaitFor("the function has returned", func() bool { return h.Stats().Running == 0 })
		}
	})
}

// Callers find a handler that is created concurrently with them.
func TestCallersFindConcurrentlyCreatedHandler(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		for i := range 300 {
			name := fmt.Sprint(i)
			var h *functions.Handler
			callers := make([]*functions.Caller[string, string], 20)
			var opening sync.WaitGroup
			for i := range callers {
				opening.Go(func() { callers[i] = caller[string, string](t, net.Node(0), name) })
			}
			opening.Go(func() { h = serve(t, net.Node(0), name, echo) })
			opening.Wait()
			for _, c := range callers {
				available(t, c, 1)
				c.Close()
			}
			h.Close()
		}
	})
}
