package jobs_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

func TestTryEnqueue(t *testing.T) {
	onServerAndClient(t, func(t *testing.T, c cluster, q *jobs.Queue[string]) {
		ctx := t.Context()
		try := func(what string, want bool, opts ...jobs.EnqueueOption) {
			if key, added, err := q.TryEnqueue(ctx, what, opts...); key == "" || added != want || err != nil {
				t.Errorf("%s: got %q, %t, %v; want added = %t", what, key, added, err, want)
			}
		}
		try("random key", true)
		try("new key", true, jobs.Unique("a"))
		try("ready job", false, jobs.Unique("a"))
		try("replacement", true, jobs.Key("a"))
		try("new key with a period", true, jobs.UniqueFor("b", time.Hour))
		startPool(t, q, 1, func(_ context.Context, job *jobs.Job[string]) error {
			try("running job", false, jobs.Unique(job.Key()))
			return nil
		})
		c.awaitFinished(ctx, 3, 0)
		try("completed within the period", false, jobs.UniqueFor("b", time.Hour))
		try("completed job", true, jobs.Unique("a"), jobs.Delay(time.Hour))
		try("delayed job", false, jobs.Unique("a"))
		if _, added, err := q.TryEnqueue(collections.Step(ctx, "s"), ""); added || !errors.Is(err, collections.ErrNotApplied) {
			t.Errorf("a step outside of a handler: got %t, %v", added, err)
		}
	})
}

// A retry gets the first results, although the queue has changed since.
func TestTryEnqueueAsStep(t *testing.T) {
	onServerAndClient(t, func(t *testing.T, c cluster, q *jobs.Queue[string]) {
		var results [2][]any // by attempt
		must(q.Enqueue(t.Context(), "parent"))
		startPool(t, q, 1, func(ctx context.Context, job *jobs.Job[string]) error {
			try := func(step string, opts ...jobs.EnqueueOption) {
				key, added, err := q.TryEnqueue(collections.Step(ctx, step), "child", append(opts, jobs.Delay(time.Hour))...)
				results[job.Attempt()-1] = append(results[job.Attempt()-1], must(key, err), added)
			}
			try("default key")
			try("added", jobs.Unique("a"))
			try("skipped", jobs.Unique("a"))
			if must(q.Remove(ctx, "a")) {
				return errors.New("the worker has failed after its writes")
			}
			return nil
		})
		c.awaitFinished(t.Context(), 1, 0)
		want := []any{results[0][0], true, "a", true, "a", false}
		if !slices.Equal(results[0], want) || !slices.Equal(results[1], want) {
			t.Errorf("the attempts got %v, want %v in both", results, want)
		}
	})
}
