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
	"github.com/mosaik-go/mosaik/collections/internal/replica"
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
	if c.group.When().Online(c.Lifetime.Context) == nil {
		_ = c.EnsureDeclared(c.Lifetime.Context) // writes report the errors
		_ = c.completeSchema(c.Lifetime.Context)
	}
	(&maintainer{c, logger, c.Schema().RejectedAt}).run()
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
		return slices.DeleteFunc(all, func(x *maintainer) bool { return x.hasWork(r) && x.coll.Lifetime.TryGo(x.run) })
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
	schedules := &scheduleTicker{coll: x.coll, logger: x.logger}
	defer schedules.stop()
	for x.step(schedules) {
	}
}

// step does the work that is due, and waits until there may be more. It returns false if run must return.
func (x *maintainer) step(schedules *scheduleTicker) bool {
	c := x.coll
	untilChange, stop := c.instance.Keys.UntilEvent(c.Lifetime.Context, replica.ScheduleEvent)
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
	if rejection != "" {
		x.logger.Warn("a program with incompatible types cannot use the collection", "refused", rejection)
	}
	if !running {
		return false
	}
	wasLeader := c.group.IsLeader()
	wait := engine.PollInterval // also limits the rate of warnings and of reads of a replaced state
	if hasSchedules {
		schedules.update()
	} else {
		schedules.stop()
	}
	if next != 0 {
		wait = min(wait, x.cleanUp(next))
	}
	awake := wait <= 0 || x.sleep(untilChange, wait, wasLeader) || untilChange.Err() != nil
	if awake && next != 0 && !hasSchedules {
		x.sleepWhileUnchanged(committed, next)
	}
	return awake && c.Lifetime.Context.Err() == nil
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
	ctx, cancel := context.WithTimeout(x.coll.Lifetime.Context, min(idle, backoff.Coalesce(maxIdleTime)))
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
	if err := executeCleanup(c.Lifetime.Context, c); err != nil {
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
