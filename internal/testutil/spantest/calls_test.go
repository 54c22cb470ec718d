package spantest_test

import (
	"context"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/testnet"
)

// request runs body in a new trace with a timeout of 20 s, and renders that trace once the spans of other nodes have ended.
func request(t *testing.T, spans *spantest.Spans, net *testnet.Sim, body func(context.Context)) string {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	ctx, end := spans.Start(ctx, "request")
	body(ctx)
	end()
	time.Sleep(time.Second)
	return spans.Await(t, ctx, 1, net.Nodes()...)
}

// spanOfCall runs call in a new trace. It checks that the caller's span has exactly one child, which lasts as long as the call and
// has an error status if the call fails, and returns that child.
func spanOfCall(t *testing.T, spans *spantest.Spans, name string, timeout time.Duration, call func(context.Context) error) tracetest.SpanStub {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	ctx, end := spans.Start(ctx, "request")
	start := time.Now()
	err := call(ctx)
	took := time.Since(start)
	end()
	children := slices.DeleteFunc(spans.Ended(), func(x tracetest.SpanStub) bool { return !x.Parent.Equal(trace.SpanContextFromContext(ctx)) })
	if len(children) != 1 {
		t.Errorf("%s has %d spans, and the error %v", name, len(children), err)
		return tracetest.SpanStub{}
	}
	x := children[0]
	if x.EndTime.Sub(x.StartTime) != took || (x.Status.Code == codes.Error) != (err != nil) {
		t.Errorf("%s took %v with the error %v, but %q took %v with the status %v", name, took, err, x.Name, x.EndTime.Sub(x.StartTime), x.Status)
	}
	return x
}

// Each method that takes a context has one span, whether it succeeds or fails. Reflection also finds the methods of later releases.
func TestEveryCallHasOneSpan(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		server, client := net.Add(mosaik.WithTracing(spans)), net.Add(mosaik.WithTracing(spans))
		net.DiscoverAll(t.Context())
		ctx := t.Context()
		stock, queue := must(collections.NewMap[string, int](server, "map")), must(collections.NewPriorityQueue[int, string, int](server, "queue"))
		lock, log := must(collections.NewLock(server, "lock")), must(collections.NewLog[int](server, "log"))
		stockClient, logClient := must(collections.NewMapClient[string, int](client, "map")), must(collections.NewLogClient[int](client, "log"))
		must(queue.Enqueue(ctx, jobSpec{Key: "a"}))
		must(log.Append(ctx, 1))
		entry, _, err := stock.PutEphemeral(ctx, "a", 1)
		check(t, err)
		check(t, stock.UpdateEphemeral(ctx, entry, 2))
		for _, handle := range []any{
			entry, must(lock.Acquire(ctx)), must(queue.Take(ctx, time.Minute)), must(log.Workers("w").Take(ctx, time.Minute)),
			stock, stockClient, stock.When(), stockClient.When(),
			queue, must(collections.NewPriorityQueueClient[int, string, int](client, "queue")),
			lock, must(collections.NewLockClient(client, "lock")),
			log, logClient, log.Cursor("c"), logClient.Cursor("c"), log.Workers("w"), logClient.Workers("w"),
			must(collections.NewKeyedLock(server, "locks")), must(collections.NewKeyedLockClient(client, "locks")),
			must(collections.NewSet[string](server, "set")), must(collections.NewSetClient[string](client, "set")),
			must(collections.NewVec[int](server, "vec")), must(collections.NewVecClient[int](client, "vec")),
			must(collections.NewCell[int](server, "cell")), must(collections.NewCellClient[int](client, "cell")),
			must(collections.NewOnce[int](server, "once")), must(collections.NewOnceClient[int](client, "once")),
		} {
			for m, method := range reflect.ValueOf(handle).Methods() {
				if !hasSpan(m) {
					continue
				}
				name := reflect.TypeOf(handle).String() + "." + m.Name
				x := spanOfCall(t, spans, name, time.Second, func(ctx context.Context) error { return callWithDefaults(ctx, method, entry) })
				if kind, rest, _ := strings.Cut(x.Name, "."); x.Name != "" && (strings.Contains(kind, " ") || strings.HasPrefix(rest, " ")) {
					t.Errorf("the span of %s is named %q", name, x.Name)
				}
			}
		}
	})
}

// hasSpan reports whether a method takes a context, and neither derives a context nor runs until it is canceled.
func hasSpan(m reflect.Method) bool {
	contextType := reflect.TypeFor[context.Context]()
	endless := []string{"Watch", "WatchKey", "WatchPrefix", "Changes", "Tail", "Run", "RunPool", "RunPeriodic", "Work"}
	return m.Type.NumIn() > 1 && m.Type.In(1) == contextType && m.Type.Out(0) != contextType && !slices.Contains(endless, m.Name)
}

// callWithDefaults calls a method with arbitrary arguments, consumes its iterator if it returns one, and returns its error.
func callWithDefaults(ctx context.Context, method reflect.Value, lease *collections.Lease) (err error) {
	defaults := []any{ctx, "a", time.Second, lease, io.Discard, strings.NewReader(""), errors.New("failed"), collections.Oldest(),
		[]collections.Option{collections.KeepFor(time.Hour)}}
	var args []reflect.Value
	for in := range method.Type().Ins() {
		arg := reflect.Zero(in)
		if i := slices.IndexFunc(defaults, func(v any) bool { return reflect.TypeOf(v).AssignableTo(in) }); i >= 0 {
			arg = reflect.ValueOf(defaults[i])
		} else if in.Kind() == reflect.Func {
			arg = reflect.MakeFunc(in, func([]reflect.Value) (results []reflect.Value) {
				for out := range in.Outs() {
					results = append(results, reflect.Zero(out))
				}
				return results
			})
		}
		args = append(args, arg)
	}
	call := method.Call
	if method.Type().IsVariadic() {
		call = method.CallSlice
	}
	results := call(args)
	last := results[len(results)-1]
	if last.Kind() == reflect.Func {
		for _, e := range last.Seq2() {
			err, _ = e.Interface().(error)
		}
		return err
	}
	err, _ = last.Interface().(error)
	return err
}

// A call's span covers its waits, and is the parent of the spans of its commands. Only failures are errors.
func TestWaitsAndRejections(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		node := net.Add(mosaik.WithTracing(spans))
		lock, queue := must(collections.NewLock(node, "lock")), must(collections.NewPriorityQueue[int, string, int](node, "jobs", collections.Bounded(1)))
		held := must(lock.Acquire(t.Context()))
		must(queue.Enqueue(t.Context(), jobSpec{Key: "a"}))
		acquire := func(ctx context.Context) error { _, err := lock.Acquire(ctx); return err }
		time.AfterFunc(15*time.Second, func() { _ = held.Release(t.Context()) })
		for _, c := range []struct {
			name   string
			call   func(context.Context) error
			wait   time.Duration
			status codes.Code
		}{
			{"lock.try acquire lock", func(ctx context.Context) error { _, _, err := lock.TryAcquire(ctx); return err }, 0, codes.Unset},
			{"lock.acquire lock", acquire, 10 * time.Second, codes.Error},
			{"lock.acquire lock", acquire, 5 * time.Second, codes.Unset},
			{"queue.enqueue jobs", func(ctx context.Context) error { _, err := queue.Enqueue(ctx, jobSpec{Key: "b"}); return err }, 0, codes.Error},
		} {
			x := spanOfCall(t, spans, c.name, 10*time.Second, c.call)
			if took := x.EndTime.Sub(x.StartTime).Round(time.Second); x.Name != c.name || took != c.wait || x.Status.Code != c.status {
				t.Errorf("%q took %v with the status %v, want %q, %v and %v", x.Name, took, x.Status, c.name, c.wait, c.status)
			}
		}
		want := "db.collection.name=jobs db.operation.name=enqueue db.system.name=mosaik error.type=not applied"
		if got := spans.Attributes("queue.enqueue jobs"); got != want {
			t.Errorf("got the attributes %s, want %s", got, want)
		}
		before := spans.Len()
		time.Sleep(time.Minute)
		if spans.Len() != before {
			t.Errorf("the renewals of the lock have %d spans", spans.Len()-before)
		}
	})
}

// A client's call has a span if its member has tracing, has none, or does not respond.
func TestClientSpans(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		client := net.Add(mosaik.WithTracing(spans))
		must(collections.NewMap[string, int](net.Add(mosaik.WithTracing(spans)), "traced"))
		must(collections.NewMap[string, int](net.Add(), "plain"))
		net.DiscoverAll(t.Context())
		put := func(name, want string) {
			m := must(collections.NewMapClient[string, int](client, name))
			_, _ = m.Put(t.Context(), "tea", 1)
			if strings.HasSuffix(want, "(") {
				net.Isolate(0)
			}
			if got := request(t, spans, net, func(ctx context.Context) { _, _ = m.Put(ctx, "tea", 2) }); !strings.HasPrefix(got, want) {
				t.Errorf("the trace is\n%swant\n%s", got, want)
			}
		}
		put("traced", "request\n  map.put traced on 0\n    put traced, client on 1")
		put("plain", "request\n  map.put plain on 0\n")
		put("plain", "request\n  map.put plain on 0 (")
	})
}

// Without a tracer, the span of a call allocates nothing, even if the program has a span. This call has no other allocations.
func TestCallWithoutTracerAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := must(collections.NewMap[string, int](testnet.Simulated(t, 1).Node(0), "stock"))
		version, when := must(m.Put(t.Context(), "tea", 1)).Version, m.When()
		ctx, end := spantest.New().Start(t.Context(), "request")
		defer end()
		synctest.Wait() // AllocsPerRun also counts the allocations of the node's goroutines.
		if n := testing.AllocsPerRun(100, func() { check(t, when.Reaches(ctx, version)) }); n > 0 {
			t.Errorf("a call has %v allocations", n)
		}
	})
}
