package stored

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// format8 has the digests of steps, and updates of ephemeral entries.
var format8 = map[string]opener{
	"payments": stepDigests,
	"lenient":  stepDigests, // has format 7, although its commands have digests
	"services": ephemeralEntries,
	"growing":  largeLog,
}

// stepDigests opens a queue whose dead letters have added 1 to their own key in a map. A retry with another key must fail.
func stepDigests(n *node, name string) section {
	q, _ := openJobs(n, name)
	m, l := openCounts(n, name), openLog[string](n, name)
	contents := func() string { return entries(m) + words(n, l) + fmt.Sprintln(must(q.Stats(n.ctx)).Delayed, "delayed") }
	return section{func() string {
		text := contents()
		for _, job := range collect(q.Failed(n.ctx)) {
			text += fmt.Sprintf("%q with a traceback of %s\n", job.LastError, digest(job.Traceback))
		}
		return text
	}, func() {
		before, results := contents(), make(map[string]error)
		must(q.Client().RetryFailed(n.ctx))
		drain(n, q, func(ctx context.Context, job *jobs.Job[string]) error {
			results[job.Key()] = errorOf(m.Add(collections.Step(ctx, "add"), "same", 1))
			return nil
		})
		equal("retried jobs", len(results), 3)
		failsWith("a retry with the same key", results["same"], nil)
		changed := collections.ErrStepReused
		if name == "lenient in a snapshot" { // A snapshot in format 7 has no digests.
			changed = nil
		}
		failsWith("a retry with another key", results["keys"], changed)
		equalLines(contents(), before)
	}}
}
