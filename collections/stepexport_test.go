package collections_test

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// rename exports the queue of w, and imports it into a new queue that replaces it. If the import fails, w keeps its queue.
func (w *stepWorld) rename() (export string, err error) {
	var file bytes.Buffer
	checkNoError(w.T, w.queue.Client().Export(w.Context(), &file))
	export = file.String()
	renamed := must(jobs.Open[int](w.net.Node(0), "renamed", collections.ExpectMembers(1)))
	if _, err = renamed.Client().Import(w.Context(), &file); err == nil {
		w.queue = renamed
	} else if n := must(renamed.Client().Len(w.Context())); n != 0 {
		w.Errorf("the failed import has written %d jobs", n)
	}
	return export, err
}

// However an attempt with a step has ended, its job is not imported until the old queue has finished it.
func TestRenamedQueueRepeatsNoStep(t *testing.T) {
	type job = collections.Job[int, string, int]
	for name, end := range map[string]func(context.Context, *stepWorld, *job) error{
		"dead letter": func(ctx context.Context, _ *stepWorld, j *job) error {
			return j.Fail(ctx, jobs.Permanent(errStepCrash))
		},
		"backoff":  func(ctx context.Context, _ *stepWorld, j *job) error { return j.Fail(ctx, errStepCrash) },
		"returned": func(ctx context.Context, _ *stepWorld, j *job) error { return j.Return(ctx, 0) },
		"snoozed":  func(context.Context, *stepWorld, *job) error { return collections.Snooze(time.Hour) },
		"released": func(context.Context, *stepWorld, *job) error { return collections.Snooze(0) },
		"detached": func(ctx context.Context, _ *stepWorld, j *job) error {
			_, err := j.Detach(ctx, 5*time.Second)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStepWorld(t, func(w *stepWorld) {
				ctx := w.Context()
				must(w.queue.Enqueue(ctx, 1, jobs.Key("payment")))
				pool, stop := context.WithCancel(ctx)
				checkNoError(w.T, w.queue.Client().RunPool(pool, collections.Pool{Workers: 1}, func(ctx context.Context, j *job) error {
					stop()
					checkNoError(w.T, w.add(ctx, "debit", -100))
					return end(ctx, w, j)
				}))
				wantRejected := func() {
					w.Helper()
					_, err := w.rename()
					checkRejected(w.T, err, collections.ErrNotApplied, `"payment" may have made steps`)
				}
				wantRejected()
				must(w.queue.Retry(ctx, "payment")) // resets the attempts
				wantRejected()

				pay := func(ctx context.Context, _ *jobs.Job[int]) error { return w.add(ctx, "debit", -100) }
				w.runJobs(pay)
				w.wantSum("debit", -100)
				must(w.queue.Enqueue(ctx, 2))
				must(w.queue.Enqueue(ctx, 3, jobs.Delay(time.Second)))
				must(w.rename())
				w.runJobs(pay)
				w.wantSum("debit", -300)
			})
		})
	}
}

func TestDeadLetterWithoutStepsIsImported(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		must(w.queue.Enqueue(w.Context(), 1))
		w.runJobs(func(context.Context, *jobs.Job[int]) error { return jobs.Permanent(errStepCrash) })
		if export := must(w.rename()); strings.Contains(export, "steps") || must(w.queue.Stats(w.Context())).Failed != 1 {
			w.Errorf("the export is %s", export)
		}
	})
}
