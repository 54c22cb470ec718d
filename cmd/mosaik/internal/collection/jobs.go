package collection

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/jsoncollection"
)

// Jobs prints the entries of a queue with their job states, in dequeue order.
func Jobs(ctx context.Context, c Config) error {
	return queueKind.withHandle(ctx, c, false, func(h handle) error {
		if err := h.Strong(ctx); err != nil {
			return err
		}
		t := table.Table{AlignLeft: true}
		t.Row("PRIORITY", "KEY", "STATE", "ATTEMPTS", "WORKER", "UNTIL")
		for j := range h.(*jsoncollection.Queue).Jobs() {
			until := ""
			if !j.Until.IsZero() {
				until = "in " + humanize.Duration(time.Until(j.Until))
			}
			t.Row(string(j.Entry.Priority), string(j.Entry.Key), j.State.String(), strconv.Itoa(j.Attempts), j.Worker, until)
		}
		_, err := fmt.Fprint(c.Out, t.String())
		return err
	})
}

// Retry makes a failed (dead-letter) or delayed job ready.
func Retry(ctx context.Context, c Config, name string) error {
	return queueKind.withHandle(ctx, c, false, func(h handle) error {
		key, err := parseArg(h.Status().Keys, name)
		if err != nil {
			return fmt.Errorf("KEY: %w", err)
		}
		o, err := h.(*jsoncollection.Queue).Retry(ctx, key)
		if err == nil && !o.OK {
			err = fmt.Errorf("no failed or delayed job has the key %s", key)
		}
		return err
	})
}
