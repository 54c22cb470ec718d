package collection

import (
	"context"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/mosaik-go/mosaik/internal/humanize"
)

// Jobs prints the entries of a queue with what has become of them as jobs, in the order in which workers get them.
func Jobs(ctx context.Context, c Config) error {
	return queueKind.with(ctx, c, false, func(h handle) error {
		if err := h.Strong(ctx); err != nil {
			return err
		}
		w := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "PRIORITY\tKEY\tSTATE\tATTEMPTS\tWORKER\tUNTIL")
		for j := range h.(*jsonQueue).Jobs() {
			until := ""
			if !j.Until.IsZero() {
				until = "in " + humanize.Span(time.Until(j.Until))
			}
			fmt.Fprintf(w, "%s\t%s\t%v\t%d\t%s\t%s\n", j.Entry.Priority, j.Entry.Key, j.State, j.Attempts, j.Worker, until)
		}
		return w.Flush()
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
