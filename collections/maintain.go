package collections

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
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
	if c.group.When().Online(c.lifetime) == nil {
		_ = c.ensureDeclared(c.lifetime) // writes report the error
	}
	(&maintainer{c, logger, c.schema().RejectedAt, scheduleTicker{coll: c, logger: logger}}).run()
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
	if !p.nonEmpty.Load() || r.NextCleanup() == 0 && !r.HasSchedules() && r.Schema().RejectedAt == p.rejectedAt.Load() {
		return
	}
	p.update(func(all []*maintainer) []*maintainer {
		return slices.DeleteFunc(all, func(x *maintainer) bool { return x.hasWork(r) && x.coll.background(x.run) })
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
	untilChange, stop := c.instance.keys.untilEvent(c.lifetime, replica.ScheduleEvent)
	defer stop()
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
	wait := pollInterval // also limits the rate of warnings and of reads of a replaced state
	if next != 0 {
		wait = min(wait, x.cleanUp(next))
	}
	if hasSchedules {
		wait = min(wait, x.schedules.enqueueDue(c.lifetime))
	}
	awake := wait <= 0 || c.sleep(untilChange, wait) || untilChange.Err() != nil
	return awake && c.lifetime.Err() == nil
}

// cleanUp removes expired entries if their time has come, and returns how long to wait before the next attempt. due is a result
// of replica.Replica.NextCleanup.
func (x *maintainer) cleanUp(due int64) time.Duration {
	c := x.coll
	wait := time.Duration(due - c.now())
	if !c.group.IsLeader() {
		wait += expiryGrace
	}
	if wait > 0 {
		return wait
	}
	if err := executeCleanup(c.lifetime, c); err != nil {
		return pollInterval
	}
	return 0
}

// describeRejection describes the latest rejected type declaration: its time and how the types differ. It returns an empty
// string if no declaration was rejected.
func describeRejection(s *replica.Schema) string {
	if s.RejectedAt == 0 || adoptsInstead(s) {
		return ""
	}
	return fmt.Sprintf("%s: %v", time.Unix(0, s.RejectedAt).UTC().Format(time.DateTime), s.CheckTypes(s.Rejected))
}
