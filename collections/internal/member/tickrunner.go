package member

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

const (
	// outageAfter is the delay of a tick from which the schedule's CatchUp applies. Slow commits and the grace of followers cause
	// smaller delays, which must not lose ticks.
	outageAfter = 10 * time.Second
	// maxTicksPerCommand lets the shortest interval keep up with commits that take 5 s. maxTickBytes limits the templates in a
	// command to the size that one template may have.
	maxTicksPerCommand = 500
	maxTickBytes       = 256 << 10
	// maxKeyWait limits how long after its tick a schedule waits for others with the same key, and keyWaitInterval is the time
	// between its checks.
	maxKeyWait      = outageAfter / 4
	keyWaitInterval = 10 * time.Millisecond
)

// tickRunner enqueues the ticks of one stored schedule, until its timing changes.
type tickRunner struct {
	*scheduleTicker
	name   string
	timing replica.Timing
	ticks  schedule.Schedule // nil if this host cannot compute them

	// Only the scheduleTicker uses the following fields.
	cancel context.CancelFunc // ends the goroutine, if there is one
	// warnedOfKey is set once the member has logged that another schedule has the same unique key.
	warnedOfKey bool

	// currentGrace is the latest result of scheduleTicker.grace, and wake signals that it has become zero.
	currentGrace atomic.Int64
	wake         chan struct{}
	// earlier holds the active schedules with the same key whose names sort first.
	earlier atomic.Pointer[[]*tickRunner]
	// blocked is set from an attempt that has found no room until the schedule advances.
	blocked atomic.Bool

	// active is set while the runner has a goroutine, which then owns the following fields.
	active atomic.Bool
	// next is when the first tick that follows after is due, or zero. If ticks is nil, it is an estimate. Both are in Unix nanoseconds.
	after, next int64
	// retryAt is the group's time before which a queue without room is not tried again. It is zero unless the latest attempt
	// has found no room.
	retryAt int64
	// skipLoggedAt is when the runner last logged a skipped tick of a unique template.
	skipLoggedAt time.Time
}

func newTickRunner(t *scheduleTicker, s *replica.StoredSchedule) *tickRunner {
	ticks, err := schedule.Of(s.Timing)
	if err != nil {
		t.logger.Warn("this node cannot compute the ticks of a schedule, and leaves them to other members", "schedule", s.Name, "err", err)
	}
	return &tickRunner{scheduleTicker: t, name: s.Name, timing: s.Timing, ticks: ticks, cancel: func() {}, wake: make(chan struct{}, 1), after: -1}
}

// resume starts the runner's goroutine if it has none and a tick is near.
func (r *tickRunner) resume(s *replica.StoredSchedule, now int64, grace time.Duration) {
	if previous := r.currentGrace.Swap(int64(grace)); previous != 0 && grace == 0 {
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
	if r.active.Load() {
		return
	}
	r.refresh(s)
	if _, near := r.untilDue(now); near {
		r.active.Store(true)
		r.cancel = r.start(r.run)
	}
}

// isBlocked reports whether this member cannot enqueue a tick that is overdue.
func (r *tickRunner) isBlocked(s *replica.StoredSchedule, now int64) bool {
	if r.ticks == nil { // such a runner has no goroutine
		return now-max(r.next, s.After) > int64(zoneGrace)
	}
	return r.blocked.Load()
}

// refresh computes the next tick if the schedule has advanced.
func (r *tickRunner) refresh(s *replica.StoredSchedule) {
	if r.after == s.After {
		return
	}
	r.after = s.After
	r.blocked.Store(false)
	if r.ticks == nil {
		r.next = schedule.EstimateNext(s)
		return
	}
	pending := schedule.PendingAfter(r.ticks, s)
	if pending != s.After {
		r.logger.Warn("another member has different time zone rules; update the time zone databases and restart the nodes", "schedule", s.Name, "time_zone", s.TimeZone)
	}
	r.next = schedule.NextTick(r.ticks, pending)
	if r.next != 0 { // the replicas would reject the tick before its encoded instant
		r.next = schedule.EncodeTick(r.ticks, time.Unix(0, r.next))
	}
}

// untilDue returns the time until the member should send the next tick, and whether that is within tickLookahead.
func (r *tickRunner) untilDue(now int64) (wait time.Duration, near bool) {
	wait = time.Duration(max(r.next, r.retryAt) - now + r.currentGrace.Load())
	return wait, r.ticks != nil && r.next != 0 && wait <= tickLookahead
}

// run enqueues ticks for as long as the next one is near.
func (r *tickRunner) run(ctx context.Context) {
	defer r.active.Store(false)
	for ctx.Err() == nil {
		var schema replica.Schema
		var s replica.StoredSchedule
		var found bool
		r.coll.inspect(func(m *stateMachine) {
			schema = *m.data.Schema()
			s, found = m.data.Queue().Schedule(r.name)
		})
		if !found || s.Paused || s.Timing != r.timing {
			return
		}
		r.refresh(&s)
		wait, near := r.untilDue(r.coll.Now())
		if !near {
			return
		}
		if wait <= 0 {
			wait = r.enqueueDue(ctx, &schema, &s)
		}
		if wait > 0 { // In a synctest bubble, concurrent waits for expired timers crash the race detector of Go 1.26.
			backoff.SleepOrWake(ctx, wait, r.wake)
		}
	}
}

// enqueueDue sends the oldest due ticks in one command, and returns how long to wait before the next attempt.
func (r *tickRunner) enqueueDue(ctx context.Context, schema *replica.Schema, s *replica.StoredSchedule) time.Duration {
	// A call that waited for the end of an outage would add its ticks to those that CatchUp allows.
	if r.coll.group.When().Online(noWait) != nil {
		return engine.OfflineRetryDelay
	}
	after, now := time.Unix(0, schedule.PendingAfter(r.ticks, s)).UTC(), r.coll.Now()
	limit, wasFull := s.CatchUp, r.blocked.Load()
	if !wasFull && now-r.next < int64(outageAfter) {
		limit = schedule.MaxCatchUp
	}
	ticks, missed, _ := schedule.DueTicks(r.ticks, after, time.Unix(0, now).UTC(), limit) // schedule.Of limits the rate of the ticks
	if len(ticks) == 0 {
		return engine.PollInterval
	}
	if now-r.next < int64(maxKeyWait) && r.followsAnother(ticks[0]) {
		return keyWaitInterval
	}
	n := min(len(ticks), maxTicksPerCommand, max(maxTickBytes/(2*len(s.Key)+len(s.Priority)+len(s.Value)+1), 1))
	if r.retryAt != 0 { // the queue may have room for only one job
		n = 1
	}
	res, err := r.enqueueTicks(ctx, schema, s, ticks[:n])
	switch {
	case err != nil && (fault.IsTransient(err) || ctx.Err() != nil):
		return engine.OfflineRetryDelay
	case err != nil && n > 1:
		r.retryAt = now
		return 0
	case err != nil:
		if !wasFull {
			r.logger.Warn("cannot enqueue the job of a schedule; retrying", "schedule", s.Name, "err", err)
		}
		r.retryAt = now + int64(engine.PollInterval)
		r.blocked.Store(true)
		return engine.PollInterval
	case res.Problem != replica.None: // another member was faster, the schedule has changed, or the tick is not yet due
		return schedule.TickRetryDelay
	case missed:
		r.coll.instance.metrics.scheduleSkips.Add(1)
		r.logger.Warn("skipped missed ticks of a schedule", "schedule", s.Name, "after", after, "before", ticks[0])
	}
	r.retryAt = 0
	return 0
}

// followsAnother reports whether an earlier schedule with the same key has yet to enqueue a tick. Such schedules take turns, because
// only the first job gets the key without the name of its schedule.
func (r *tickRunner) followsAnother(tick time.Time) (pending bool) {
	earlier := r.earlier.Load()
	if earlier == nil {
		return false
	}
	for _, other := range slices.Backward(*earlier) {
		if !other.ticks.Next(tick.Add(-time.Nanosecond)).Equal(tick) {
			continue
		}
		r.coll.inspect(func(m *stateMachine) {
			s, found := m.data.Queue().Schedule(other.name)
			pending = found && schedule.PendingAfter(other.ticks, &s) < tick.UnixNano()
		})
		if pending {
			return true
		}
	}
	return false
}
