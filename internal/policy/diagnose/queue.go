package diagnose

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/status"
)

// MaxJobWait is how long a job may be ready before its queue has a problem. The alert MosaikQueueNotDraining has the same threshold.
const MaxJobWait = 10 * time.Minute

// IdleQueueNote describes a queue whose jobs wait while no worker holds one, or returns an empty string. It covers the cases of
// status.CodeQueueNotDraining that a single status shows.
func IdleQueueNote(g *status.Group) string {
	jobs := g.Collection.Jobs
	lacksWorkers := jobs.HoldsJobs && !jobs.Paused && jobs.Taken == 0
	if !g.Online || !lacksWorkers || jobs.OldestReadyAge() < MaxJobWait {
		return ""
	}
	return fmt.Sprintf("the queue has %s, the oldest has waited %s, and no worker holds a job",
		humanize.Count(jobs.Ready, "ready job"), humanize.Duration(jobs.OldestReadyAge()))
}
