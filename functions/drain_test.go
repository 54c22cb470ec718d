package functions_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// shutdowns are the ways to stop a handler on node 0 that cancel a streaming call.
var shutdowns = map[string]func(*testnet.Sim, *functions.Handler){
	"Network.Close": func(net *testnet.Sim, _ *functions.Handler) { net.Node(0).Close() },
	"CloseWithin": func(_ *testnet.Sim, h *functions.Handler) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		h.CloseWithin(ctx)
	},
}

func TestShutdownReportsTruncatedStream(t *testing.T) {
	for name, shutDown := range shutdowns {
		t.Run(name, func(t *testing.T) {
			simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
				net.SetLinks(testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125_000})
				h, err := functions.ServeStream(net.Node(0), "f", func(ctx context.Context, fail bool, send func(int) error) error {
					_ = send(1)
					<-ctx.Done()
					if fail {
						return ctx.Err()
					}
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				ended := make(chan error, 4)
				for i := range cap(ended) {
					c := caller[bool, int](t, net.Node(i%2), "f")
					go func() {
						var last error
						for _, last = range c.CallStream(ctx, i < 2) {
						}
						ended <- last
					}()
				}
				net.WaitFor("the calls run", func() bool { return h.Stats().Running == cap(ended) })
				shutDown(net, h)
				for range cap(ended) {
					if err := <-ended; !errors.Is(err, functions.ErrOutcomeUnknown) || errors.Is(err, context.Canceled) || ctx.Err() != nil {
						t.Errorf("got %v, want ErrOutcomeUnknown before the deadline", err)
					}
				}
			})
		})
	}
}

func TestIdempotentCallSurvivesShutdown(t *testing.T) {
	for name, x := range map[string]struct {
		result error
		late   time.Duration
		want   string
	}{
		"canceled":                {context.Canceled, 0, "retried"},
		"opaque error":            {errors.New("query aborted"), 0, "retried"},
		"killed child":            {functions.Errorf(functions.Unavailable, "killed"), 0, "retried"},
		"own error":               {functions.Errorf(functions.NotFound, "missing"), 0, "missing"},
		"finished":                {nil, 0, "finished"},
		"finished late":           {nil, 2 * time.Second, "finished"},
		"past the limit of Close": {nil, 10 * time.Second, "retried"},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
				h := serve(t, net.Node(0), "f", func(ctx context.Context, _ string) (string, error) {
					<-ctx.Done()
					time.Sleep(x.late)
					return "finished", x.result
				})
				c, done := caller[string, string](t, net.Node(1), "f", functions.Idempotent()), make(chan string, 1)
				go func() {
					got, err := c.Call(t.Context(), "retried")
					if err != nil {
						got = err.Error()
					}
					done <- got
				}()
				net.WaitFor("the call runs", func() bool { return h.Stats().Running == 1 })
				serve(t, net.Node(1), "f", echo)
				net.Close(0)
				if got := <-done; got != x.want {
					t.Errorf("got %q, want %q", got, x.want)
				}
			})
		})
	}
}

func TestHandlerCloseCompletesLongStream(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		h, err := functions.ServeStream(net.Node(0), "f", func(ctx context.Context, _ int, send func(int) error) error {
			return errors.Join(send(1), busyFor(ctx, 20*time.Second))
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, err := range caller[int, int](t, net.Node(0), "f").CallStream(t.Context(), 0) {
			if err != nil {
				t.Fatal(err)
			}
			go h.Close()
		}
	})
}
