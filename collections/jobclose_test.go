package collections_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// Closing the queue cancels the handlers of a pool immediately, because other workers can then claim their jobs.
func TestCloseCancelsHandlers(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		mustWrite[int](t)(qs[0].Push(t.Context(), 1, "a", 1))
		start, canceled := make(chan struct{}), make(chan time.Time, 1)
		go qs[0].RunPool(t.Context(), oneWorker(time.Hour), func(ctx context.Context, _ *collections.Job[int, string, int]) error {
			close(start)
			<-ctx.Done()
			canceled <- time.Now()
			return ctx.Err()
		})
		<-start
		qs[0].Close()
		if job := mustTake(t, qs[1], time.Hour); job.Attempt() != 1 {
			t.Errorf("attempt %d after the first worker closed the queue, want 1", job.Attempt())
		}
		select {
		case at := <-canceled:
			if since := time.Since(at); since < 0 {
				t.Errorf("the handler was canceled %v after another worker claimed the job", -since)
			}
		case <-time.After(time.Second):
			t.Error("the handler is still running")
		}
	})
}

// A handle that is closing releases its job and does not claim it again for a waiting Take.
func TestCloseWhileTakeWaits(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		mustWrite[int](t)(qs[0].Push(t.Context(), 1, "a", 1))
		mustTake(t, qs[0], time.Hour)
		go qs[0].Take(t.Context(), time.Hour)
		time.Sleep(time.Second)
		qs[0].Close()
		mustTake(t, qs[1], time.Second)
	})
}

// A handler can settle its job in a transaction. The pool treats that like any other Done or Return.
func TestHandlerSettlesJobInTransaction(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		net.DiscoverAll(t.Context())
		q := openJobs(t, net.Node(1))
		mustWrite[int](t)(q.Push(t.Context(), 1, "a", 1))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := q.RunPool(ctx, oneWorker(3*time.Second), func(within context.Context, job *collections.Job[int, string, int]) error {
			defer cancel()
			_, err := q.Tx(within, func(ctx context.Context, tx *jobQueue) error {
				if _, err := tx.Push(ctx, 1, "b", 1); err != nil {
					return err
				}
				return job.Done(ctx)
			})
			select {
			case <-within.Done():
				t.Errorf("the handler's context was canceled: %v", context.Cause(within))
			case <-time.After(5 * time.Second):
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
		if got := jobStates(q); got != "b ready 0" {
			t.Errorf("the queue has %s", got)
		}
		synctest.Wait() // wait for the goroutines that log
		if strings.Contains(log.String(), "lost") {
			t.Errorf("logged: %s", log.String())
		}

		// An aborted transaction leaves the job claimed.
		job := mustTake(t, q, time.Hour)
		_, err = q.Tx(t.Context(), func(ctx context.Context, _ *jobQueue) error {
			if err := job.Return(ctx, 0); err != nil {
				t.Error(err)
			}
			return errors.New("abort")
		})
		if got := jobStates(q); got != "b taken 1" {
			t.Errorf("after an aborted transaction (%v): %s", err, got)
		}
		if err := job.Done(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Close releases the last job even after many jobs were completed in transactions.
func TestCloseAfterTransactions(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		for i := range 40 {
			mustWrite[int](t)(qs[0].Push(t.Context(), 1, fmt.Sprint(i, strings.Repeat("x", 30000)), 1))
			job := mustTake(t, qs[0], time.Hour)
			if _, err := qs[0].Tx(t.Context(), func(ctx context.Context, _ *jobQueue) error { return job.Done(ctx) }); err != nil {
				t.Fatal(err)
			}
		}
		mustWrite[int](t)(qs[0].Push(t.Context(), 1, "a", 1))
		mustTake(t, qs[0], time.Hour)
		qs[0].Close()
		mustTake(t, qs[1], time.Second)
	})
}

// A panic in the handler is a failed attempt: the pool continues, and the job is retried after the backoff.
func TestPoolRecoversPanics(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		mustWrite[int](t)(qs[0].Push(t.Context(), 1, "a", 1))
		mustSetPolicy(t, qs[0], collections.JobPolicy{Jitter: -1})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		start := time.Now()
		_ = qs[0].RunPool(ctx, oneWorker(time.Minute), func(_ context.Context, job *intJob) error {
			if job.Attempt() == 1 {
				panic("bad job")
			}
			stop()
			return nil
		})
		if elapsed := time.Since(start); elapsed < time.Second || elapsed > 2*time.Second || qs[0].Len() != 0 {
			t.Errorf("the second attempt ran after %v, and the queue has %s", elapsed, jobStates(qs[0]))
		}
	})
}
