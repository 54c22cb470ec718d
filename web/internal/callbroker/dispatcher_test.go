package callbroker

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// A bad worker receives under 2% of the calls, and is used again when it recovers.
func TestBadWorkerIsAvoided(t *testing.T) {
	type behavior struct {
		delay time.Duration
		kind  ReportKind
		code  functions.Code
	}
	good, broken := behavior{10 * time.Millisecond, Succeeded, 0}, behavior{0, Failed, functions.Unknown}
	for name, tc := range map[string]struct {
		worker      string
		bad, others behavior
		avoided     bool
	}{
		"broken":      {"a", broken, good, true},
		"slow":        {"a", behavior{500 * time.Millisecond, Succeeded, 0}, good, true},
		"hung":        {"a", behavior{2 * time.Second, Succeeded, 0}, good, true},
		"unnamed":     {"", broken, good, false},
		"all broken":  {"a", broken, broken, false},
		"bad request": {"a", behavior{0, Failed, functions.NotFound}, good, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := testnet.Simulated(t, 1).Node(0)
				b, err := Of(net)
				if err != nil {
					t.Fatal(err)
				}
				var workers sync.WaitGroup
				defer workers.Wait()
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				var recovered atomic.Bool
				var received atomic.Int64
				work := func(name string, does behavior) {
					for ctx.Err() == nil {
						c, _ := b.Take(ctx, "f", name, time.Second, time.Minute)
						if c == nil {
							continue
						}
						if name == tc.worker {
							received.Add(1)
						}
						if recovered.Load() {
							does = good
						}
						time.Sleep(does.delay)
						_ = b.Report(ctx, c.ID, Report{Function: "f", Kind: does.kind, Code: does.code, Text: "1"}) // The call may be over.
					}
				}
				for range 2 {
					workers.Go(func() { work(tc.worker, tc.bad) })
					workers.Go(func() { work("b", tc.others) })
					workers.Go(func() { work("c", tc.others) })
				}
				run := func() int64 {
					for range 600 {
						time.Sleep(10 * time.Millisecond)
						for range functions.CallJSON(ctx, net, "f", "1", functions.Timeout(time.Second)) {
						}
					}
					return received.Swap(0)
				}
				if n := run(); tc.avoided && n >= 12 || !tc.avoided && n < 100 {
					t.Errorf("the worker received %d of 600 calls; want avoided = %v", n, tc.avoided)
				}
				recovered.Store(true)
				if n := run(); n < 100 {
					t.Errorf("the recovered worker received %d of 600 calls", n)
				}
			})
		})
	}
}
