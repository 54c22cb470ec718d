package collections_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
)

// callbackBug makes the named callback fail once.
type callbackBug struct {
	callback string
	fail     func()
}

// armedBug is global, because the methods of fragile have no other state. Only TestCallbackPanics sets it.
var armedBug atomic.Pointer[callbackBug]

func hitBug(callback string) {
	if b := armedBug.Load(); b != nil && b.callback == callback && armedBug.CompareAndSwap(b, nil) {
		b.fail()
	}
}

// fragile has its own encoding, and cannot decode zero.
type fragile int

func (f fragile) MarshalBinary() ([]byte, error) {
	hitBug("encoder")
	return make([]byte, f), nil
}

func (f *fragile) UnmarshalBinary(b []byte) error {
	if !bytes.Contains(debug.Stack(), []byte("CheckDecodes")) { // the bug is for the readers, so it spares the check of a write
		hitBug("decoder")
	}
	*f = fragile(len(b) + int(b[0]))
	return nil
}

// boxed is fragile as a struct, because only a struct uses its binary methods for JSON values.
type boxed struct{ f fragile }

func (x boxed) MarshalBinary() ([]byte, error)  { return x.f.MarshalBinary() }
func (x *boxed) UnmarshalBinary(b []byte) error { return x.f.UnmarshalBinary(b) }

type fragileValidator struct{ tickets.Validator }

func (fragileValidator) Revision() uint64   { hitBug("Revision"); return 0 }
func (fragileValidator) Warnings() []string { hitBug("Warnings"); return nil }

func (v fragileValidator) Validate(ctx context.Context, data []byte, s tickets.Subject) (tickets.Expiration, error) {
	hitBug("Validate")
	return v.Validator.Validate(ctx, data, s)
}

type (
	fragileProvider struct{ noop.TracerProvider }
	fragileTracer   struct{ noop.Tracer }
	fragileSpan     struct{ noop.Span }
)

func (fragileProvider) Tracer(string, ...trace.TracerOption) trace.Tracer { return fragileTracer{} }
func (fragileSpan) End(...trace.SpanEndOption)                            { hitBug("End") }

func (fragileTracer) Start(ctx context.Context, _ string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	hitBug("Start")
	return ctx, fragileSpan{}
}

// recovered returns the value with which call panics.
func recovered(call func()) (v any) {
	defer func() { v = recover() }()
	call()
	return nil
}

func acceptIn(callback string) func(discovery.PeerInfo) bool {
	return func(discovery.PeerInfo) bool { hitBug(callback); return true }
}

// A callbackUser opens a service, and returns an operation that runs the service's callbacks.
type callbackUser func(*testing.T, *testnet.Sim) func(context.Context) error

func useFunction(all bool) callbackUser {
	return func(t *testing.T, net *testnet.Sim) func(context.Context) error {
		issuer := tickettest.New("callbacks")
		issuer.Give(t, time.Hour, net.Nodes()...)
		serve := func(context.Context, int) (fragile, error) { hitBug("handler"); return 1, nil }
		return func(ctx context.Context) error {
			defer must(functions.Serve(net.Node(0), "f", serve, functions.Allow(acceptIn("Allow")))).Close()
			c := must(functions.NewCaller[int, fragile](net.Node(1), "f",
				functions.Require(acceptIn("Require")), functions.RequireTicket(fragileValidator{issuer})))
			defer c.Close()
			if !all {
				sampled := trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled}
				_, err := c.Call(trace.ContextWithSpanContext(ctx, trace.NewSpanContext(sampled)), 1)
				return err
			}
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				for _, r := range c.All(ctx, 1) {
					return r.Err
				}
			}
			return ctx.Err()
		}
	}
}

func useStream(_ *testing.T, net *testnet.Sim) func(context.Context) error {
	p := must(streams.Produce[fragile](net.Node(0), streams.Require(acceptIn("Require of the producer")),
		streams.WithKey(func(fragile) string { hitBug("WithKey"); return "k" })))
	return func(ctx context.Context) error {
		c := must(streams.Consume[fragile](net.Node(1), streams.Require(acceptIn("Require")),
			streams.OnlineWhen(streams.Matching(acceptIn("Matching")))))
		defer c.Close()
		if err := errors.Join(c.When().Subscribed(ctx), p.Send(ctx, 1)); err != nil {
			return err
		}
		_, err := c.Recv(ctx)
		return err
	}
}

func useMap(_ *testing.T, net *testnet.Sim) func(context.Context) error {
	m := must(collections.NewMap[string, fragile](net.Node(0), "m"))
	return func(ctx context.Context) error {
		must(m.Put(ctx, "k", 1))
		for range m.All() {
			hitBug("loop body")
		}
		must(m.Update(ctx, "k", func(f fragile, _ bool) (fragile, bool) { hitBug("Update"); return f, true }))
		_, err := m.Tx(ctx, func(tx *collections.Tx[string, fragile]) error { tx.Get("k"); hitBug("Tx"); return nil })
		return err
	}
}

// untilHandled runs a consumer until its handler has succeeded.
func untilHandled(ctx context.Context, run func(ctx context.Context, handle func() error) error) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	return errors.Join(run(running, func() error { hitBug("handler"); stop(); return nil }), ctx.Err())
}

func useQueue(t *testing.T, net *testnet.Sim) func(context.Context) error {
	q := must(collections.NewPriorityQueue[int, string, fragile](net.Node(0), "q"))
	return func(ctx context.Context) error {
		must(q.Enqueue(ctx, collections.JobSpec[int, string, fragile]{Key: "k", Value: 1}))
		err := untilHandled(ctx, func(ctx context.Context, handle func() error) error {
			return q.RunPool(ctx, collections.Pool{}, func(context.Context, *collections.Job[int, string, fragile]) error { return handle() })
		})
		if err != nil {
			t.Errorf("the job was not processed: %v", err)
		}
		return err
	}
}

func useCursor(_ *testing.T, net *testnet.Sim) func(context.Context) error {
	l := must(collections.NewLog[fragile](net.Node(0), "l"))
	must(l.Append(context.Background(), 1))
	return func(ctx context.Context) error {
		return untilHandled(ctx, func(ctx context.Context, handle func() error) error {
			return l.Cursor("c").Run(ctx, func(context.Context, []collections.Item[fragile]) error { return handle() })
		})
	}
}

func useWorkers(t *testing.T, net *testnet.Sim) func(context.Context) error {
	l := must(collections.NewLog[fragile](net.Node(0), "l"))
	w := l.Workers("w", collections.OnTrimmed(func(*collections.TrimmedError) { hitBug("OnTrimmed") }))
	must(l.Append(t.Context(), 1, 1))
	must(0, must(w.Take(t.Context(), time.Minute)).Done(t.Context()))
	must(0, l.Trim(t.Context(), collections.Next()))
	return func(ctx context.Context) error {
		must(l.Append(ctx, 1))
		err := untilHandled(ctx, func(ctx context.Context, handle func() error) error {
			return w.RunPool(ctx, collections.Pool{Workers: 1}, func(context.Context, *collections.LogJob[fragile]) error { return handle() })
		})
		if err != nil && !errors.Is(err, collections.ErrTrimmed) {
			t.Errorf("the item was not processed: %v", err)
		}
		return err
	}
}

// A callback fails once. The failure must be reported, and the same operation must work afterwards.
func TestCallbackPanics(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, c := range []struct {
		name       string
		use        callbackUser
		propagated []string // the panic reaches the caller
		guarded    []string // the panic is logged or returned
		mayExit    []string // the same, also for runtime.Goexit
	}{
		{"function", useFunction(false), []string{"decoder"}, []string{"Allow", "Start", "End"},
			[]string{"handler", "encoder", "Require", "Validate", "Revision", "Warnings"}},
		{"All", useFunction(true), nil, nil, []string{"decoder"}},
		{"stream", useStream, []string{"encoder", "decoder", "WithKey"}, nil, []string{"Require", "Require of the producer", "Matching"}},
		{"map", useMap, []string{"encoder", "decoder", "loop body", "Update", "Tx"}, nil, nil},
		{"queue", useQueue, nil, []string{"decoder"}, []string{"handler"}},
		{"cursor", useCursor, []string{"decoder", "handler"}, nil, nil},
		{"workers", useWorkers, nil, []string{"decoder"}, []string{"handler", "OnTrimmed"}},
	} {
		run := func(callbacks []string, how string, fail func(), propagates bool) {
			for _, callback := range callbacks {
				t.Run(c.name+"/"+how+" in "+callback, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { testCallback(t, c.use, &callbackBug{callback, fail}, propagates) })
				})
			}
		}
		run(c.propagated, "panic", func() { panic("a bug") }, true)
		run(append(c.guarded, c.mayExit...), "panic", func() { panic("a bug") }, false)
		run(c.mayExit, "Goexit", runtime.Goexit, false)
	}
}

func testCallback(t *testing.T, open callbackUser, bug *callbackBug, propagates bool) {
	net, log := testnet.Simulated(t, 0), new(syncBuffer)
	for range 2 {
		net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(log, nil))), mosaik.WithTracing(fragileProvider{}))
	}
	net.DiscoverAll(t.Context())
	operation := open(t, net)
	use := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return operation(ctx)
	}
	armedBug.Store(bug)
	var err error
	v := recovered(func() { err = use() })
	synctest.Wait()
	if armedBug.Swap(nil) != nil {
		t.Error("the callback was not called")
	}
	reported := strings.Contains(log.String(), "hitBug") || err != nil && strings.Contains(err.Error(), "panic: ")
	if (v == "a bug") != propagates || reported == propagates {
		t.Errorf("first use: panic %v, error %v, log:\n%s", v, err, log)
	}
	if err := use(); err != nil {
		t.Errorf("second use: %v", err)
	}
}

// A value whose decoder panics affects only its own readers, and never appears to be missing.
func TestDecoderPanicsInReadCache(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"build", "update"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := new(syncBuffer)
				node := testnet.Simulated(t, 0).Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
				m := must(collections.NewMap[string, fragile](node, "m"))
				writeAndRead := func(want fragile) {
					must(m.Put(t.Context(), "good", want))
					if got, _ := m.Get("good"); got != want {
						t.Errorf("got %d, want %d", got, want)
					}
					synctest.Wait() // for the cache
				}
				if when == "update" {
					writeAndRead(1)
				}
				if _, err := m.Put(t.Context(), "bad", 0); !errors.Is(err, collections.ErrNotApplied) {
					t.Errorf("Put of a value that panics returned %v", err)
				}
				must(must(collections.NewMap[string, collections.JSON](node, "m")).Put(t.Context(), "bad", `"base64:"`))
				writeAndRead(2)
				writeAndRead(3)
				if recovered(func() { m.Get("bad") }) == nil {
					t.Error("the panic did not reach the reader")
				}
				if strings.Count(log.String(), "a decoder panicked") != 1 {
					t.Errorf("the log is %s", log)
				}
			})
		})
	}
}

// After a conflict, Update decodes a value of another type in the background.
func TestDecoderPanicsInBatchedUpdate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, node := t.Context(), testnet.Simulated(t, 1).Node(0)
		untyped := must(collections.NewMap[string, any](node, "m"))
		must(untyped.Clear(ctx))
		m := must(collections.NewMap[string, boxed](node, "m"))
		_, err := m.Update(ctx, "k", func(boxed, bool) (boxed, bool) {
			must(untyped.Put(ctx, "k", ""))
			return boxed{1}, true
		})
		if !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), "panic: ") {
			t.Errorf("Update returned %v", err)
		}
	})
}
