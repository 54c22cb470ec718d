package member

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

func serveSchedules(ctx context.Context, m *member, x *exchange.ReadSchedules) error {
	now := m.Now()
	err := m.readQueue(ctx, x.Stale, func(r *replica.Replica) {
		q := r.Queue()
		x.Schema, x.Schedules = *r.Schema(), nil
		for s := range q.Schedules() {
			outcome := q.TickOutcome(&s)
			listed := exchange.ListedSchedule{StoredSchedule: s, LastJob: outcome.LastJob}
			since := q.UnfinishedSince(s.Key, now)
			switch {
			case outcome.Skip == replica.SkippedCompleted:
				listed.SkipReason = completedReason
			case outcome.Skip == replica.SkippedUnfinished && since != 0 && since <= s.Last:
				listed.SkipReason = unfinishedReason(q.Job(s.Key).AsOf(now))
			case outcome.Skip == replica.SkippedUnfinished:
				listed.SkipReason = "the previous job was unfinished"
			}
			x.Schedules = append(x.Schedules, listed)
		}
	})
	for i := range x.Schedules { // outside the read, because loading a time zone reads a file
		s := &x.Schedules[i]
		switch ticks, err := schedule.Of(s.Timing); {
		case err != nil:
			s.Problem = err.Error()
		case !s.Paused:
			s.Next = schedule.NextTick(ticks, schedule.PendingAfter(ticks, &s.StoredSchedule))
		}
		s.Last = schedule.LastTick(&s.StoredSchedule)
	}
	return err
}

// completedReason explains a tick that was skipped because of the template's UniqueFor.
const completedReason = "the previous job was completed within unique_for"

// unfinishedReason explains a tick that was skipped because of an unfinished job.
func unfinishedReason(job replica.Job) string {
	reason := fmt.Sprintf("the previous job is unfinished (state: %s, attempts: %d)", exchange.JobStateName(job.State), job.Attempts)
	if job.LastError != "" {
		reason += "; last error: " + names.Line(names.ParseFailure(job.LastError).Message, maxStatusError)
	}
	return reason
}
