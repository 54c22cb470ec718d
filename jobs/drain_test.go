package jobs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/streams"
)

// handlerKinds each offer two tasks to a handler on node 1, one at a time, and return the error that stopped them.
var handlerKinds = map[string]func(context.Context, cluster, func(context.Context) error) error{
	"function": func(ctx context.Context, c cluster, do func(context.Context) error) error {
		must(functions.Serve(c.Node(1), "f", func(ctx context.Context, _ int) (int, error) { return 0, do(ctx) }))
		f := must(functions.NewCaller[int, int](c.Node(1), "f"))
		_, first := f.Call(ctx, 0)
		_, second := f.Call(ctx, 0)
		return errors.Join(first, second)
	},
	"pool": func(ctx context.Context, c cluster, do func(context.Context) error) error {
		must(c.server.EnqueueAll(ctx, jobs.New("a"), jobs.New("b")))
		return c.client.Run(ctx, jobs.Pool{}, func(ctx context.Context, _ *jobs.Job[string]) error { return do(ctx) })
	},
	"log workers": func(ctx context.Context, c cluster, do func(context.Context) error) error {
		return c.logOfTwo(ctx).Workers("w").RunPool(ctx, collections.Pool{}, func(ctx context.Context, _ *collections.LogJob[int]) error { return do(ctx) })
	},
	"cursor": func(ctx context.Context, c cluster, do func(context.Context) error) error {
		return c.logOfTwo(ctx).Cursor("c").Run(ctx, func(ctx context.Context, _ []collections.Item[int]) error { return do(ctx) }, collections.BatchSize(1))
	},
}

func (c cluster) logOfTwo(ctx context.Context) *collections.LogClient[int] {
	must(must(collections.NewLog[int](c.Node(0), "l", collections.ExpectMembers(1))).Append(ctx, 1, 2))
	return must(collections.NewLogClient[int](c.Node(1), "l"))
}

// openAndUse opens and uses a map, a stream, and a local and a remote function.
func openAndUse(ctx context.Context, net *mosaik.Network) error {
	m, mapErr := collections.NewMapClient[string, int](net, "m")
	p, streamErr := streams.Produce[int](net)
	local, localErr := functions.NewCaller[int, int](net, "local")
	remote, remoteErr := functions.NewCaller[int, int](net, "remote")
	if err := errors.Join(mapErr, streamErr, localErr, remoteErr); err != nil {
		return err
	}
	_, mapErr = m.Add(ctx, "n", 1)
	_, localErr = local.Call(ctx, 0)
	_, remoteErr = remote.Call(ctx, 0)
	return errors.Join(mapErr, localErr, remoteErr, p.Send(ctx, 1))
}

func TestCloseDrainsHandlers(t *testing.T) {
	behaviors := map[string]func(context.Context, *mosaik.Network) error{
		"uses the network":   openAndUse,
		"closes the network": func(_ context.Context, net *mosaik.Network) error { return net.Close() },
		"is canceled":        func(ctx context.Context, _ *mosaik.Network) error { <-ctx.Done(); return nil },
	}
	for kind, run := range handlerKinds {
		for name, behave := range behaviors {
			if kind == "function" && name == "closes the network" {
				continue // Close waits for functions without a time limit.
			}
			t.Run(kind+" "+name, func(t *testing.T) {
				withCluster(t, func(t *testing.T, c cluster) {
					must(collections.NewMap[string, int](c.Node(0), "m", collections.ExpectMembers(1)))
					must(streams.Consume[int](c.Node(0)))
					for i, function := range []string{"remote", "local"} {
						must(functions.Serve(c.Node(i), function, func(context.Context, int) (int, error) { return 0, nil }))
					}
					net, started, stopped := c.Node(1), make(chan time.Time, 2), make(chan error, 1)
					go func() {
						stopped <- run(t.Context(), c, func(ctx context.Context) error {
							started <- time.Now()
							time.Sleep(time.Second)
							if err := behave(ctx, net); err != nil {
								t.Errorf("handler: %v", err)
							}
							return nil
						})
					}()
					start := <-started
					check(net.Close())
					if took := time.Since(start); took < time.Second || took > 10*time.Second {
						t.Errorf("Close took %v", took)
					}
					if err := <-stopped; !errors.Is(err, collections.ErrClosed) || len(started) > 0 {
						t.Errorf("got %v after %d further tasks, want ErrClosed after none", err, len(started))
					}
					if kind == "pool" && name != "closes the network" {
						c.WaitFor("the completion", func() bool { return must(c.server.Stats(t.Context())).Completed == 1 })
					}
				})
			})
		}
	}
}

func TestIdleHandlersDoNotDelayClose(t *testing.T) {
	for kind, run := range handlerKinds {
		t.Run(kind, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c cluster) {
				go run(t.Context(), c, func(context.Context) error { return nil })
				time.Sleep(10 * time.Second)
				start := time.Now()
				c.Close(1)
				if took := time.Since(start); took > 500*time.Millisecond {
					t.Errorf("Close took %v", took)
				}
			})
		})
	}
}
