package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

func TestEnqueueOptions(t *testing.T) {
	onServerAndClient(t, func(t *testing.T, c cluster, q *jobs.Queue[string]) {
		ctx := t.Context()
		must(q.Enqueue(ctx, "late", jobs.Priority(9), jobs.Delay(5*time.Second)))
		first, second := must(q.Enqueue(ctx, "twin")), must(q.Enqueue(ctx, "twin", jobs.Key("")))
		if first == "" || second == "" || first == second {
			t.Errorf("the random keys are %q and %q", first, second)
		}
		must(q.Enqueue(ctx, "replaced", jobs.Key("a")))
		must(q.Enqueue(ctx, "replacement", jobs.Key("a")))
		must(q.Enqueue(ctx, "unique", jobs.UniqueFor("b", time.Hour)))
		if n := must(q.EnqueueAll(ctx, jobs.New("skipped", jobs.Unique("b")), jobs.New("urgent", jobs.Priority(1)))); n != 1 {
			t.Errorf("EnqueueAll has added %d jobs, want 1", n)
		}
		removed := must(q.Enqueue(ctx, "removed"))
		if !must(q.Remove(ctx, removed)) || must(q.Remove(ctx, removed)) {
			t.Error("Remove does not report whether the job existed")
		}

		ran := make(chan string, 10)
		startPool(t, q, 1, func(_ context.Context, job *jobs.Job[string]) error {
			ran <- job.Value()
			return nil
		})
		for _, want := range []string{"urgent", "twin", "twin", "replacement", "unique", "late"} {
			if got := <-ran; got != want {
				t.Errorf("%q ran, want %q", got, want)
			}
		}
		if n := must(q.EnqueueAll(ctx, jobs.New("completed", jobs.UniqueFor("b", time.Hour)))); n != 0 {
			t.Error("a job was added within the time of UniqueFor")
		}
	})
}

func TestRetriesAndDeadLetters(t *testing.T) {
	onServerAndClient(t, func(t *testing.T, c cluster, q *jobs.Queue[string]) {
		ctx := t.Context()
		check(q.SetPolicy(ctx, jobs.Policy{MaxAttempts: 2}))
		must(q.Enqueue(ctx, "", jobs.Key("permanent")))
		must(q.Enqueue(ctx, "", jobs.Key("flaky")))
		startPool(t, q, 1, func(ctx context.Context, job *jobs.Job[string]) error {
			switch {
			case job.Key() == "flaky":
				return fmt.Errorf("attempt %d after %q", job.Attempt(), job.LastError())
			case job.Key() == "follow-up":
				return nil
			case job.LastError() == "" && time.Since(job.Enqueued()) < time.Second:
				return jobs.Permanent(errors.New("invalid"))
			}
			return job.DoneAndEnqueue(ctx, jobs.New("", jobs.Key("follow-up")))
		})
		c.awaitFinished(ctx, 0, 2)
		var got []string
		for job, err := range q.Failed(ctx) {
			check(err)
			got = append(got, fmt.Sprint(job.Entry.Key, " ", job.Attempts, " ", job.LastError))
		}
		if want := []string{"permanent 1 invalid", `flaky 2 attempt 2 after "attempt 1 after \"\""`}; !slices.Equal(got, want) {
			t.Errorf("the dead letters are %q, want %q", got, want)
		}
		time.Sleep(time.Second)
		if !must(q.Retry(ctx, "permanent")) || must(q.Retry(ctx, "unknown")) {
			t.Error("Retry does not report whether the job existed")
		}
		c.awaitFinished(ctx, 2, 1)
	})
}

func TestErrors(t *testing.T) {
	onServerAndClient(t, func(t *testing.T, c cluster, q *jobs.Queue[string]) {
		ctx := t.Context()
		must(q.Enqueue(ctx, "first"))
		if key, err := q.Enqueue(ctx, "second"); key == "" || !errors.Is(err, collections.ErrQueueFull) {
			t.Errorf("Enqueue on a full queue returned %q, %v", key, err)
		}
		if err := q.Run(ctx, jobs.Pool{}, nil); !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("Run without a handler returned %v", err)
		}
		check(q.Close())
		check(q.Close())
		_, enqueueErr := q.Enqueue(ctx, "third")
		_, statsErr := q.Stats(ctx)
		if !errors.Is(enqueueErr, collections.ErrClosed) || !errors.Is(statsErr, collections.ErrClosed) {
			t.Errorf("after Close, Enqueue returned %v and Stats returned %v", enqueueErr, statsErr)
		}
	}, collections.Bounded(1))
}

func TestResults(t *testing.T) {
	onServerAndClient(t, func(t *testing.T, c cluster, q *jobs.Queue[string]) {
		ctx := t.Context()
		check(q.SetPolicy(ctx, jobs.Policy{ResultTTL: time.Hour}))
		good, bad := must(q.Enqueue(ctx, "four")), must(q.Enqueue(ctx, ""))
		if got := must(q.Status(ctx, good)).State; got != collections.JobReady {
			t.Errorf("the state is %v, want ready", got)
		}
		startPool(t, q, 1, func(_ context.Context, job *jobs.Job[string]) error {
			if job.Value() == "" {
				return jobs.Permanent(errors.New("no text"))
			}
			return job.SetResult(len(job.Value()))
		})
		var length int
		check(q.Wait(ctx, good, &length))
		check(q.Wait(ctx, good, nil))
		if length != 4 || q.Wait(ctx, good, new(string)) == nil {
			t.Errorf("the result is %d, or it was decoded as a string", length)
		}
		if err := q.Wait(ctx, bad, &length); !errors.Is(err, collections.ErrJobFailed) {
			t.Errorf("Wait for a dead letter returned %v", err)
		}
	})
}

func TestSchedules(t *testing.T) {
	onServerAndClient(t, func(t *testing.T, c cluster, q *jobs.Queue[string]) {
		ctx := t.Context()
		check(q.SetSchedule(ctx, jobs.Schedule{Name: "report", Every: time.Second}, "daily", jobs.Priority(3)))
		job := must(q.Client().Take(ctx, time.Minute)).Entry()
		if !strings.HasPrefix(job.Key, "report@") || job.Value != "daily" || job.Priority != 3 {
			t.Errorf("the schedule has enqueued %+v", job)
		}
		if !must(q.DeleteSchedule(ctx, "report")) || must(q.DeleteSchedule(ctx, "report")) {
			t.Error("DeleteSchedule does not report whether the schedule existed")
		}
	})
}
