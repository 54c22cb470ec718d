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
