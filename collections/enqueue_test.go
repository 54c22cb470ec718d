package collections_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func checkNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// failNext claims the next job and makes it a dead letter.
func failNext(t *testing.T, q *jobQueue) {
	t.Helper()
	checkNoError(t, mustTake(t, q, time.Minute).Fail(t.Context(), collections.Permanent(errors.New("no"))))
}

func TestUniqueJobs(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		value := 0
		check := func(state string, window time.Duration, want int) {
			t.Helper()
			value++
			if mustEnqueue(t, qs[1], intSpec{Key: "a", Value: value, Unique: true, UniqueFor: window}) != want {
				t.Errorf("a unique job beside a %s job did not add %d jobs", state, want)
			}
		}
		check("missing", 5*time.Second, 1)
		check("ready", 0, 0)
		job := mustTake(t, qs[0], time.Minute)
		check("taken", 0, 0)
		checkNoError(t, job.Done(t.Context()))
		if job.Entry().Value != 1 {
			t.Errorf("the job has the value %d", job.Entry().Value)
		}
		time.Sleep(4 * time.Second)
		check("recently completed", 5*time.Second, 0)
		time.Sleep(2 * time.Second)
		check("long completed", time.Hour, 1)
		checkJobs(t, qs[0], "a ready 0")
	})
}

// DoneAndEnqueue needs one round trip however busy the queue is, and has no effect for a lost job.
func TestDoneAndEnqueue(t *testing.T) {
	t.Parallel()
	withJobs(t, 3, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		net.SetLinks(testnet.Link{Delay: time.Millisecond})
		mustEnqueue(t, qs[0], intSpec{Key: "invoice"})
		job := mustTake(t, qs[1], time.Minute)
		stopPool := startPool(t, qs[2], collections.Pool{Workers: 8}, func(ctx context.Context, job *intJob) error {
			return job.DoneAndEnqueue(ctx, intSpec{Key: job.Entry().Key, Value: job.Entry().Value + 1})
		})
		mustEnqueue(t, qs[0], numberedJobs(8)...)
		time.Sleep(100 * time.Millisecond)
		start := time.Now()
		checkNoError(t, job.DoneAndEnqueue(t.Context(), intSpec{Key: "receipt", Priority: -1, Delay: time.Hour}))
		if elapsed := time.Since(start); elapsed > 10*time.Millisecond || qs[1].Has("invoice") || !qs[1].Has("receipt") {
			t.Errorf("after %v the queue has %s", elapsed, jobStates(qs[1]))
		}
		stopPool()
		if s := qs[2].Status(); s.Len != 9 || s.Jobs.Completed < 80 {
			t.Errorf("the busy jobs left %d entries after %d completions", s.Len, s.Jobs.Completed)
		}

		mustWrite[int](t)(qs[0].Clear(t.Context()))
		time.Sleep(time.Second)
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		late := mustTake(t, qs[1], time.Second)
		mustTake(t, qs[2], time.Minute)
		if err := late.DoneAndEnqueue(t.Context(), intSpec{Key: "b"}); !errors.Is(err, collections.ErrLost) {
			t.Errorf("a lost job returned %v", err)
		}
		checkJobs(t, qs[0], "a taken 2")
	})
}

func TestBoundedManagedQueue(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q, ctx := qs[0], t.Context()
		checkFull := func(err error) {
			t.Helper()
			if !errors.Is(err, collections.ErrQueueFull) || !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("got %v, want ErrQueueFull", err)
			}
		}
		for _, key := range []string{"y", "z"} {
			mustEnqueue(t, q, intSpec{Key: key})
			failNext(t, q)
			time.Sleep(time.Second)
		}
		mustEnqueue(t, q, intSpec{Key: "a"})
		_, err := q.Enqueue(ctx, intSpec{Key: "b"}, intSpec{Key: "c"})
		checkFull(err)
		mustEnqueue(t, q, intSpec{Key: "b"})
		checkJobs(t, q, "y failed 1, z failed 1, a ready 0, b ready 0")

		a := mustTake(t, q, time.Minute)
		mustWrite[int](t)(q.Push(ctx, 1, "urgent", 0))
		checkJobs(t, q, "urgent ready 0, y failed 1, z failed 1, a taken 1")
		mustTake(t, q, time.Minute)
		_, err = q.Push(ctx, 2, "more", 0)
		checkFull(err)
		checkFull(a.DoneAndEnqueue(ctx, intSpec{Key: "c"}, intSpec{Key: "d"}))
		checkNoError(t, a.DoneAndEnqueue(ctx, intSpec{Key: "c"}))
		checkJobs(t, q, "urgent taken 1, y failed 1, z failed 1, c ready 0")
	}, collections.Bounded(2))
}

func TestDeadLetterRetention(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		mustSetPolicy(t, qs[0], collections.JobPolicy{MaxFailed: 2, FailedTTL: 10 * time.Second})
		for _, key := range []string{"c", "b", "a"} {
			mustEnqueue(t, qs[0], intSpec{Key: key})
			failNext(t, qs[1])
			time.Sleep(3 * time.Second)
		}
		var keys []string
		for job := range qs[0].FailedJobs() {
			keys = append(keys, job.Entry.Key)
		}
		checkKeys(t, "dead letters", keys, "b", "a")
		time.Sleep(6 * time.Second) // without any write
		checkJobs(t, qs[1], "a failed 1")
	})
}

func TestRetryAndPurgeDeadLetters(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q, n := qs[0], tier.Pick(10, 5000, 5000) // more than one batch beyond the default tier
		var lines strings.Builder
		for i := range n {
			fmt.Fprintf(&lines, `{"priority":0,"key":"%d","value":0,"state":"failed"}`+"\n", i)
		}
		importFailed := func() { mustWrite[int](t)(q.Import(t.Context(), strings.NewReader(lines.String()))) }
		importFailed()
		if o := mustWrite[int](t)(q.RetryFailed(t.Context())); o.Value != n || q.Status().Jobs.Ready != n {
			t.Errorf("RetryFailed returned %d: %+v", o.Value, q.Status().Jobs)
		}
		mustEnqueue(t, q, intSpec{Key: "ready", Priority: 1})
		importFailed() // into a managed queue
		if o := mustWrite[int](t)(q.PurgeFailed(t.Context())); o.Value != n {
			t.Errorf("PurgeFailed returned %d", o.Value)
		}
		checkJobs(t, q, "ready ready 0")
	})
}

func TestJobStats(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		mustEnqueue(t, qs[0], append(numberedJobs(4), intSpec{Key: "later", Delay: 4 * time.Second})...)
		checkNoError(t, mustTake(t, qs[0], time.Minute).Done(t.Context()))
		checkNoError(t, mustTake(t, qs[0], time.Minute).Fail(t.Context(), collections.Permanent(errors.New("\xff"+strings.Repeat("é", 5000)))))
		mustTake(t, qs[0], time.Minute)
		time.Sleep(3 * time.Second)
		s := qs[1].Status().Jobs
		if got := fmt.Sprint(s.Ready, s.Delayed, s.Taken, s.Failed, s.Completed, s.FailedAttempts); got != "1 1 1 1 1 1" || s.OldestReady.Truncate(time.Second) != 3*time.Second {
			t.Errorf("counts %s, oldest ready job %v", got, s.OldestReady)
		}
		if n := len(s.LastError); n > 1024 || n < 1000 || !utf8.ValidString(s.LastError) {
			t.Errorf("the last error has %d bytes: %q", n, s.LastError)
		}

		mustTake(t, qs[0], 5*time.Second)
		time.Sleep(3 * time.Second)
		if age := qs[1].Status().Jobs.OldestReady; age.Round(time.Second) != 2*time.Second {
			t.Errorf("the delayed job has been ready for %v", age)
		}
		time.Sleep(3 * time.Second)
		if job := mustTake(t, qs[1], time.Minute); !strings.Contains(job.LastError(), "lease expired") || time.Since(job.Enqueued()).Round(time.Second) != 9*time.Second {
			t.Errorf("the job was enqueued %v ago, and its last error is %q", time.Since(job.Enqueued()), job.LastError())
		}
	})
}

func TestFirstEnqueueWhileMemberIsUnreachable(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		qs := openAllJobs(t, net.Net)
		net.WaitFor("three voters", func() bool { return qs[0].Status().Group.Voters == 3 })
		mustWrite[int](t)(qs[0].Push(t.Context(), 0, "a", 0))
		net.Isolate(2)
		time.Sleep(7 * time.Second)
		must(qs[0].Enqueue(t.Context(), intSpec{Key: "b"}))
		startPool(t, qs[0], collections.Pool{}, func(context.Context, *intJob) error { return nil })
		net.WaitFor("the jobs", func() bool { return qs[0].Status().Jobs.Completed == 2 })
	})
}

func TestManagedStateSurvivesBackup(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q := qs[0]
		mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 7, Jitter: -1, FailedTTL: time.Hour})
		mustEnqueue(t, q, intSpec{Key: "done", UniqueFor: time.Hour}, intSpec{Key: "failed"}, intSpec{Key: "ready"})
		checkNoError(t, mustTake(t, q, time.Minute).Done(t.Context()))
		failNext(t, q)
		var backup bytes.Buffer
		_, err := q.Backup(t.Context(), &backup)
		checkNoError(t, err)

		source := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
		})
		restored := openJobs(t, testnet.Simulated(t, 1).Node(0), collections.WithGroup(groups.StartFrom(source)))
		if mustEnqueue(t, restored, intSpec{Key: "done", UniqueFor: time.Hour}) != 0 {
			t.Error("the restored queue forgot a completed unique job")
		}
		if got, want := slices.Collect(restored.Jobs()), slices.Collect(q.Jobs()); !slices.Equal(got, want) || restored.Policy() != q.Policy() || q.Policy().Jitter >= 0 {
			t.Errorf("restored %+v with %+v, want %+v with %+v", got, restored.Policy(), want, q.Policy())
		}
	})
}

// An idle worker on the producer's handle usually starts a job after one round trip instead of two. The claim can
// overtake the job, so the test takes the fastest of several jobs.
func TestLocalWorkerClaimsWithTheEnqueue(t *testing.T) {
	t.Parallel()
	withJobs(t, 2, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		net.SetLinks(testnet.Link{Delay: 10 * time.Millisecond})
		started := make(chan time.Time, 1)
		startPool(t, qs[1], collections.Pool{}, func(context.Context, *intJob) error {
			started <- time.Now()
			return nil
		})
		var latencies []time.Duration
		for _, job := range numberedJobs(20) {
			time.Sleep(100 * time.Millisecond)
			enqueued := time.Now()
			mustEnqueue(t, qs[1], job)
			latencies = append(latencies, (<-started).Sub(enqueued))
		}
		if slices.Min(latencies) >= 40*time.Millisecond {
			t.Errorf("with a round-trip time of 20 ms, the jobs started after %v", latencies)
		}
	})
}
