package functions_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// The tests in this file are regression tests for the defects N3 to N12, which were found in another implementation of
// the same design.

// A panic fails only its own call. The same holds for runtime.Goexit, which t.Fatal calls.
//
// newer defect: N3
func TestPanicFailsOnlyItsCall(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		release := make(chan struct{})
		h := serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) {
			switch s {
			case "panic":
				panic(s)
			case "exit":
				runtime.Goexit()
			}
			<-release
			return s, nil
		})
		other := serve(t, net.Node(0), "g", echo)
		f, g := caller[string, string](t, net.Node(1), "f"), caller[string, string](t, net.Node(1), "g")
		inFlight := make(chan error, 1)
		go func() { _, err := f.Call(t.Context(), "x"); inFlight <- err }()
		net.WaitFor("a call runs", func() bool { return h.Stats().Running == 1 })
		for i := range 10 {
			how := []string{"panic", "exit"}[i%2]
			if e, ok := errors.AsType[*functions.Error](func() error { _, err := f.Call(t.Context(), how); return err }()); !ok || e.Code != functions.Internal {
				t.Errorf("%s: the error is %v", how, e)
			}
		}
		if st := h.Stats(); st.Running != 1 || st.Failed != 10 {
			t.Errorf("stats after the failures: %+v", st)
		}
		if _, err := g.Call(t.Context(), "x"); err != nil || other.Stats().Served != 1 {
			t.Errorf("another function: %v", err)
		}
		close(release)
		if err := <-inFlight; err != nil {
			t.Errorf("the call in flight: %v", err)
		}
	})
}

// A call whose handler is lost is retried only if the function is idempotent. A call whose handler closes gracefully
// gets its response.
//
// newer defect: N4
func TestCallsRunAtMostOnce(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		var begun [2]atomic.Int64
		serveOn := func(i int) *functions.Handler {
			return serve(t, net.Node(i), "f", func(_ context.Context, s string) (string, error) {
				begun[i].Add(1)
				time.Sleep(3 * time.Second)
				return s, nil
			})
		}
		first := serveOn(0)
		once, again := caller[string, string](t, net.Node(2), "f"), caller[string, string](t, net.Node(2), "f", functions.Idempotent())
		start := func(c *functions.Caller[string, string]) <-chan error {
			done := make(chan error, 1)
			before := begun[0].Load()
			go func() { _, err := c.Call(t.Context(), "x"); done <- err }()
			net.WaitFor("the call has started", func() bool { return begun[0].Load() == before+1 })
			return done
		}
		graceful := start(once)
		first.Close()
		if err := <-graceful; err != nil {
			t.Errorf("a call whose handler was closed gracefully: %v", err)
		}
		serveOn(0)
		lost, repeated := start(once), start(again)
		serveOn(1)
		available(t, once, 2)
		net.Kill(0)
		if err := <-lost; !errors.Is(err, functions.ErrOutcomeUnknown) {
			t.Errorf("a call whose handler was lost: %v", err)
		}
		if err := <-repeated; err != nil {
			t.Errorf("an idempotent call whose handler was lost: %v", err)
		}
		if n := begun[1].Load(); n != 1 {
			t.Errorf("the other handler was called %d times, want once", n)
		}
	})
}

// If the nearest handler becomes unresponsive, calls fail over within seconds, and hedged calls fail over immediately.
//
// newer defect: N5
func TestFailoverFromUnresponsiveHandler(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", echo)
		serve(t, net.Node(1), "f", echo)
		net.SetLink(1, 2, testnet.Link{Delay: 5 * time.Millisecond})
		plain := caller[string, string](t, net.Node(2), "f", functions.Nearest())
		hedged := caller[string, string](t, net.Node(2), "f", functions.Nearest(), functions.Idempotent(), functions.Hedge(20*time.Millisecond))
		available(t, plain, 2)
		for range 5 {
			if _, err := hedged.Call(t.Context(), "x"); err != nil {
				t.Fatal(err)
			}
		}
		net.PowerOff(0)
		silent := time.Now()
		if _, err := hedged.Call(t.Context(), "x"); err != nil || time.Since(silent) > 50*time.Millisecond {
			t.Errorf("a hedged call took %v: %v", time.Since(silent), err)
		}
		for {
			_, err := call(t, time.Second, plain, "x")
			if err == nil {
				break
			}
			if !errors.Is(err, functions.ErrOutcomeUnknown) {
				t.Errorf("while the handler is unresponsive: %v", err)
			}
		}
		if took := time.Since(silent); took > 7*time.Second {
			t.Errorf("calls went to the other handler after %v", took)
		}
	})
}

// Callers neither flood a full handler with retries nor leave it idle: the throughput is close to what its concurrency
// limit allows.
//
// newer defect: N6
func TestFullHandlerIsKeptBusy(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) {
			time.Sleep(10 * time.Millisecond)
			return s, nil
		}, functions.Concurrency(4), functions.Queue(4))
		c := caller[string, string](t, net.Node(1), "f")
		available(t, c, 1)
		started := time.Now()
		var work sync.WaitGroup
		for range 1000 {
			work.Go(func() {
				if _, err := c.Call(t.Context(), "x"); err != nil {
					t.Error(err)
				}
			})
		}
		work.Wait()
		if took := time.Since(started); took > 4*time.Second { // 2.5 s if no slot is ever idle
			t.Errorf("1000 calls of 10 ms with a concurrency of 4 took %v", took)
		}
		if n := h.Stats().Refused; n > 2500 {
			t.Errorf("%d attempts were rejected", n)
		}
	})
}

// Equally fast handlers get equal shares of the calls, and a slow handler gets fewer.
//
// newer defect: N7
func TestCallsAreSpread(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		var hs []*functions.Handler
		for i, takes := range []time.Duration{10 * time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond} {
			hs = append(hs, serve(t, net.Node(i), "f", func(_ context.Context, s string) (string, error) {
				time.Sleep(takes)
				return s, nil
			}, functions.Concurrency(8)))
		}
		c := caller[string, string](t, net.Node(3), "f")
		available(t, c, 3)
		var work sync.WaitGroup
		for range 16 {
			work.Go(func() {
				for range 50 {
					if _, err := c.Call(t.Context(), "x"); err != nil {
						t.Error(err)
					}
				}
			})
		}
		work.Wait()
		a, b, slow := hs[0].Stats().Served, hs[1].Stats().Served, hs[2].Stats().Served
		if a < 200 || b < 200 || slow > 200 || slow == 0 {
			t.Errorf("two fast handlers have served %d and %d calls, a slow one %d", a, b, slow)
		}
	})
}

// A remote call takes one round trip, and a local call takes none.
//
// newer defect: N8, N9
func TestCallTakesOneRoundTrip(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 100 * time.Millisecond})
		serve(t, net.Node(0), "f", echo)
		for i, want := range []time.Duration{0, 200 * time.Millisecond} {
			c := caller[string, string](t, net.Node(i), "f")
			if _, err := c.Call(t.Context(), "x"); err != nil { // opens the link
				t.Fatal(err)
			}
			started := time.Now()
			if _, err := c.Call(t.Context(), "x"); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(started); took != want {
				t.Errorf("a call from node %d took %v, want %v", i, took, want)
			}
		}
	})
}

// Functions with the same types but different names are independent. A call with the right name but different types is
// rejected before the function runs.
//
// newer defect: N10
func TestFunctionsAreDistinguishedByNameAndType(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		upper := serve(t, net.Node(0), "upper", func(_ context.Context, s string) (string, error) { return strings.ToUpper(s), nil })
		serve(t, net.Node(0), "lower", func(_ context.Context, s string) (string, error) { return strings.ToLower(s), nil })
		for name, want := range map[string]string{"upper": "AB", "lower": "ab"} {
			if got, err := caller[string, string](t, net.Node(1), name).Call(t.Context(), "aB"); got != want || err != nil {
				t.Errorf("%s: got %q, %v", name, got, err)
			}
		}
		served := upper.Stats().Served
		if _, err := functions.Serve(net.Node(0), "upper", echo); err == nil || !strings.Contains(err.Error(), "upper") {
			t.Errorf("a second function of that name on the node: %v", err)
		}
		for _, node := range net.Nodes() {
			_, request := caller[int, string](t, node, "upper").Call(t.Context(), 1)
			_, answer := caller[string, int](t, node, "upper").Call(t.Context(), "x")
			for _, err := range []error{request, answer} {
				if !errors.Is(err, functions.ErrNotBegun) || !errors.Is(err, functions.ErrTypeMismatch) || !strings.Contains(err.Error(), "string") {
					t.Errorf("with different types: %v", err)
				}
			}
		}
		if upper.Stats().Served != served {
			t.Error("the function was called with another type")
		}
	})
}

// A concurrency slot is released when the function returns or the deadline expires, regardless of what the caller's
// node does.
//
// newer defect: N11
func TestFrozenCallerHoldsNoSlots(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", func(ctx context.Context, s string) (string, error) {
			if s == "wait" {
				<-ctx.Done()
			}
			return strings.Repeat("x", 1<<20), ctx.Err()
		}, functions.Concurrency(3))
		frozen, good := caller[string, string](t, net.Node(1), "f"), caller[string, string](t, net.Node(2), "f")
		if _, err := frozen.Call(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		var work sync.WaitGroup
		for range 3 {
			work.Go(func() {
				if _, err := call(t, 2*time.Second, frozen, "wait"); err == nil {
					t.Error("a call without a response succeeded")
				}
			})
		}
		net.WaitFor("all slots are in use", func() bool { return h.Stats().Running == 3 })
		net.Pause(1) // the node neither cancels nor reads
		started := time.Now()
		if _, err := good.Call(t.Context(), ""); err != nil || time.Since(started) > 2100*time.Millisecond {
			t.Errorf("another caller waited for %v: %v", time.Since(started), err)
		}
		work.Wait()
		net.Resume(1)
	})
}

// The metrics count each call once, by outcome, and a panic leaks no running call. The series are removed when the
// function is closed.
//
// newer defect: N12
func TestMetrics(t *testing.T) {
	simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		for range 2 {
			net.Add(mosaik.WithMetrics(reg))
		}
		net.DiscoverAll(t.Context())
		h := serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) {
			switch s {
			case "panic":
				panic(s)
			case "error":
				return "", errors.New(s)
			}
			time.Sleep(100 * time.Millisecond)
			return s, nil
		}, functions.Allow(func(p discovery.PeerInfo) bool { return !p.HasTag("stranger") }))
		c := caller[string, string](t, net.Node(1), "f")
		for _, s := range []string{"", "", "panic", "error"} {
			c.Call(t.Context(), s)
		}
		call(t, 50*time.Millisecond, c, "")
		time.Sleep(time.Second)
		if got, want := h.Stats(), (functions.HandlerStats{Served: 3, Failed: 2}); got != want {
			t.Errorf("the handler's stats are %+v, want %+v", got, want)
		}
		all, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range all {
			for _, m := range f.GetMetric() {
				name := strings.TrimPrefix(f.GetName(), "mosaik_functions_")
				got[name] += m.GetCounter().GetValue()
				if hist := m.GetHistogram(); hist != nil {
					got[name] += float64(hist.GetSampleCount())
				}
			}
		}
		for name, want := range map[string]float64{
			"handler_calls_served_total": 3, "handler_calls_failed_total": 2, "handler_calls_refused_total": 0, "handler_call_seconds": 5,
			"caller_calls_answered_total": 4, "caller_calls_unknown_total": 1, "caller_calls_failed_total": 0, "caller_call_seconds": 5,
		} {
			if got[name] != want {
				t.Errorf("%s is %v, want %v", name, got[name], want)
			}
		}
		h.Close()
		c.Close()
		if all, err = reg.Gather(); err != nil {
			t.Fatal(err)
		}
		for _, f := range all {
			if strings.HasPrefix(f.GetName(), "mosaik_functions_") {
				t.Errorf("%s still exists after Close", f.GetName())
			}
		}
	})
}
