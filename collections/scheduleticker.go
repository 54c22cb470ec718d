package collections

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

const (
	// tickGrace is how long other members wait for the leader to enqueue a tick before they do it themselves.
	tickGrace = 500 * time.Millisecond
	// maxTicksPerTurn limits the ticks that one schedule enqueues before the next schedule has its turn.
	maxTicksPerTurn = 100
)

// scheduleTicker enqueues the ticks of a queue's stored schedules for a maintainer.
type scheduleTicker struct {
	coll   *member
	logger *slog.Logger
	// known holds the schedules of the latest call of enqueueDue by name.
	known map[string]*knownSchedule
}

// knownSchedule is what a scheduleTicker remembers about a schedule.
type knownSchedule struct {
	timing replica.Timing
	ticks  Schedule // nil if this host cannot compute them
	// next is the first tick that follows after, or zero. Both are in Unix nanoseconds.
	after, next int64
	// retryAt is the group's time before which a queue without room is not tried again. It is zero unless the latest attempt
	// has found no room.
	retryAt int64
}

// enqueueDue enqueues the ticks that are due, and returns the time until it should be called again, at most pollInterval.
func (t *scheduleTicker) enqueueDue(ctx context.Context) time.Duration {
	var schema replica.Schema
	var stored []replica.StoredSchedule
	t.coll.inspect(func(m *stateMachine) { schema, stored = *m.data.Schema(), slices.Collect(m.data.Queue().Schedules()) })
	previous, wait, grace := t.known, pollInterval, tickGrace
	if t.coll.group.IsLeader() {
		grace = 0
	}
	t.known = make(map[string]*knownSchedule, len(stored))
	for _, s := range stored {
		k := t.refresh(previous[s.Name], &s)
		t.known[s.Name] = k
		if s.Paused || k.next == 0 {
			continue
		}
		until := time.Duration(max(k.next, k.retryAt)-t.coll.now()) + grace
		if until <= 0 {
			until = t.enqueueTicks(ctx, &schema, s, k)
		}
		wait = min(wait, until)
	}
	return wait
}

// refresh updates what is known about a schedule. k is nil if the schedule is new.
func (t *scheduleTicker) refresh(k *knownSchedule, s *replica.StoredSchedule) *knownSchedule {
	if k == nil || k.timing != s.Timing {
		ticks, err := scheduleOf(s.Timing)
		if err != nil {
			t.logger.Warn("this node cannot compute the ticks of a schedule, and leaves them to other members", "schedule", s.Name, "err", err)
		}
		k = &knownSchedule{timing: s.Timing, ticks: ticks, after: -1}
	}
	if k.ticks != nil && k.after != s.After {
		k.after, k.next = s.After, nextTick(k.ticks, s.After)
	}
	return k
}

// enqueueTicks enqueues the due ticks of a schedule in order, and returns how long to wait before the next attempt.
func (t *scheduleTicker) enqueueTicks(ctx context.Context, schema *replica.Schema, s replica.StoredSchedule, k *knownSchedule) time.Duration {
	after, now := time.Unix(0, s.After).UTC(), t.coll.now()
	ticks, skipped, _ := dueTicks(k.ticks, after, time.Unix(0, now).UTC(), s.CatchUp) // scheduleOf limits the rate of the ticks
	if len(ticks) == 0 {
		return pollInterval
	}
	for i, tick := range ticks[:min(len(ticks), maxTicksPerTurn)] {
		res, err := t.enqueueTick(ctx, schema, &s, tick)
		switch {
		case isTransient(err) || ctx.Err() != nil:
			return offlineRetryDelay
		case err != nil:
			if k.retryAt == 0 {
				t.logger.Warn("cannot enqueue the job of a schedule; retrying", "schedule", s.Name, "err", err)
			}
			k.retryAt = now + int64(pollInterval)
			return pollInterval
		case res.Problem != replica.None: // another member was faster, the schedule has changed, or the tick is not yet due
			return tickRetryDelay
		case i == 0 && skipped:
			t.logger.Warn("skipped missed ticks of a schedule", "schedule", s.Name, "after", after, "before", tick)
		}
		s.Revision, k.retryAt = res.Token, 0
	}
	return 0
}

// enqueueTick sends one tick with its job. The command has the types of the template, which need not be the handle's.
func (t *scheduleTicker) enqueueTick(ctx context.Context, schema *replica.Schema, s *replica.StoredSchedule, tick time.Time) (_ *result, err error) {
	c, key := t.coll, s.Key
	if !s.Unique {
		if key, err = appendToKey(schema.Key, key, "@"+tick.UTC().Format(time.RFC3339Nano)); err != nil {
			return nil, err
		}
	}
	cmd := s.TickCommand(schema, tick.UnixNano(), key)
	if err := c.checkSupported(ctx, &cmd); err != nil {
		return nil, err
	}
	reserved, err := c.checkQuota(ctx, &cmd)
	if err != nil {
		return nil, err
	}
	defer c.instance.usage.release(reserved)
	res, err := c.group.Execute(ctx, cmd)
	if err == nil && res.Value.Problem == replica.QueueFull {
		err = errNoRoom
	}
	return res.Value, err
}
