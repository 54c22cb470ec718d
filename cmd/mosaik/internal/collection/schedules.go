package collection

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// ScheduleJob is the template of a schedule as the command line gives it. An empty Key stands for the schedule's name.
type ScheduleJob struct {
	Priority, Key, Value string
	Unique               bool
}

// SetSchedule stores a schedule in a queue.
func SetSchedule(ctx context.Context, c Config, spec collections.ScheduleSpec, job ScheduleJob) error {
	if err := spec.Validate(); err != nil {
		return err
	}
	return queueKind.withHandle(ctx, c, true, func(h handle) error {
		args, err := parseArgs(h.status, queueKind.PutArgs, []string{job.Priority, job.Key, job.Value})
		if err != nil {
			return err
		}
		template := collections.JobSpec[text, text, text]{Priority: text(args[0]), Key: text(args[1]), Value: text(args[2]), Unique: job.Unique}
		return asQueue(h).SetSchedule(ctx, spec, template)
	})
}

// Schedules prints the stored schedules of a queue.
func Schedules(ctx context.Context, c Config, asJSON bool) error {
	return queueKind.withOnline(ctx, c, func(h handle) error {
		all, err := asQueue(h).Schedules(ctx)
		switch {
		case err != nil:
			return err
		case asJSON:
			return writeScheduleLines(c.Out, all)
		}
		_, err = io.WriteString(c.Out, scheduleTable(all))
		return err
	})
}

func scheduleTable(all []collections.ScheduleInfo) string {
	t := table.Table{AlignLeft: true}
	t.Row("NAME", "TICKS", "LAST", "NEXT", "VALUE", "LAST JOB", "SKIPPED BECAUSE")
	for _, s := range all {
		ticks, last, lastJob, next := "every "+s.Every.String(), "", "", s.Next.Format(time.RFC3339)
		if s.Cron != "" {
			ticks = s.Cron + " " + s.TimeZone
		}
		if !s.Last.IsZero() {
			last = s.Last.Format(time.RFC3339)
		}
		if !s.LastJob.IsZero() {
			lastJob = s.LastJob.Format(time.RFC3339)
		}
		switch {
		case s.Error != "":
			next = names.Line(s.Error, maxErrorWidth)
		case s.Paused:
			next = "paused"
		}
		t.Row(s.Name, ticks, last, next, names.Line(string(s.Job.Value), maxErrorWidth), lastJob, s.SkipReason)
	}
	return t.String()
}

// writeScheduleLines writes one line of JSON for each schedule.
func writeScheduleLines(out io.Writer, all []collections.ScheduleInfo) (err error) {
	type line struct {
		Name      string          `json:"name"`
		Cron      string          `json:"cron,omitempty"`
		TimeZone  string          `json:"time_zone,omitempty"`
		Every     float64         `json:"every_ms,omitempty"`
		CatchUp   int             `json:"catch_up"`
		Priority  json.RawMessage `json:"priority,omitempty"`
		Key       json.RawMessage `json:"key,omitempty"`
		Value     json.RawMessage `json:"value,omitempty"`
		Delay     float64         `json:"delay_ms,omitempty"`
		Unique    bool            `json:"unique,omitempty"`
		UniqueFor float64         `json:"unique_for_ms,omitempty"`
		Paused    bool            `json:"paused"`
		Last      time.Time       `json:"last,omitzero"`
		Next      time.Time       `json:"next,omitzero"`
		Error     string          `json:"error,omitempty"`

		LastJob    time.Time `json:"last_job,omitzero"`
		SkipReason string    `json:"skip_reason,omitempty"`
	}
	for _, s := range all {
		err = errors.Join(err, writeJSON(out, line{
			s.Name, s.Cron, s.TimeZone, milliseconds(s.Every), s.CatchUp,
			json.RawMessage(s.Job.Priority), json.RawMessage(s.Job.Key), json.RawMessage(s.Job.Value),
			milliseconds(s.Job.Delay), s.Job.Unique, milliseconds(s.Job.UniqueFor), s.Paused, s.Last, s.Next, s.Error,
			s.LastJob, s.SkipReason,
		}))
	}
	return err
}

// PauseSchedule pauses or resumes a stored schedule.
func PauseSchedule(ctx context.Context, c Config, name string, paused bool) error {
	return changeSchedule(ctx, c, name, func(h handle) (bool, error) { return asQueue(h).SetSchedulePaused(ctx, name, paused) })
}

// DeleteSchedule removes a stored schedule.
func DeleteSchedule(ctx context.Context, c Config, name string) error {
	return changeSchedule(ctx, c, name, func(h handle) (bool, error) { return asQueue(h).DeleteSchedule(ctx, name) })
}

func changeSchedule(ctx context.Context, c Config, name string, change func(handle) (found bool, err error)) error {
	return queueKind.withOnline(ctx, c, func(h handle) error {
		found, err := change(h)
		if err == nil && !found {
			err = fmt.Errorf("the queue %q has no schedule %q", h.name, name)
		}
		return err
	})
}

// Pause pauses or resumes a queue.
func Pause(ctx context.Context, c Config, paused bool) error {
	return queueKind.withOnline(ctx, c, func(h handle) error { return asQueue(h).SetPaused(ctx, paused) })
}
