package collections

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// This file applies the writes of a replica that have a writeID. Only the commands of the caller's write carry the id.
// Other commands that use the same context, such as declarations and renewals, do not.

// applyIdentified is apply for a write that consists of one command.
func (c *collection) applyIdentified(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	id, err := c.backend.writeID(ctx)
	if err != nil {
		return new(result), 0, err
	}
	cmd.Identity = id.identity(&cmd, 0)
	return c.backend.apply(ctx, cmd)
}

// recorded returns the result of an earlier command with the same Identity, or nil if there is none.
func (c *collection) recorded(ctx context.Context, o *replica.Identity, consistency groups.Consistency) (res *result, err error) {
	if o == nil {
		return nil, nil
	}
	x := &recordedExchange{identity: *o, stale: consistency == groups.Weak}
	err = c.backend.perform(ctx, x, modeOf(x.stale))
	if err == nil && x.result != nil { // the write ends as a duplicate, without a command
		_, err = reserveBatch(ctx, c, o)
	}
	return x.result, err
}

// recordedOr handles a write that failed with cause before it was sent. An earlier attempt may have caused the failure by
// its effect, so recordedOr returns the result of that attempt if there is one, and cause otherwise.
func (c *collection) recordedOr(ctx context.Context, o *replica.Identity, cause error) (*result, Version, error) {
	res, err := c.recorded(ctx, o, groups.Strong)
	switch {
	case err != nil:
		return new(result), 0, err
	case res == nil:
		return new(result), 0, cause
	default:
		noteDuplicate(ctx, o)
		return res, Version(res.FirstVersion), nil
	}
}

// conflictBackoff spaces the attempts of modifyRowIdentified.
var conflictBackoff = backoff.Exponential(time.Millisecond, 50*time.Millisecond)

// modifyRowIdentified is modifyRow for a write with an identity, which cannot share a command with other writes. The result
// has the written value, and OK reports whether the row exists afterwards.
func (c *collection) modifyRowIdentified(ctx context.Context, key replica.Text, o *replica.Identity, change func(result) updateStep) (*result, Version, error) {
	for conflicts := 0; ; conflicts++ {
		checks := []replica.Check{{Key: key}}
		row, _, err := c.backend.readRow(ctx, checks)
		if err != nil {
			return new(result), 0, err
		}
		s := change(row)
		if s.err == nil {
			s.err = c.expectRow(&checks[0], row)
		}
		if s.err != nil {
			return c.recordedOr(ctx, o, s.err)
		}
		cmd := c.command(s.op)
		cmd.If, cmd.Identity = checks, o
		if res, version, err := c.backend.apply(ctx, cmd); err != nil || !res.Conflicted() || res.Replayed {
			return res, version, err
		}
		if conflicts > 0 { // the next command reports a canceled context
			c.backend.sleep(ctx, conflictBackoff.Delay(conflicts, rand.Float64()))
		}
	}
}
