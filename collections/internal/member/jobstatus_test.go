package member_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// The status of a node summarizes the jobs of a queue that has no secret, also while its state machine is busy.
func TestNodeStatusSummarizesJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, ctx := testnet.Simulated(t, 1), t.Context()
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		summary := func(name string) status.JobSummary {
			t.Helper()
			for _, g := range net.Node(0).Status().Groups {
				if g.Collection.Name == name {
					return g.Collection.Jobs
				}
			}
			t.Fatalf("the status has no collection %q", name)
			return status.JobSummary{}
		}
		secret, err := collections.NewPriorityQueue[int, string, string](net.Node(0), "secret", collections.WithSecret("xyz"))
		check(nil, err)
		check(secret.Push(ctx, 1, "a", ""))
		if got := summary("secret"); got != (status.JobSummary{}) {
			t.Errorf("a queue with a secret reports %+v", got)
		}

		q, err := collections.NewPriorityQueue[int, string, string](net.Node(0), "open")
		check(nil, err)
		check(q.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1}))
		check(q.Push(ctx, 1, "fails", ""))
		poolCtx, stop := context.WithCancel(ctx)
		_ = q.RunPool(poolCtx, collections.Pool{}, func(context.Context, *collections.Job[int, string, string]) error {
			stop()
			return errors.New("line 1\n" + strings.Repeat("x", 500))
		})
		for _, key := range []string{"a", "b", "c"} {
			check(q.Push(ctx, 1, key, ""))
		}
		job, err := q.Take(ctx, time.Hour)
		check(nil, err)
		time.Sleep(time.Minute)
		got := summary("open")
		want := status.JobSummary{Managed: true, HoldsJobs: true, Ready: 2, Taken: 1, Failed: 1, FailedAttempts: 1,
			OldestReady: got.OldestReady, LastError: got.LastError, LastErrorAt: got.LastErrorAt}
		if got != want || got.OldestReadyAge().Truncate(10*time.Second) != time.Minute || got.LastErrorAt.IsZero() ||
			!strings.HasPrefix(got.LastError, "line 1 xx") || len(got.LastError) > member.MaxStatusError {
			t.Errorf("summary = %#v", got)
		}

		// Removing a claimed job notifies its worker from within Apply, which then blocks.
		release, removed := make(chan struct{}), make(chan error)
		member.SetNotify(q, func(string) { <-release })
		go func() {
			_, err := q.Remove(ctx, job.Entry().Key)
			removed <- err
		}()
		time.Sleep(time.Second)
		start := time.Now()
		if busy := summary("open"); busy != got || time.Since(start) > member.ScrapeTimeout {
			t.Errorf("a busy queue reports %#v after %v, want the previous summary", busy, time.Since(start))
		}
		close(release)
		check(nil, <-removed)
	})
}
