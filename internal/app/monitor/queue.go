package monitor

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// backlogInterval is the time between two samples of a backlog.
	backlogInterval = time.Minute
	// droppedResultsWindow is how long dropped results are a problem after the monitor has noticed them.
	droppedResultsWindow = 10 * time.Minute
)

// backlog tracks the ready jobs of a queue across rounds.
type backlog struct {
	ready     int // the latest sample
	sampledAt time.Time
	shrank    bool // the latest sample is lower than the previous sample
	hadWorker bool // the queue has shown a claim in some round

	resultsDropped uint64
	droppedAt      time.Time // when resultsDropped last increased
}

// trackBacklogs updates the backlogs of the online queues, and forgets all other queues.
func (an *Analyzer) trackBacklogs(v *view) {
	v.backlogs = make(map[id.ID]backlog)
	for i := range v.Groups {
		g := &v.Groups[i]
		if _, seen := v.backlogs[g.ID]; seen || g.Collection.Kind != "queue" || !g.Online {
			continue
		}
		jobs, b := g.Collection.Jobs, an.backlogs[g.ID]
		if v.at.Sub(b.sampledAt) >= backlogInterval {
			b.ready, b.sampledAt, b.shrank = jobs.Ready, v.at, jobs.Ready < b.ready
		}
		b.hadWorker = b.hadWorker || jobs.Taken > 0 || jobs.Failed > 0 || jobs.Completed > 0 || jobs.FailedAttempts > 0
		if jobs.ResultsDropped > b.resultsDropped {
			b.droppedAt = v.at
		}
		b.resultsDropped = jobs.ResultsDropped
		v.backlogs[g.ID] = b
	}
	an.backlogs = v.backlogs
}

// queueFindings returns a finding for each job queue that is not draining. A plain priority queue may keep its
// entries indefinitely.
func (v *view) queueFindings() (out []finding) {
	for i := range v.Groups {
		g := &v.Groups[i]
		jobs, b := g.Collection.Jobs, v.backlogs[g.ID]
		needsWorkers := jobs.HoldsJobs || b.hadWorker
		if !g.Online || !needsWorkers || jobs.OldestReadyAge() < diagnose.MaxJobWait || b.shrank || jobs.Ready < b.ready {
			continue
		}
		f := v.groupFinding(g, "queue-not-draining", diagnose.Warn)
		f.plural, f.delay, f.resolveDelay = "queues are not draining", 2*shortGrace, shortGrace
		f.Text, f.node = f.subject+" is not draining", g.Leader
		f.resolved, f.resolvedPlural = f.subject+" is draining again", "queues are draining again"
		v.setCollectionCause(&f, status.CodeQueueNotDraining, fmt.Sprintf("it has %s, the oldest has waited %s, and workers hold %s",
			humanize.Count(jobs.Ready, "ready job"), humanize.Duration(jobs.OldestReadyAge()), humanize.Count(jobs.Taken, "job")), g.Collection, nil)
		out = append(out, f)
	}
	return out
}

// jobFindings returns the findings for dead letters, blocked schedules and dropped results.
func (v *view) jobFindings() (out []finding) {
	for i := range v.Groups {
		g := &v.Groups[i]
		if !g.Online {
			continue
		}
		var failing *status.LogConsumer // a worker group with dead letters
		add := func(code status.Code, what, reason string) {
			f := v.groupFinding(g, string(code), diagnose.Warn)
			f.Text, f.plural = f.subject+" has "+what, "collections have "+what
			f.node, f.resolveDelay = g.Leader, shortGrace
			v.setCollectionCause(&f, code, reason, g.Collection, failing)
			out = append(out, f)
		}
		jobs := g.Collection.Jobs
		if log := g.Collection.Log; log != nil {
			for _, c := range log.Consumers {
				jobs.Failed += c.Failed
				if failing == nil && c.Failed > 0 {
					failing = &c
				}
			}
		}
		if jobs.Failed > 0 {
			add(status.CodeDeadLetters, "dead letters", humanize.Count(jobs.Failed, "job")+" failed and will not be retried")
		}
		if jobs.BlockedSchedules > 0 {
			add(status.CodeScheduleBlocked, "blocked schedules", "it cannot enqueue the jobs of "+humanize.Count(jobs.BlockedSchedules, "schedule"))
		}
		if jobs.ResultsDropped > 0 && v.at.Sub(v.backlogs[g.ID].droppedAt) < droppedResultsWindow {
			add(status.CodeResultsDropped, "dropped results", humanize.Count(jobs.ResultsDropped, "result")+" in total exceeded its size limit")
		}
	}
	return out
}
