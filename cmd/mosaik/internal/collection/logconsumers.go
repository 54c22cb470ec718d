package collection

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	units "github.com/dustin/go-humanize"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/status"
)

// Cursors prints the extent of a log and the progress of its cursors and worker groups. It warns about those that have lost
// items or are about to.
func Cursors(ctx context.Context, c Config, asJSON bool) error {
	return withLog(ctx, c, func(l *jsoncollection.LogClient) error {
		info, err := l.Info(ctx)
		if err != nil {
			return err
		}
		summary := summarize(info)
		if asJSON {
			return writeJSON(c.Out, summary)
		}
		_, err = io.WriteString(c.Out, describeLog(info)+consumerTable(summary.Consumers))
		for _, consumer := range summary.Consumers {
			if warning := consumer.Warning(); warning != "" {
				fmt.Fprintln(c.Log, "mosaik: warning:", warning)
			}
		}
		return err
	})
}

// summarize converts info to the form that the status uses, but with all consumers.
func summarize(info collections.LogInfo) status.LogSummary {
	s := status.LogSummary{Oldest: info.Oldest, Next: info.Next, Bytes: info.Bytes, KeepBytes: info.KeepBytes, KeepFor: milliseconds(info.KeepFor), KeepUnread: info.KeepUnread, MaxBytes: info.MaxBytes}
	add := func(p collections.Progress, c status.LogConsumer) {
		c.Name, c.Offset, c.Lag, c.LagTime, c.RetentionUsed, c.Lost = p.Name, p.Offset, p.Lag, milliseconds(p.LagTime), p.RetentionUsed, p.Lost
		c.Estimated, c.Protected = p.Estimated, info.KeepUnread
		s.Consumers = append(s.Consumers, c)
	}
	for _, c := range info.Cursors {
		add(c.Progress, status.LogConsumer{Kind: "cursor", Reader: c.Reader})
	}
	for _, w := range info.Workers {
		add(w.Progress, status.LogConsumer{Kind: "workers", Taken: w.Jobs.Taken, Delayed: w.Jobs.Delayed, Failed: w.Jobs.Failed, Dropped: w.Jobs.Dropped, Note: w.Note})
	}
	return s
}

// describeLog returns a line with the extent and the retention of a log.
func describeLog(info collections.LogInfo) string {
	extent := fmt.Sprintf("no items; the next offset is %d", info.Next)
	if info.Oldest < info.Next {
		extent = fmt.Sprintf("%s at offsets %d to %d, %s", humanize.Count(info.Next-info.Oldest, "item"), info.Oldest, info.Next-1, formatBytes(info.Bytes))
	}
	retention := "unlimited"
	switch {
	case info.KeepBytes > 0 && info.KeepFor > 0:
		retention = formatBytes(info.KeepBytes) + " and " + info.KeepFor.String()
	case info.KeepBytes > 0:
		retention = formatBytes(info.KeepBytes)
	case info.KeepFor > 0:
		retention = info.KeepFor.String()
	case info.MaxBytes > 0:
		retention = "none"
	}
	if info.KeepUnread {
		retention += ", keeping unread items"
	}
	if info.MaxBytes > 0 {
		retention += "; rejects appends at " + formatBytes(info.MaxBytes)
	}
	return extent + "; retention: " + retention + "\n"
}

func formatBytes(n int64) string { return units.IBytes(uint64(n)) }

func consumerTable(consumers []status.LogConsumer) string {
	if len(consumers) == 0 {
		return "no cursors or worker groups\n"
	}
	t := table.Table{AlignLeft: true}
	t.Row("KIND", "NAME", "OFFSET", "LAG", "AGE", "RETENTION", "LOST", "STATE")
	for _, c := range consumers {
		age, state := "", "no reader"
		if c.Lag > 0 {
			age = humanize.Duration(time.Duration(c.LagTime * float64(time.Millisecond)))
		}
		switch {
		case c.Kind == "workers":
			state = fmt.Sprintf("%s taken, %s failed", humanize.Number(c.Taken), humanize.Number(c.Failed))
			if c.Delayed > 0 {
				state += fmt.Sprintf(", %s waiting for a retry", humanize.Number(c.Delayed))
			}
		case c.Reader != "":
			state = "read by " + names.Line(c.Reader, maxErrorWidth)
		}
		lost := humanize.Number(c.Lost)
		if c.Estimated && c.Lost > 0 {
			lost = "up to " + lost
		}
		t.Row(c.Kind, c.Name, strconv.FormatUint(c.Offset, 10), humanize.Number(c.Lag), age, fmt.Sprintf("%.0f %%", 100*c.RetentionUsed), lost, state)
	}
	return t.String()
}

// Consumer names a cursor or a worker group of a log. Exactly one field is set.
type Consumer struct{ Cursor, Workers string }

// deletable has the methods that cursors and worker groups share.
type deletable interface {
	Delete(context.Context) (bool, error)
}

func (c Consumer) of(l *jsoncollection.LogClient) deletable {
	if c.Workers != "" {
		return l.Workers(c.Workers)
	}
	return l.Cursor(c.Cursor)
}

// check returns an error that lists the alternatives if the log does not have the consumer.
func (c Consumer) check(ctx context.Context, l *jsoncollection.LogClient) error {
	info, err := l.Info(ctx)
	if err != nil {
		return err
	}
	kind, what, name := "cursor", "cursor", input.Text(cmp.Or(c.Workers, c.Cursor))
	if c.Workers != "" {
		kind, what = "workers", "worker group"
	}
	var existing []string
	for _, consumer := range summarize(info).Consumers {
		if consumer.Kind == kind {
			existing = append(existing, consumer.Name)
		}
	}
	if slices.Contains(existing, name) {
		return nil
	}
	return fmt.Errorf("the log does not have the %s %q: %s", what, name, survey{names: existing}.alternatives(what))
}

// Seek moves a consumer to a position. It creates a cursor if needed. A worker group must exist, because its first use
// determines its order. For a worker group, Seek reports the effect.
func Seek(ctx context.Context, c Config, consumer Consumer, to collections.Position) error {
	if consumer.Workers == "" {
		return withLog(ctx, c, func(l *jsoncollection.LogClient) error { return l.Cursor(consumer.Cursor).Seek(ctx, to) })
	}
	return withWorkers(ctx, c, consumer.Workers, func(w *collections.Workers[text]) error {
		m, err := w.Move(ctx, to)
		if err == nil {
			fmt.Fprintf(c.Log, "moved from offset %d to %d: %s skipped, %s to run again; %s and %s dropped\n", m.From, m.To,
				humanize.Count(m.Skipped, "item"), humanize.Number(m.Repeated), humanize.Count(m.Claims, "claim"), humanize.Count(m.DeadLetters, "dead letter"))
		}
		return err
	})
}

// Forget deletes a consumer.
func Forget(ctx context.Context, c Config, consumer Consumer) error {
	return withLog(ctx, c, func(l *jsoncollection.LogClient) error {
		err := consumer.check(ctx, l)
		if err == nil {
			_, err = consumer.of(l).Delete(ctx)
		}
		return err
	})
}

// withWorkers calls do with an existing worker group.
func withWorkers(ctx context.Context, c Config, group string, do func(*collections.Workers[text]) error) error {
	return withLog(ctx, c, func(l *jsoncollection.LogClient) error {
		if err := (Consumer{Workers: group}).check(ctx, l); err != nil {
			return err
		}
		return do(l.Workers(group))
	})
}

// FailedItems prints the dead letters of a worker group.
func FailedItems(ctx context.Context, c Config, group string, asJSON bool) error {
	type line struct {
		Offset      uint64          `json:"offset"`
		Time        time.Time       `json:"time,omitzero"`
		Value       json.RawMessage `json:"value,omitempty"`
		Unavailable string          `json:"error,omitempty"`
		Attempts    int             `json:"attempts"`
		Worker      string          `json:"worker,omitempty"`
		LastError   string          `json:"last_error,omitempty"`
		Traceback   string          `json:"traceback,omitempty"`
		FailedAt    time.Time       `json:"failed_at,omitzero"`
	}
	return withWorkers(ctx, c, group, func(w *collections.Workers[text]) error {
		out, t := bufio.NewWriter(c.Out), table.Table{AlignLeft: true}
		t.Row("OFFSET", "ATTEMPTS", "WORKER", "FAILED", "LAST ERROR")
		for f, err := range w.FailedJobs(ctx) {
			l := line{f.Item.Offset, f.Item.Time, json.RawMessage(f.Item.Value), "", f.Attempts, f.Worker, f.LastError, f.Traceback, f.FailedAt}
			if f.Unavailable != nil {
				l.Unavailable = f.Unavailable.Error()
			}
			if err == nil && asJSON {
				err = writeJSON(out, l)
			}
			if err != nil {
				return cmp.Or(out.Flush(), err)
			}
			t.Row(strconv.FormatUint(l.Offset, 10), strconv.Itoa(l.Attempts), names.Line(l.Worker, maxErrorWidth), humanize.Timestamp(l.FailedAt), names.Line(l.LastError, maxErrorWidth))
		}
		if !asJSON {
			_, _ = out.WriteString(t.String()) // Flush returns the error.
		}
		return out.Flush()
	})
}

// RetryFailedItems makes the dead letters at the offsets ready, or all of them if there are no offsets. It returns the
// number of changed items, also with an error.
func RetryFailedItems(ctx context.Context, c Config, group string, offsets []uint64) (n int, err error) {
	err = withWorkers(ctx, c, group, func(w *collections.Workers[text]) (err error) {
		if len(offsets) == 0 {
			n, err = w.RetryFailed(ctx)
		}
		for _, offset := range offsets {
			if ok, err := w.Retry(ctx, offset); !ok {
				return cmp.Or(err, fmt.Errorf("the item at offset %d is neither a dead letter nor delayed", offset))
			}
			n++
		}
		return err
	})
	return n, err
}

// PurgeFailedItems removes all dead letters of a worker group. It returns their number, also with an error.
func PurgeFailedItems(ctx context.Context, c Config, group string) (n int, err error) {
	err = withWorkers(ctx, c, group, func(w *collections.Workers[text]) (err error) {
		n, err = w.PurgeFailed(ctx)
		return err
	})
	return n, err
}
