package member

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// expiryGrace is how long other members wait for the leader to remove expired entries before they do it themselves.
const expiryGrace = 2 * time.Second

// maintainer does the background work of a writer. It removes expired entries when no other write does, enqueues the ticks
// of stored schedules, and logs rejected type declarations. It has a goroutine only while an entry is due to expire or a schedule
// is stored, so an idle collection needs none.
type maintainer struct {
	coll   *member
	logger *slog.Logger
	// rejectedAt is the replica.Schema.RejectedAt that needs no more logging.
	rejectedAt int64
	schedules  scheduleTicker
}

// parkedMaintainers holds the maintainers of a collection that have no goroutine. It is safe for concurrent use.
type parkedMaintainers struct {
	nonEmpty atomic.Bool
	// rejectedAt is the rejectedAt of all parked maintainers.
	rejectedAt atomic.Int64
	// current is the state machine that applies commands. After a reset, reads see its predecessor until it has caught up.
	current atomic.Pointer[stateMachine]

	mu  sync.Mutex // guards all
	all []*maintainer
}

// startMaintenance declares the writer's types, and runs its maintainer until that has no more work.
func (c *member) startMaintenance(logger *slog.Logger) {
	if c.group.When().Online(c.Lifetime) == nil {
		_ = c.EnsureDeclared(c.Lifetime) // writes report the errors
		_ = c.completeSchema(c.Lifetime)
	}
	(&maintainer{c, logger, c.Schema().RejectedAt, scheduleTicker{coll: c, logger: logger}}).run()
}

// hasWork reports whether the maintainer must run.
func (x *maintainer) hasWork(r *replica.Replica) bool {
	return r.NextCleanup() != 0 || r.HasSchedules() || r.Schema().RejectedAt != x.rejectedAt
}

// update replaces the parked maintainers with the result of change.
func (p *parkedMaintainers) update(change func([]*maintainer) []*maintainer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = change(p.all)
	p.nonEmpty.Store(len(p.all) > 0)
	if len(p.all) > 0 {
		p.rejectedAt.Store(p.all[0].rejectedAt)
	}
}

// wake starts the maintainers for which a command has created work.
func (p *parkedMaintainers) wake(r *replica.Replica) {
	if !p.nonEmpty.Load() || (r.NextCleanup() == 0 && !r.HasSchedules() && r.Schema().RejectedAt == p.rejectedAt.Load()) {
		return
	}
	p.update(func(all []*maintainer) []*maintainer {
		return slices.DeleteFunc(all, func(x *maintainer) bool { return x.hasWork(r) && x.coll.Background(x.run) })
	})
}

// follow records the state machine that now applies commands, and starts the maintainers for which it has work.
func (p *parkedMaintainers) follow(m *stateMachine) {
	p.current.Store(m)
	p.wake(m.data)
}

// isReplaced reports whether m is a state from before a reset, which does not show the work that the current state has.
func (p *parkedMaintainers) isReplaced(m *stateMachine) bool {
	current := p.current.Load()
	return current != nil && current != m
}

// remove removes the maintainer of a closed handle.
func (p *parkedMaintainers) remove(c *member) {
	p.update(func(all []*maintainer) []*maintainer {
		return slices.DeleteFunc(all, func(x *maintainer) bool { return x.coll == c })
	})
}

// run returns when the handle is closed or the maintainer is parked.
func (x *maintainer) run() {
	for x.step() {
	}
}

// step does the work that is due, and waits until there may be more. It returns false if run must return.
func (x *maintainer) step() bool {
	c := x.coll
	untilChange, stop := c.instance.Keys.UntilEvent(c.Lifetime, replica.ScheduleEvent)
	defer stop()
	committed := c.group.When().Committed()
	var next int64
	var rejection string
	var running, hasSchedules bool
	c.inspect(func(m *stateMachine) { // no command is applied meanwhile, so wake cannot miss the maintainer
		if c.instance.parked.isReplaced(m) {
			running = true
			return
		}
		running = x.hasWork(m.data)
		if !running {
			c.instance.parked.update(func(all []*maintainer) []*maintainer { return append(all, x) })
		} else if s := m.data.Schema(); s.RejectedAt != x.rejectedAt {
			x.rejectedAt, rejection = s.RejectedAt, describeRejection(s)
		}
		next, hasSchedules = m.data.NextCleanup(), m.data.HasSchedules()
	})
	if !hasSchedules {
		c.instance.metrics.blockedSchedules.Store(0)
	}
	if rejection != "" {
		x.logger.Warn("a program with incompatible types cannot use the collection", "refused", rejection)
	}
	if !running {
		return false
	}
	wasLeader := c.group.IsLeader()
	wait := engine.PollInterval // also limits the rate of warnings and of reads of a replaced state
	if next != 0 {
		wait = min(wait, x.cleanUp(next))
	}
	if hasSchedules {
		wait = min(wait, x.schedules.enqueueDue(c.Lifetime))
	}
	awake := wait <= 0 || x.sleep(untilChange, wait, wasLeader) || untilChange.Err() != nil
	if awake && next != 0 && !hasSchedules {
		x.sleepWhileUnchanged(committed, next)
	}
	return awake && c.Lifetime.Err() == nil
}

// maxIdleTime limits sleepWhileUnchanged, because the group's clock can jump.
const maxIdleTime = 30 * time.Second

// sleepWhileUnchanged waits until the replica changes, or until shortly before a cleanup is due. Most collections have a distant
// cleanup, such as the expiry of a client's record, and would otherwise wake the process every second.
func (x *maintainer) sleepWhileUnchanged(committed groups.Watch, due int64) {
	idle := time.Duration(due-x.coll.Now()) - engine.PollInterval
	if idle <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(x.coll.Lifetime, min(idle, backoff.Coalesce(maxIdleTime)))
	defer cancel()
	_, _ = committed.Changed(ctx) // the next step detects that the handle is closed
}

// sleep is like Sleep, but ends early when the member becomes the leader, whose work is due sooner. wasLeader is the role for which
// d was computed.
func (x *maintainer) sleep(ctx context.Context, d time.Duration, wasLeader bool) bool {
	c := x.coll
	if wasLeader && c.group.IsLeader() {
		return c.Sleep(ctx, d)
	}
	timer, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	err := c.group.When().IsLeader(timer)
	return ctx.Err() == nil && (err == nil || timer.Err() != nil)
}

// cleanUp removes expired entries if their time has come, and returns how long to wait before the next attempt. due is a result
// of replica.Replica.NextCleanup.
func (x *maintainer) cleanUp(due int64) time.Duration {
	c := x.coll
	wait := time.Duration(due - c.Now())
	if !c.group.IsLeader() {
		wait += expiryGrace
	}
	if wait > 0 {
		return wait
	}
	if err := executeCleanup(c.Lifetime, c); err != nil {
		return engine.PollInterval
	}
	return 0
}

// describeRejection describes the latest rejected type declaration: its time and how the types differ. It returns an empty
// string if no declaration was rejected.
func describeRejection(s *replica.Schema) string {
	if s.RejectedAt == 0 || coding.AdoptsInstead(s) {
		return ""
	}
	return fmt.Sprintf("%s: %v", time.Unix(0, s.RejectedAt).UTC().Format(time.DateTime), s.CheckTypes(s.Rejected))
}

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
	ticks  schedule.Schedule // nil if this host cannot compute them
	// next is the first tick that follows after, or zero. Both are in Unix nanoseconds.
	after, next int64
	// retryAt is the group's time before which a queue without room is not tried again. It is zero unless the latest attempt
	// has found no room.
	retryAt int64
	// blocked is set from that attempt until the schedule advances.
	blocked bool
	// warnedOfKey is set once the member has logged that another schedule has the same unique key.
	warnedOfKey bool
}

// enqueueDue enqueues the ticks that are due, and returns the time until it should be called again, at most engine.PollInterval.
func (t *scheduleTicker) enqueueDue(ctx context.Context) time.Duration {
	var schema replica.Schema
	var stored []replica.StoredSchedule
	t.coll.inspect(func(m *stateMachine) { schema, stored = *m.data.Schema(), slices.Collect(m.data.Queue().Schedules()) })
	previous := t.known
	wait := engine.PollInterval
	grace := tickGrace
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
		until := time.Duration(max(k.next, k.retryAt)-t.coll.Now()) + grace
		if until <= 0 {
			until = t.enqueueTicks(ctx, &schema, s, k)
		}
		wait = min(wait, until)
	}
	t.reportProblems(stored)
	return wait
}

// reportProblems counts the blocked schedules, and logs the schedules that share a unique key.
func (t *scheduleTicker) reportProblems(stored []replica.StoredSchedule) {
	blocked, owners := int64(0), make(map[string]string)
	for _, s := range stored {
		k := t.known[s.Name]
		if k.blocked && !s.Paused {
			blocked++
		}
		if !s.Unique || s.Paused {
			continue
		}
		if other := owners[s.Key]; other != "" && !k.warnedOfKey {
			k.warnedOfKey = true
			t.logger.Warn("two schedules have the same unique key, so each skips its ticks while the other's job is unfinished", "schedule", s.Name, "other", other)
		}
		owners[s.Key] = s.Name
	}
	t.coll.instance.metrics.blockedSchedules.Store(blocked)
}

// refresh updates what is known about a schedule. k is nil if the schedule is new.
func (t *scheduleTicker) refresh(k *knownSchedule, s *replica.StoredSchedule) *knownSchedule {
	if k == nil || k.timing != s.Timing {
		ticks, err := schedule.Of(s.Timing)
		if err != nil {
			t.logger.Warn("this node cannot compute the ticks of a schedule, and leaves them to other members", "schedule", s.Name, "err", err)
		}
		k = &knownSchedule{timing: s.Timing, ticks: ticks, after: -1}
	}
	if k.ticks != nil && k.after != s.After {
		pending := schedule.PendingAfter(k.ticks, s)
		if pending != s.After {
			t.logger.Warn("another member has different time zone rules; update the time zone databases and restart the nodes", "schedule", s.Name, "time_zone", s.TimeZone)
		}
		k.after, k.next = s.After, schedule.NextTick(k.ticks, pending)
		k.blocked = false
	}
	return k
}

// enqueueTicks enqueues the due ticks of a schedule in order, and returns how long to wait before the next attempt.
func (t *scheduleTicker) enqueueTicks(ctx context.Context, schema *replica.Schema, s replica.StoredSchedule, k *knownSchedule) time.Duration {
	after, now := time.Unix(0, schedule.PendingAfter(k.ticks, &s)).UTC(), t.coll.Now()
	ticks, skipped, _ := schedule.DueTicks(k.ticks, after, time.Unix(0, now).UTC(), s.CatchUp) // schedule.Of limits the rate of the ticks
	if len(ticks) == 0 {
		return engine.PollInterval
	}
	for i, tick := range ticks[:min(len(ticks), maxTicksPerTurn)] {
		res, err := t.enqueueTick(ctx, schema, &s, k.ticks, tick)
		switch {
		case fault.IsTransient(err) || ctx.Err() != nil:
			return engine.OfflineRetryDelay
		case err != nil:
			if k.retryAt == 0 {
				t.logger.Warn("cannot enqueue the job of a schedule; retrying", "schedule", s.Name, "err", err)
			}
			k.retryAt, k.blocked = now+int64(engine.PollInterval), true
			return engine.PollInterval
		case res.Problem != replica.None: // another member was faster, the schedule has changed, or the tick is not yet due
			return schedule.TickRetryDelay
		case i == 0 && skipped:
			t.coll.instance.metrics.scheduleSkips.Add(1)
			t.logger.Warn("skipped missed ticks of a schedule", "schedule", s.Name, "after", after, "before", tick)
		}
		s.Revision, k.retryAt = res.Token, 0
	}
	return 0
}
