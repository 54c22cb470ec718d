package spantest_test

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/testnet"
)

func serve(net *mosaik.Network, name string, fn func(context.Context, string) (string, error), opts ...functions.Option) *functions.Handler {
	return must(functions.Serve(net, name, fn, opts...))
}

// A trace spans three nodes through nested function calls, and includes a span that the function itself starts.
func TestTraceOfFunction(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		for range 3 {
			net.Add(mosaik.WithTracing(spans))
		}
		net.DiscoverAll(t.Context())
		inner := must(functions.NewCaller[string, string](net.Node(1), "inner"))
		serve(net.Node(1), "outer", func(ctx context.Context, s string) (string, error) {
			ctx, end := spans.Start(ctx, "own")
			defer end()
			return inner.Call(ctx, s)
		})
		serve(net.Node(2), "inner", func(_ context.Context, s string) (string, error) {
			if s == "missing" {
				return "", functions.Errorf(functions.NotFound, "not here")
			}
			if s == "panic" {
				panic(s)
			}
			time.Sleep(time.Millisecond)
			return s, nil
		})
		c := must(functions.NewCaller[string, string](net.Node(0), "outer"))
		check(t, c.When().Available(t.Context(), 1))
		check(t, inner.When().Available(t.Context(), 1))
		if _, err := inner.Call(t.Context(), "untraced"); err != nil || spans.Len() > 0 {
			t.Fatalf("a call without a span: %v, and %d spans", err, spans.Len())
		}
		for _, x := range []struct{ request, want string }{
			{"x", `request
  outer, client on 0: handler chosen
    outer, server on 1
      own
        inner, client on 1: handler chosen
          inner, server on 2
`},
			{"missing", `request
  outer, client on 0: handler chosen (not here)
    outer, server on 1
      own
        inner, client on 1: handler chosen (not here)
          inner, server on 2
`},
			{"panic", `request
  outer, client on 0: handler chosen (the function panicked)
    outer, server on 1 (the function panicked)
      own
        inner, client on 1: handler chosen (the function panicked)
          inner, server on 2 (the function panicked or called runtime.Goexit)
`},
		} {
			ctx, end := spans.Start(t.Context(), "request")
			_, _ = c.Call(ctx, x.request)
			end()
			if got := spans.Await(t, ctx, 6, net.Nodes()...); got != x.want {
				t.Errorf("%s: the trace is\n%swant\n%s", x.request, got, x.want)
			}
		}
		if got, want := spans.Attributes("outer"), "rpc.method=outer rpc.system.name=mosaik"; !strings.HasSuffix(got, want) {
			t.Errorf("attributes %s, want %s", got, want)
		}
	})
}

// The client span records each attempt. A node that calls its own function records both the client and the server span.
func TestTraceAttempts(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		net.Add(mosaik.WithTracing(spans))
		first := serve(net.Node(0), "f", func(ctx context.Context, s string) (string, error) {
			if s == "block" {
				<-ctx.Done()
				return "", ctx.Err()
			}
			return s, nil
		}, functions.Concurrency(1), functions.Queue(0))
		c := must(functions.NewCaller[string, string](net.Node(0), "f"))
		check(t, c.When().Available(t.Context(), 1))
		busy, free := context.WithTimeout(t.Context(), 4*time.Millisecond)
		defer free()
		go c.Call(busy, "block")
		for first.Stats().Running == 0 {
			time.Sleep(time.Microsecond)
		}
		ctx, end := spans.Start(t.Context(), "request")
		if _, err := c.Call(ctx, "x"); err != nil {
			t.Error(err)
		}
		end()
		want := regexp.MustCompile(`^request
  f, client on 0: handler chosen(; attempt failed; handler chosen)+
    f, server on 0
$`)
		if got := spans.Await(t, ctx, 3, net.Node(0)); !want.MatchString(got) {
			t.Errorf("the trace is\n%swant\n%s", got, want)
		}
	})
}
