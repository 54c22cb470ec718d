package collections

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

const (
	// pollInterval is the maximum time between two checks for expired entries, and the interval of other background
	// retries.
	pollInterval = time.Second
	// expiryGrace is how long other members wait for the leader to remove expired entries before they do it themselves.
	expiryGrace = 2 * time.Second
)

// maintain runs the background work of a writer until ctx is done. It declares the writer's types, removes expired
// entries when no other write does, and logs rejected type declarations.
func (c *collection) maintain(ctx context.Context, logger *slog.Logger) {
	if c.group.When().Online(ctx) == nil {
		_ = c.ensureDeclared(ctx) // writes report the error
	}
	logged := c.lastRejection()
	for {
		committed := c.group.When().Committed()
		if r := c.lastRejection(); r != logged {
			if logged = r; r != "" {
				logger.Warn("a program with incompatible types cannot use the collection", "refused", r)
			}
		}
		var next int64
		c.inspect(func(m *stateMachine) { next = m.data.NextCleanup() })
		if next == 0 {
			if _, err := committed.Changed(ctx); err != nil {
				return
			}
			if !c.sleep(ctx, pollInterval) {
				return
			}
			continue
		}
		wait := time.Duration(next - c.now())
		if !c.group.IsLeader() {
			wait += expiryGrace
		}
		if wait <= 0 {
			if _, err := c.group.Execute(ctx, replica.Command{}); err == nil { // every command removes expired entries
				continue
			}
			wait = pollInterval
		}
		if !c.sleep(ctx, min(wait, pollInterval)) {
			return
		}
	}
}

// lastRejection describes the latest rejected type declaration: its time and how the types differ. It returns an empty
// string if no declaration was rejected.
func (c *collection) lastRejection() (text string) {
	c.inspect(func(m *stateMachine) {
		if s := m.data.Schema(); s.RejectedAt != 0 && !adoptsInstead(s) {
			text = fmt.Sprintf("%s: %v", time.Unix(0, s.RejectedAt).UTC().Format(time.DateTime), s.CheckTypes(s.Rejected))
		}
	})
	return text
}

// sleep waits for d. It returns false if ctx is done or the group stops first.
func (c *collection) sleep(ctx context.Context, d time.Duration) bool {
	if c.client != nil {
		sleep(ctx, d, c.lifetime.Done())
		return ctx.Err() == nil && c.lifetime.Err() == nil
	}
	timer, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = c.group.When().Failed(timer) // returns early only if the group stops
	return timer.Err() != nil && ctx.Err() == nil
}
