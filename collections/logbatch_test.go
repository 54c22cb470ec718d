package collections_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/testnet"
)

// withLogClient runs a test with a client of a log that has three members, on slow links.
func withLogClient(t *testing.T, do func(t *testing.T, net *testnet.Sim, c *collections.LogClient[payment])) {
	t.Parallel()
	withSlowLinks(t, func(t *testing.T, net *testnet.Sim) {
		openMembers(t, net, collections.NewLog[payment])
		c := mustConnect[*collections.LogClient[payment]](t)(collections.NewLogClient[payment](net.Node(3), "m"))
		must(c.Append(t.Context(), payment{}))
		do(t, net, c)
	})
}

// Concurrent appends share requests. Each is applied once and gets its own span, also if the member fails.
func TestClientBatchesAppends(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"kill", "no answer"} {
		t.Run(fault, func(t *testing.T) {
			withLogClient(t, func(t *testing.T, net *testnet.Sim, c *collections.LogClient[payment]) {
				const callers, appends = 24, 8
				var want sync.Map // the item at each offset
				var all sync.WaitGroup
				for i := range callers {
					all.Go(func() {
						for n := 1; n <= appends; n++ {
							ctx, item := t.Context(), payment{Account: fmt.Sprint(i), N: n}
							if i%2 == 0 {
								ctx = collections.WithSequence(ctx, item.Account, uint64(n))
							}
							span, err := c.Append(ctx, item)
							if err != nil {
								t.Error(err)
							}
							want.Store(span.First, item)
						}
					})
				}
				time.Sleep(125 * time.Millisecond)
				repair := memberFaults[fault](net, memberOf(net, c))
				all.Wait()
				repair()
				items := must(collect(c.Read(t.Context(), collections.AtOffset(2), collections.Next())))
				expect(t, fmt.Sprint(callers*appends))(len(items))
				for _, item := range items {
					if appended, _ := want.Load(item.Offset); appended != item.Value {
						t.Errorf("offset %d has %v, but was returned for %v", item.Offset, item.Value, appended)
					}
				}
			})
		})
	}
}

// Concurrent appends succeed even if they exceed the size of one call together.
func TestAppendsBeyondOneBatch(t *testing.T) {
	withLogClient(t, func(t *testing.T, _ *testnet.Sim, c *collections.LogClient[payment]) {
		var all sync.WaitGroup
		for range 400 {
			all.Go(func() {
				if _, err := c.Append(t.Context(), payments(1, 1, 3500)...); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		all.Wait()
		expect(t, "402")(must(c.Info(t.Context())).Next)
	})
}

// An extension that does not fit into the shared command is sent at once.
func TestExtensionsBeyondOneBatch(t *testing.T) {
	withLogClient(t, func(t *testing.T, _ *testnet.Sim, c *collections.LogClient[payment]) {
		ctx, cursor := clientopt.WithExtendWait(t.Context(), 2*time.Second), c.Cursor("audit")
		lease, _, err := cursor.AcquireLease(ctx, time.Minute, 0)
		checkNoError(t, err)
		var extended atomic.Int32
		var all sync.WaitGroup
		for range replica.MaxConsumers + 1 {
			all.Go(func() {
				if err := cursor.ExtendLease(ctx, lease.Token, time.Minute); err != nil {
					t.Error(err)
				}
				extended.Add(1)
			})
		}
		time.Sleep(time.Second)
		expect(t, "1")(extended.Load())
		all.Wait()
	})
}

// An extension succeeds even if the caller that would have sent the shared command gives up.
func TestCanceledExtensionAffectsNoOther(t *testing.T) {
	withLogClient(t, func(t *testing.T, _ *testnet.Sim, c *collections.LogClient[payment]) {
		ctx, cursor := clientopt.WithExtendWait(t.Context(), 2*time.Second), c.Cursor("audit")
		lease, _, err := cursor.AcquireLease(ctx, time.Minute, 0)
		checkNoError(t, err)
		other := make(chan error)
		go func() { other <- cursor.ExtendLease(ctx, lease.Token, time.Minute) }()
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		checkIs(t, cursor.ExtendLease(brief, lease.Token, time.Minute), collections.ErrOutcomeUnknown, context.DeadlineExceeded)
		checkNoError(t, <-other)
	})
}

// An append that is canceled before its batch is sent does not use up its sequence number.
func TestCanceledAppendLeavesItsBatch(t *testing.T) {
	withLogClient(t, func(t *testing.T, _ *testnet.Sim, c *collections.LogClient[payment]) {
		var others sync.WaitGroup
		for range 8 { // more than the client sends at once
			others.Go(func() { must(c.Append(t.Context(), payment{})) })
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := c.AppendFrom(ctx, "gateway", 1, payment{N: 1})
		checkIs(t, err, collections.ErrNotApplied, context.DeadlineExceeded)
		others.Wait()
		expect(t, "{10 10}")(c.AppendFrom(t.Context(), "gateway", 1, payment{N: 1}))
	})
}

// A full log rejects only the appends of a batch that do not fit.
func TestBatchedAppendsToFullLog(t *testing.T) {
	withLogClient(t, func(t *testing.T, _ *testnet.Sim, c *collections.LogClient[payment]) {
		checkNoError(t, c.SetRetention(t.Context(), collections.KeepBytes(16<<10), collections.KeepUnread()))
		checkNoError(t, c.Cursor("slow").Seek(t.Context(), collections.Oldest()))
		var accepted atomic.Uint64
		var all sync.WaitGroup
		for range 40 {
			all.Go(func() {
				switch _, err := c.Append(t.Context(), payments(1, 1, 1000)...); {
				case err == nil:
					accepted.Add(1)
				case !errors.Is(err, collections.ErrLogFull) || !errors.Is(err, collections.ErrNotApplied):
					t.Error(err)
				}
			})
		}
		all.Wait()
		if n, info := accepted.Load(), must(c.Info(t.Context())); n < 12 || n > 16 || info.Oldest != 1 || info.Next != n+2 {
			t.Errorf("%d appends were accepted, and the log has the offsets from %d to %d", n, info.Oldest, info.Next-1)
		}
	})
}
