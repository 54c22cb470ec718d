package functions_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// spec: functions/smoke/registration_is_advertised_and_removed
func TestRegistrationIsAdvertisedAndRemoved(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", echo)
		listed := func(by int) bool {
			p, ok := net.Node(by).Discovery().Catalog().Get(net.Node(0).ID())
			if by == 0 {
				p, ok = net.Node(0).Discovery().Catalog().Local(), true
			}
			return ok && len(p.Functions()) == 1
		}
		if !listed(0) {
			t.Error("the function is not in the node's own entry")
		}
		net.WaitFor("the other node lists the function", func() bool { return listed(1) })
		h.Close()
		if listed(0) {
			t.Error("a closed function is in the node's own entry")
		}
		net.WaitFor("the other node has removed the function", func() bool { return !listed(1) })
		serve(t, net.Node(0), "f", echo) // the name can be reused
	})
}

// A definition identifies a function by its name, not by its types.
//
// spec: functions/function_trait/serve_fn_round_trip, functions/function_trait/signature_override_is_respected
func TestDefinitionNamesTheFunction(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		def, other := functions.Define[string, string]("shared"), functions.Define[string, string]("other")
		c, err := def.Caller(net.Node(1))
		if err != nil {
			t.Fatal(err)
		}
		if len(net.Node(0).Discovery().Me().Functions()) != 0 {
			t.Error("a function is announced before it is served")
		}
		if _, err := other.Serve(net.Node(0), blocked); err != nil {
			t.Fatal(err)
		}
		if _, err := def.Serve(net.Node(0), echo); err != nil {
			t.Fatal(err)
		}
		if got, err := c.Call(t.Context(), "x"); got != "x" || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
		if got, err := caller[string, string](t, net.Node(1), "shared").Call(t.Context(), "y"); got != "y" || err != nil {
			t.Errorf("by name: got %q, %v", got, err)
		}
	})
}

// spec: functions/select/require_filters_handlers
func TestRequireFiltersHandlers(t *testing.T) {
	simulatedWithTags(t, []string{"blue", "red", ""}, func(t *testing.T, net *testnet.Sim) {
		blue, red := serve(t, net.Node(0), "f", echo), serve(t, net.Node(1), "f", echo)
		available(t, caller[string, string](t, net.Node(2), "f"), 2)
		for _, opt := range []functions.Option{functions.Require(hasTag("blue")), functions.Tagged("blue")} {
			c := caller[string, string](t, net.Node(2), "f", opt)
			for range 3 {
				if _, err := c.Call(t.Context(), "x"); err != nil {
					t.Fatal(err)
				}
			}
		}
		if a, b := blue.Stats().Served, red.Stats().Served; a != 6 || b != 0 {
			t.Errorf("blue has served %d calls and red %d, want 6 and 0", a, b)
		}
	})
}

// A call that is waiting for a busy handler is not sent there if the handler has lost its tag.
func TestRequireAppliesToWaitingCalls(t *testing.T) {
	simulatedWithTags(t, []string{"blue", ""}, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) {
			time.Sleep(5 * time.Second)
			return s, nil
		}, functions.Concurrency(1), functions.Queue(0))
		c := caller[string, string](t, net.Node(1), "f", functions.Tagged("blue"))
		first := make(chan error)
		go func() { _, err := c.Call(t.Context(), "x"); first <- err }()
		net.WaitFor("a call runs", func() bool { return h.Stats().Running == 1 })
		time.AfterFunc(time.Second, func() {
			if err := net.Node(0).Discovery().RemoveTags("blue"); err != nil {
				t.Error(err)
			}
		})
		if _, err := call(t, 20*time.Second, c, "x"); !errors.Is(err, functions.ErrNotBegun) {
			t.Errorf("without the tag: %v", err)
		}
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}

// If a caller is no longer allowed, its queued calls do not run and its streams are canceled.
func TestAllowAppliesToQueuedCallsAndStreams(t *testing.T) {
	simulatedWithTags(t, []string{"", "friend"}, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) {
			time.Sleep(5 * time.Second)
			return s, nil
		}, functions.Concurrency(1), functions.Allow(hasTag("friend")))
		if _, err := functions.ServeStream(net.Node(0), "ticks", func(_ context.Context, _ string, send func(string) error) error {
			for {
				if err := send("tick"); err != nil {
					return err
				}
				time.Sleep(time.Second)
			}
		}, functions.Allow(hasTag("friend"))); err != nil {
			t.Fatal(err)
		}
		c := caller[string, string](t, net.Node(1), "f")
		calls, stream := make(chan error, 2), make(chan error, 1)
		for range 2 {
			go func() { _, err := c.Call(t.Context(), "x"); calls <- err }()
		}
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for _, err := range caller[string, string](t, net.Node(1), "ticks").CallStream(ctx, "") {
				if err != nil {
					stream <- err
				}
			}
		}()
		net.WaitFor("a call waits", func() bool { return h.Stats().Waiting == 1 })
		time.Sleep(2 * time.Second)
		if err := net.Node(1).Discovery().RemoveTags("friend"); err != nil {
			t.Fatal(err)
		}
		if own, ok := errors.AsType[*functions.Error](<-stream); !ok || own.Code != functions.PermissionDenied {
			t.Errorf("the stream failed with %v", own)
		}
		if a, b := <-calls, <-calls; !errors.Is(cmp.Or(a, b), functions.ErrNotBegun) || a != nil && b != nil {
			t.Errorf("want one success and one ErrNotBegun, got %v, %v", a, b)
		}
	})
}

// A stream with long idle periods stays open until the caller's ticket expires, and is canceled soon after.
func TestStreamLastsAsLongAsTheTicket(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		i.Give(t, time.Hour, net.Node(1))
		if _, err := functions.ServeStream(net.Node(0), "ticks", func(_ context.Context, _ string, send func(string) error) error {
			for {
				if err := send("tick"); err != nil {
					return err
				}
				time.Sleep(14 * time.Minute)
			}
		}, functions.RequireCallerTicket(i)); err != nil {
			t.Fatal(err)
		}
		other, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		defer work.Wait()
		defer stop()
		work.Go(func() { // makes the handler evict unused verdicts
			c := caller[string, string](t, net.Node(2), "ticks")
			for other.Err() == nil {
				for range c.CallStream(other, "") {
				}
				time.Sleep(time.Minute)
			}
		})
		ticks, ended := 0, error(nil)
		for _, err := range caller[string, string](t, net.Node(1), "ticks").CallStream(t.Context(), "") {
			ended = err
			if err == nil {
				ticks++
			}
		}
		if own, ok := errors.AsType[*functions.Error](ended); !ok || own.Code != functions.PermissionDenied || ticks < 5 || ticks > 6 {
			t.Errorf("after %d items: %v", ticks, ended)
		}
	})
}

// spec: functions/select/failover_on_handler_drop
func TestFailoverWhenAHandlerCloses(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		first := serve(t, net.Node(0), "f", echo)
		serve(t, net.Node(1), "f", echo)
		c := caller[string, string](t, net.Node(2), "f")
		available(t, c, 2)
		first.Close()
		for range 20 {
			if _, err := call(t, 100*time.Millisecond, c, "x"); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// spec: functions/auth/handler_requires_caller_ticket
func TestHandlerRequiresCallerTicket(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		serve(t, net.Node(0), "f", echo, functions.RequireCallerTicket(i))
		c := caller[string, string](t, net.Node(1), "f")
		started := time.Now()
		_, err := call(t, 5*time.Second, c, "x")
		if !errors.Is(err, functions.ErrNotBegun) || !strings.Contains(err.Error(), "not allowed") || time.Since(started) > time.Second {
			t.Errorf("without a ticket, after %v: %v", time.Since(started), err)
		}
		i.Give(t, time.Hour, net.Node(1))
		net.WaitUntil("a call with a ticket succeeds", func() error {
			_, err := call(t, 5*time.Second, c, "x")
			return err
		})
		if took := time.Since(started); took > 5*time.Second {
			t.Errorf("the ticket took effect after %v", took)
		}
	})
}

// spec: functions/auth/caller_requires_handler_ticket
func TestCallerRequiresHandlerTicket(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		serve(t, net.Node(0), "f", echo)
		c := caller[string, string](t, net.Node(1), "f", functions.RequireTicket(i))
		if _, err := call(t, 2*time.Second, c, "x"); !errors.Is(err, functions.ErrNotBegun) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a handler without a ticket: %v", err)
		}
		i.Give(t, time.Hour, net.Node(0))
		if _, err := call(t, 5*time.Second, c, "x"); err != nil {
			t.Errorf("a handler with a ticket: %v", err)
		}
	})
}

// If only the handler requires a ticket, the nodes stay connected and the rejection names the missing ticket.
//
// spec: functions/auth/mismatched_auth_is_hard_partition
func TestMissingTicketIsReported(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		i.Give(t, time.Hour, net.Node(2))
		serve(t, net.Node(0), "f", echo, functions.RequireCallerTicket(i))
		c := caller[string, string](t, net.Node(1), "f")
		if _, err := call(t, 2*time.Second, c, "x"); !errors.Is(err, functions.ErrNotBegun) || !strings.Contains(err.Error(), "ticket") {
			t.Errorf("a caller without the ticket: %v", err)
		}
		if st := c.Status(); st.Online || len(st.Refused) != 1 || !strings.Contains(st.Reason, "ticket") {
			t.Errorf("its status is %+v", st)
		}
		if _, err := call(t, 5*time.Second, caller[string, string](t, net.Node(2), "f"), "x"); err != nil {
			t.Errorf("a caller with a ticket: %v", err)
		}
	})
}

// The status of both nodes reports the latency: the function's run time at the handler, and the total time at the
// caller.
func TestStatusReportsLatency(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) {
			time.Sleep(80 * time.Millisecond)
			return s, nil
		})
		if _, err := call(t, 5*time.Second, caller[string, string](t, net.Node(1), "f"), "x"); err != nil {
			t.Fatal(err)
		}
		for i, node := range net.Nodes() {
			if fs := node.Status().Functions; len(fs) != 1 || fs[0].P50 < 80 || fs[0].P99 != fs[0].P50 || fs[0].P99 > 1000 {
				t.Errorf("node %d has %+v", i, fs)
			}
		}
	})
}

// The status of a caller and the status of its node each report a rejected stream once.
func TestStatusReportsRejectedStream(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		if _, err := functions.ServeStream(net.Node(0), "f", func(context.Context, string, func(string) error) error {
			return nil
		}, functions.RequireCallerTicket(tickettest.New("i"))); err != nil {
			t.Fatal(err)
		}
		c := caller[string, string](t, net.Node(1), "f")
		for _, err := range c.CallStream(t.Context(), "x") {
			if !errors.Is(err, functions.ErrNotBegun) {
				t.Errorf("without a ticket: %v", err)
			}
		}
		if st := c.Status(); st.Online || len(st.Refused) != 1 || !strings.Contains(st.Reason, "ticket") {
			t.Errorf("the caller's status is %+v", st)
		}
		if fs := net.Node(1).Status().Functions; len(fs) != 1 || fs[0].Online || fs[0].Failed != 1 || !strings.Contains(fs[0].Reason, "ticket") {
			t.Errorf("the node's status has %+v", fs)
		}
	})
}

// spec: functions/capacity/capacity_exhaustion_is_rejected, functions/capacity/capacity_exhaustion_fails_over
func TestCapacityExhaustion(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		slow := func(_ context.Context, s string) (string, error) {
			time.Sleep(6 * time.Second)
			return s, nil
		}
		full := serve(t, net.Node(0), "f", slow, functions.Concurrency(1), functions.Queue(0))
		c := caller[string, string](t, net.Node(2), "f")
		results := make(chan error, 2)
		first := func() { _, err := call(t, 10*time.Second, c, "x"); results <- err }
		go first()
		net.WaitFor("the first call runs", func() bool { return full.Stats().Running == 1 })
		_, err := call(t, 2*time.Second, c, "x")
		// The outcome is unknown if the deadline passes while a retry is in flight.
		busy := errors.Is(err, functions.ErrNotBegun) && strings.Contains(err.Error(), "busy")
		if !errors.Is(err, context.DeadlineExceeded) || !busy && !errors.Is(err, functions.ErrOutcomeUnknown) {
			t.Errorf("a call to a full handler: %v", err)
		}
		if n := full.Stats().Refused; n == 0 || n > 20 {
			t.Errorf("the handler rejected %d attempts in 2 s", n)
		}
		go first() // blocks until the second handler appears
		serve(t, net.Node(1), "f", slow, functions.Concurrency(1), functions.Queue(0))
		for range 2 {
			if err := <-results; err != nil {
				t.Errorf("with a second handler: %v", err)
			}
		}
	})
}

// spec: functions/timeout/no_handler_is_unavailable
func TestNoHandler(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		c := caller[string, string](t, net.Node(1), "f", functions.Timeout(2*time.Second))
		started := time.Now()
		_, err := c.Call(t.Context(), "x")
		if !errors.Is(err, functions.ErrNotBegun) || !strings.Contains(err.Error(), "no node serves") || time.Since(started) != 2*time.Second {
			t.Errorf("after %v: %v", time.Since(started), err)
		}
	})
}

// spec: functions/timeout/call_waits_for_late_handler
func TestCallWaitsForLateHandler(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		c := caller[string, string](t, net.Node(1), "f")
		done := make(chan error)
		go func() { _, err := call(t, 5*time.Second, c, "x"); done <- err }()
		time.Sleep(2 * time.Second)
		serve(t, net.Node(0), "f", echo)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// spec: functions/timeout/slow_handler_times_out
func TestSlowHandler(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", blocked)
		started := time.Now()
		_, err := call(t, 2*time.Second, caller[string, string](t, net.Node(1), "f"), "x")
		if !errors.Is(err, functions.ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) || time.Since(started) != 2*time.Second {
			t.Errorf("after %v: %v", time.Since(started), err)
		}
		net.WaitFor("the function has returned", func() bool { return h.Stats().Running == 0 })
	})
}

// spec: functions/unknown_peer/unknown_caller_triggers_catalog_sync
func TestUnknownCallerBecomesKnown(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", greet, functions.Allow(hasTag("friend")))
		late := net.Add()
		if err := late.Discovery().AddTags("friend"); err != nil {
			t.Fatal(err)
		}
		if err := node.Of(late).Agent.ApplyEntry(node.Of(net.Node(0)).Agent.MarshalEntry()); err != nil {
			t.Fatal(err)
		}
		if _, known := net.Node(0).Discovery().Catalog().Get(late.ID()); known {
			t.Fatal("the handler's node knows the caller before the call")
		}
		c := caller[string, string](t, late, "f")
		if got, err := call(t, 5*time.Second, c, "ann"); err != nil || !strings.HasSuffix(got, late.ID().Short()) {
			t.Errorf("got %q, %v", got, err)
		}
		if _, known := net.Node(0).Discovery().Catalog().Get(late.ID()); !known || h.Stats().Served != 1 {
			t.Errorf("known %v, %+v", known, h.Stats())
		}
	})
}

// spec: functions/when/available_minimum_of, functions/when/online_when_condition
func TestWhen(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := caller[string, string](t, net.Node(2), "f")
		w := c.When()
		within(t, time.Second, "offline without a handler", w.Offline)
		first := serve(t, net.Node(0), "f", echo)
		within(t, 5*time.Second, "online with a handler", w.Online)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if err := w.Available(ctx, 2); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("two are available with one handler: %v", err)
		}
		second := serve(t, net.Node(1), "f", echo)
		available(t, c, 2)
		first.Close()
		second.Close()
		within(t, 5*time.Second, "offline again", w.Offline)
		c.Close()
		if err := w.Online(t.Context()); !errors.Is(err, functions.ErrClosed) {
			t.Errorf("Online of a closed caller: %v", err)
		}
	})
}

// spec: functions/declare/declared_round_trip, functions/declare/declared_application_error,
// functions/declare/split_declarations_interoperate, functions/declare/declared_ticket_authorization
func TestDeclared(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		opts := []functions.Option{functions.Details[quota](), functions.RequireTicket(i)}
		def := functions.Define[int, int]("half", opts...)
		split := functions.Define[int, int]("half", opts...) // in another program
		if _, err := def.Serve(net.Node(0), func(_ context.Context, n int) (int, error) {
			if n%2 != 0 {
				return 0, quota{n}
			}
			return n / 2, nil
		}); err != nil {
			t.Fatal(err)
		}
		i.Give(t, time.Hour, net.Node(0), net.Node(1))
		for _, d := range []functions.Def[int, int]{def, split} {
			c, err := d.Caller(net.Node(1))
			if err != nil {
				t.Fatal(err)
			}
			if n, err := call(t, 5*time.Second, c, 8); n != 4 || err != nil {
				t.Errorf("got %d, %v", n, err)
			}
			if q, ok := errors.AsType[quota](func() error { _, err := c.Call(t.Context(), 7); return err }()); !ok || q.Left != 7 {
				t.Errorf("the function's error is %v, %v", q, ok)
			}
		}
		without, err := def.Caller(net.Node(2))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := call(t, 5*time.Second, without, 8); !errors.Is(err, functions.ErrNotBegun) || !strings.Contains(err.Error(), "ticket") {
			t.Errorf("without a ticket: %v", err)
		}
	})
}

// An idle stream is canceled when its caller is no longer allowed, and both sides report the reason. A running unary
// call completes.
func TestIdleStreamIsCanceledWhenTicketIsRemoved(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		i.Give(t, time.Hour, net.Node(1))
		h, err := functions.ServeStream(net.Node(0), "silent", func(ctx context.Context, _ string, _ func(string) error) error {
			<-ctx.Done()
			return ctx.Err()
		}, functions.RequireCallerTicket(i))
		if err != nil {
			t.Fatal(err)
		}
		slow := serve(t, net.Node(0), "slow", func(_ context.Context, s string) (string, error) {
			time.Sleep(10 * time.Second)
			return s, nil
		}, functions.RequireCallerTicket(i))
		stream, call := make(chan error, 1), make(chan error, 1)
		go func() {
			var last error
			for _, err := range caller[string, string](t, net.Node(1), "silent").CallStream(t.Context(), "") {
				last = err
			}
			stream <- last
		}()
		go func() {
			_, err := caller[string, string](t, net.Node(1), "slow").Call(t.Context(), "x")
			call <- err
		}()
		net.WaitFor("both run", func() bool { return h.Stats().Running == 1 && slow.Stats().Running == 1 })
		started := time.Now()
		net.Node(1).Discovery().RemoveTicketsOf(i.Class())
		if own, ok := errors.AsType[*functions.Error](<-stream); !ok || own.Code != functions.PermissionDenied || !strings.Contains(own.Error(), "has no ticket of class") {
			t.Errorf("the stream failed with %v", own)
		}
		if took := time.Since(started); took > time.Second {
			t.Errorf("the stream was canceled after %v", took)
		}
		if s := h.Status(); len(s.Refused) != 1 || !strings.Contains(fmt.Sprint(s.Refused[net.Node(1).ID()]), "has no ticket of class") {
			t.Errorf("the handler's status is %+v", s)
		}
		if err := <-call; err != nil {
			t.Errorf("the running call failed with %v", err)
		}
	})
}

// A caller's status reports the handlers that it rejects, with the reason.
func TestHandlersWithoutTicket(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		i := tickettest.New("i")
		serve(t, net.Node(0), "f", func(_ context.Context, s string) (string, error) { return s, nil })
		c := caller[string, string](t, net.Node(1), "f", functions.RequireTicket(i))
		net.WaitFor("the reason", func() bool {
			s := c.Status()
			return !s.Online && strings.Contains(s.Reason, "has no ticket of class") && s.Refused[net.Node(0).ID()] != nil
		})
		i.Give(t, time.Hour, net.Node(0))
		net.WaitFor("the handler", func() bool { s := c.Status(); return s.Online && len(s.Refused) == 0 })
	})
}
