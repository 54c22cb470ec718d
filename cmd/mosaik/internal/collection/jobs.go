package collection

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/internal/humanize"
)

// Jobs prints the entries of a queue with what has become of them as jobs, in the order in which workers get them.
func Jobs(ctx context.Context, c Config) error {
	return queueKind.with(ctx, c, false, func(h handle) error {
		if err := h.Strong(ctx); err != nil {
			return err
		}
		t := table.Table{AlignLeft: true}
		t.Row("PRIORITY", "KEY", "STATE", "ATTEMPTS", "WORKER", "UNTIL")
		for j := range h.(*jsonQueue).Jobs() {
			until := ""
			if !j.Until.IsZero() {
				until = "in " + humanize.Span(time.Until(j.Until))
			}
			t.Row(string(j.Entry.Priority), string(j.Entry.Key), j.State.String(), strconv.Itoa(j.Attempts), j.Worker, until)
		}
		_, err := fmt.Fprint(c.Out, t.String())
		return err
	})
}

// Retry makes a job ready that was set aside or has a delay.
func Retry(ctx context.Context, c Config, name string) error {
	return queueKind.with(ctx, c, false, func(h handle) error {
		key, err := argument(h.Status().Keys, name)
		if err != nil {
			return fmt.Errorf("KEY: %w", err)
		}
		o, err := h.(*jsonQueue).Retry(ctx, key)
		if err == nil && !o.OK {
			err = fmt.Errorf("no job %s was set aside or has a delay", key)
		}
		return err
	})
}
