package collections

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

const (
	// pollInterval is the maximum time between two checks for expired entries, and the interval of other background
	// retries.
	keepPause = time.Second
	// expiryGrace is how long other members wait for the leader to remove expired entries before they do it themselves.
	keepGrace = 2 * time.Second
)

// maintain runs the background work of a writer until ctx is done. It declares the writer's types, removes expired
// entries when no other write does, and logs rejected type declarations.
func (c *collection) keep(ctx context.Context, logger *slog.Logger) {
	if c.group.When().Online(ctx) == nil {
		_ = c.declare(ctx) // writes report the error
	}
	told := c.refusal()
	for {
		committed := c.group.When().Committed()
		if r := c.refusal(); r != told {
			if told = r; r != "" {
				logger.Warn("a program with incompatible types cannot use the collection", "refused", r)
			}
		}
		var next int64
		c.see(func(m *machine) { next = m.data.NextDue() })
		if next == 0 {
			if _, err := committed.Changed(ctx); err != nil {
				return
			}
			if !c.pause(ctx, keepPause) {
				return
			}
			continue
		}
		wait := time.Duration(next - c.now())
		if !c.group.IsLeader() {
			wait += keepGrace
		}
		if wait <= 0 {
			if _, err := c.group.Execute(ctx, replica.Command{}); err == nil { // every command removes expired entries
				continue
			}
			wait = keepPause
		}
		if !c.pause(ctx, min(wait, keepPause)) {
			return
		}
	}
}

// lastRejection describes the latest rejected type declaration: its time and how the types differ. It returns an empty
// string if no declaration was rejected.
func (c *collection) refusal() (text string) {
	c.see(func(m *machine) {
		if s := m.data.Schema(); s.RefusedAt != 0 {
			text = fmt.Sprintf("%s: %v", time.Unix(0, s.RefusedAt).UTC().Format(time.DateTime), s.Misfit(s.Refused))
		}
	})
	return text
}

// sleep waits for d. It returns false if ctx is done or the group stops first.
func (c *collection) pause(ctx context.Context, d time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = c.group.When().Failed(ctx) // returns early only if the group stops
	return errors.Is(ctx.Err(), context.DeadlineExceeded)
}
