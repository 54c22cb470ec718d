package collections_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// pullItems starts a loop whose items the test requests one by one.
func pullItems(t *testing.T, items iter.Seq2[paymentItem, error]) (next func() (paymentItem, error), stop func()) {
	pull, stop := iter.Pull2(items)
	t.Cleanup(stop)
	return func() (paymentItem, error) {
		item, err, _ := pull()
		return item, err
	}, stop
}

func checkTail(t *testing.T, c *collections.Cursor[payment], n int, want string) {
	t.Helper()
	if got := describeItems(c.Tail(t.Context()), n); got != want {
		t.Errorf("Tail returned %q, want %q", got, want)
	}
}

func TestCursorResumesAfterCommit(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		appendPayments(t, l, 1, 10, 0)
		audit := l.Cursor("audit")
		next, stop := pullItems(t, audit.Tail(t.Context()))
		first, second := must(next()), must(next())
		checkLost(t, "a commit by another handle", l.Cursor("audit").Commit(t.Context(), paymentItem{Offset: 9}))
		stop()
		checkNoError(t, audit.Commit(t.Context(), second))
		checkNoError(t, audit.Commit(t.Context(), first))
		checkNotApplied(t, "a commit beyond the end", audit.Commit(t.Context(), paymentItem{Offset: 11}))

		start := time.Now()
		checkTail(t, c.voters[0].Cursor(" audit\n"), 2, "3-4")
		if waited := time.Since(start); waited > time.Second {
			t.Errorf("the next reader waited %v for a released cursor", waited)
		}
		checkLost(t, "a commit after a takeover", audit.Commit(t.Context(), second))
		checkTail(t, l.Cursor("other"), 1, "1")

		next, stop = pullItems(t, audit.Tail(t.Context()))
		third := must(next())
		checkNoError(t, c.voters[1].Cursor("audit").Seek(t.Context(), collections.AtOffset(2)))
		checkLost(t, "a commit after Seek", audit.Commit(t.Context(), third))
		if _, err := next(); !errors.Is(err, collections.ErrLost) {
			t.Errorf("after Seek, Tail returned %v", err)
		}
		stop()
		checkTail(t, audit, 1, "2")
		checkNotApplied(t, "a Seek beyond the end", audit.Seek(t.Context(), collections.AtOffset(12)))
		checkNotApplied(t, "an empty name", l.Cursor(" ").Seek(t.Context(), collections.Next()))
		if !must(audit.Delete(t.Context())) || must(audit.Delete(t.Context())) {
			t.Error("Delete must report true and then false")
		}
		checkTail(t, audit, 1, "1")
	})
}

// A standby waits while the reader is alive, and takes over when the reader is partitioned. The old reader delivers no further
// items, although it has fetched them.
func TestCursorTakeover(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l, standby := c.add(), c.add()
		appendPayments(t, l, 1, 10, 0)
		audit := l.Cursor("audit")
		next, _ := pullItems(t, audit.Tail(t.Context()))
		checkNoError(t, audit.Commit(t.Context(), must(next())))
		uncommitted := must(next())

		tookOver := make(chan time.Time, 1)
		go func() {
			checkTail(t, standby.Cursor("audit"), 1, "2")
			tookOver <- time.Now()
		}()
		time.Sleep(10 * time.Second)
		if info := must(l.Info(t.Context())).Cursors[0]; info.Reader == "" || info.Lag != 9 || info.LagTime < 10*time.Second || info.Offset != 2 {
			t.Errorf("the cursor is %+v", info)
		}
		c.Isolate(3)
		isolated := time.Now()
		if waited := (<-tookOver).Sub(isolated); waited < time.Second || waited > 4*time.Second {
			t.Errorf("the standby took over %v after the partition", waited)
		}
		time.AfterFunc(time.Second, c.Heal)
		if item, err := next(); !errors.Is(err, collections.ErrLost) {
			t.Errorf("the old reader received %v, %v", item.Offset, err)
		}
		checkLost(t, "the old reader's commit", audit.Commit(t.Context(), uncommitted))
	}, collections.LeaseTime(3*time.Second))
}

func TestCursorContinuesAfterOutageAndIsReleasedByClose(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		appendPayments(t, l, 1, 3, 0)
		next, _ := pullItems(t, l.Cursor("audit").Tail(t.Context()))
		must(next())
		c.Isolate(3)
		time.Sleep(25 * time.Second)
		c.Heal()
		if item, err := next(); err != nil || item.Offset != 2 {
			t.Errorf("after the outage, Tail returned %v, %v", item.Offset, err)
		}
		checkNoError(t, l.Close())
		if _, ok, err := c.voters[0].Cursor("audit").AcquireLease(t.Context(), time.Second, 0); !ok {
			t.Errorf("the cursor is not free after Close: %v", err)
		}
		if _, err := next(); !errors.Is(err, collections.ErrClosed) {
			t.Errorf("after Close, Tail returned %v", err)
		}
	})
}

func TestCursorLeaseWorksOnAnyNode(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		appendPayments(t, l, 1, 10, 0)
		here, there := l.Cursor("audit"), c.voters[2].Cursor("audit")
		acquire := func(ctx context.Context, c *collections.Cursor[payment], wait time.Duration) collections.CursorLease {
			lease, _, err := c.AcquireLease(ctx, time.Minute, wait)
			checkNoError(t, err)
			return lease
		}
		keyed := collections.WithIdempotencyKey(ctx, "request 1")
		lease := acquire(keyed, here, 0)
		if again, other := acquire(keyed, there, 0), acquire(ctx, there, time.Second); lease.Offset != 1 || again != lease || other.Token != "" {
			t.Errorf("the lease is %v, its repetition %v, and another caller's %v", lease, again, other)
		}
		checkNoError(t, there.CommitLease(ctx, lease.Token, 4))
		checkLost(t, "a token of another cursor", l.Cursor("other").CommitLease(ctx, lease.Token, 4))
		checkNoError(t, there.ExtendLease(ctx, lease.Token, time.Second))
		second := acquire(ctx, here, 2*time.Second)
		if second.Offset != 5 {
			t.Errorf("after the lease has expired, the next lease is %v", second)
		}
		checkLost(t, "an expired token", here.CommitLease(ctx, lease.Token, 9))
		checkNoError(t, there.ReleaseLease(ctx, second.Token))
		checkLost(t, "extending a released lease", here.ExtendLease(ctx, second.Token, time.Minute))
	})
}

// The status and the metrics warn before a cursor loses items. Tail then reports the loss until the reader commits past it.
func TestCursorFallsBehind(t *testing.T) {
	t.Parallel()
	withNet(t, 0, func(t *testing.T, net *testnet.Net) {
		reg := prometheus.NewRegistry()
		l := openPayments(t, net.Add(mosaik.WithMetrics(reg)), collections.KeepBytes(100<<10))
		audit := l.Cursor("audit")
		checkNoError(t, audit.Seek(t.Context(), collections.Oldest()))
		appendPayments(t, l, 1, 70, 1000)
		if note := l.Status().Note; note != "" {
			t.Errorf("the note is %q", note)
		}
		appendPayments(t, l, 71, 80, 1000)
		time.Sleep(time.Minute)
		m := gatherMetrics(t, reg)
		metric := func(name string) float64 { return m[name+" log payments audit cursor"] }
		if note := l.Status().Note; !strings.Contains(note, `cursor "audit" is about to lose items`) || metric("log_lag_items") != 80 ||
			metric("log_lag_seconds") < 60 || metric("log_retention_used_ratio") < 0.75 || metric("log_lost_items") != 0 {
			t.Errorf("the note is %q, and the metrics are %v", note, m)
		}

		appendPayments(t, l, 81, 150, 1000)
		summary := net.Node(0).Status().Groups[0].Collection.Log
		lost := summary.Oldest - 1
		if lost == 0 || summary.Consumers[0].Lost != lost || !strings.Contains(l.Status().Note, fmt.Sprint(lost, " lost")) {
			t.Errorf("the summary is %+v, and the note is %q", summary, l.Status().Note)
		}
		checkTail(t, audit, 2, fmt.Sprintf("lost %d, %d", lost, lost+1))
		for item, err := range audit.Tail(t.Context()) {
			if !errors.Is(err, collections.ErrTrimmed) {
				t.Errorf("the second Tail starts with %v", err)
			}
			checkNoError(t, audit.Commit(t.Context(), item))
			break
		}
		checkTail(t, audit, 1, fmt.Sprint(lost+1))
		checkTail(t, l.Cursor("new"), 1, fmt.Sprint(lost+1))
	})
}
