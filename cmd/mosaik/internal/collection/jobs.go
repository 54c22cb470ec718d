package collection

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/status"
)

// jobInfo is a job whose priority, key and value are JSON.
type jobInfo = collections.JobInfo[text, text, text]

// maxErrorWidth limits an error in a table, in bytes.
const maxErrorWidth = 200

// Jobs prints the entries of a queue with their job states, in dequeue order. If state is not empty, it prints only the
// jobs in that state.
func Jobs(ctx context.Context, c Config, state string, asJSON bool) error {
	if !slices.Contains([]string{"", "ready", "delayed", "taken", "failed"}, state) {
		return fmt.Errorf("--state: unknown state %q: want ready, delayed, taken or failed", state)
	}
	return queueKind.withHandle(ctx, c, false, func(h handle) error {
		var readErr error
		jobs := func(yield func(jobInfo) bool) {
			for j, err := range asQueue(h).Jobs(ctx) {
				readErr = err
				if err != nil || (state == "" || j.State.String() == state) && !yield(j) {
					return
				}
			}
		}
		if asJSON {
			err := writeJobLines(c.Out, jobs)
			return cmp.Or(readErr, err)
		}
		formatted := jobTable(jobs, time.Now())
		if readErr != nil {
			return readErr
		}
		_, err := io.WriteString(c.Out, formatted)
		return err
	})
}

// jobTable formats jobs as a table.
func jobTable(jobs iter.Seq[jobInfo], now time.Time) string {
	t := table.Table{AlignLeft: true}
	t.Row("PRIORITY", "KEY", "STATE", "ATTEMPTS", "WORKER", "UNTIL", "AGE", "LAST ERROR")
	for j := range jobs {
		until, age := "", ""
		if !j.Until.IsZero() {
			until = "in " + humanize.Duration(j.Until.Sub(now))
		}
		if !j.Enqueued.IsZero() {
			age = humanize.Duration(now.Sub(j.Enqueued))
		}
		t.Row(string(j.Entry.Priority), string(j.Entry.Key), j.State.String(), strconv.Itoa(j.Attempts), j.Worker, until, age, names.Line(j.LastError, maxErrorWidth))
	}
	return t.String()
}

// writeJobLines writes one line of JSON for each job.
func writeJobLines(out io.Writer, jobs iter.Seq[jobInfo]) error {
	type line struct {
		Priority  json.RawMessage `json:"priority"`
		Key       json.RawMessage `json:"key"`
		Value     json.RawMessage `json:"value"`
		State     string          `json:"state"`
		Attempts  int             `json:"attempts"`
		Worker    string          `json:"worker,omitempty"`
		Until     time.Time       `json:"until,omitzero"`
		Enqueued  time.Time       `json:"enqueued,omitzero"`
		LastError string          `json:"last_error,omitempty"`
		Traceback string          `json:"traceback,omitempty"`
		FailedAt  time.Time       `json:"failed_at,omitzero"`
	}
	w := bufio.NewWriter(out)
	for j := range jobs {
		err := writeJSON(w, line{
			Priority: json.RawMessage(j.Entry.Priority), Key: json.RawMessage(j.Entry.Key), Value: json.RawMessage(j.Entry.Value),
			State: j.State.String(), Attempts: j.Attempts, Worker: j.Worker,
			Until: j.Until, Enqueued: j.Enqueued, LastError: j.LastError, Traceback: j.Traceback, FailedAt: j.FailedAt,
		})
		if err != nil {
			return err
		}
	}
	return w.Flush()
}

// writeJSON writes v as one line.
func writeJSON(out io.Writer, v any) error {
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// JobSummary prints the number of jobs in each state, the wait of the oldest ready job, the totals and the last error.
func JobSummary(ctx context.Context, c Config, asJSON bool) error {
	return queueKind.withOnline(ctx, c, func(h handle) error {
		s := h.status.Jobs
		if asJSON {
			type summary struct {
				status.JobSummary
				Traceback string `json:"traceback,omitempty"`
			}
			return writeJSON(c.Out, summary{status.JobSummary{
				Managed: s.Managed, Paused: s.Paused, Ready: s.Ready, Delayed: s.Delayed, Taken: s.Taken, Failed: s.Failed,
				OldestReady: float64(s.OldestReady.Milliseconds()), Completed: s.Completed, FailedAttempts: s.FailedAttempts,
				Dropped: s.Dropped, ResultsDropped: s.ResultsDropped, LastError: s.LastError, LastErrorAt: s.LastErrorAt,
			}, s.Traceback})
		}
		_, err := io.WriteString(c.Out, summaryTable(s))
		return err
	})
}

func summaryTable(s collections.JobStats) string {
	t := table.Table{AlignLeft: true}
	if s.Paused {
		t.Row("paused", "yes")
	}
	t.Row("ready", humanize.Number(s.Ready))
	t.Row("delayed", humanize.Number(s.Delayed))
	t.Row("taken", humanize.Number(s.Taken))
	t.Row("failed", humanize.Number(s.Failed))
	if s.Ready > 0 {
		t.Row("oldest ready", humanize.Duration(s.OldestReady))
	}
	t.Row("completed", humanize.Number(s.Completed))
	t.Row("failed attempts", humanize.Number(s.FailedAttempts))
	if !s.LastErrorAt.IsZero() {
		t.Row("last error", humanize.Timestamp(s.LastErrorAt)+": "+names.Line(s.LastError, maxErrorWidth))
	}
	return t.String()
}

// Retry makes a failed (dead-letter) or delayed job ready.
func Retry(ctx context.Context, c Config, name string) error {
	return queueKind.withHandle(ctx, c, false, func(h handle) error {
		key, err := parseArg(h.status.Keys, name)
		if err != nil {
			return fmt.Errorf("KEY: %w", err)
		}
		o, err := asQueue(h).Retry(ctx, key)
		if err == nil && !o.OK {
			err = fmt.Errorf("no failed or delayed job has the key %s", key)
		}
		return err
	})
}

// RetryFailed makes all dead letters ready. It returns the number of changed jobs, also with an error.
func RetryFailed(ctx context.Context, c Config) (int, error) {
	return applyToFailed(ctx, c, (*jsoncollection.QueueClient).RetryFailed)
}

// PurgeFailed removes all dead letters. It returns the number of removed jobs, also with an error.
func PurgeFailed(ctx context.Context, c Config) (int, error) {
	return applyToFailed(ctx, c, (*jsoncollection.QueueClient).PurgeFailed)
}

func applyToFailed(ctx context.Context, c Config, apply func(*jsoncollection.QueueClient, context.Context) (collections.Outcome[int], error)) (n int, err error) {
	err = queueKind.withOnline(ctx, c, func(h handle) error {
		o, err := apply(asQueue(h), ctx)
		n = o.Value
		return err
	})
	return n, err
}
