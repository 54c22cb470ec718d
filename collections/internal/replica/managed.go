package replica

import (
	"cmp"
	"math"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// A queue becomes managed with its first command that has Command.Managed, an Identity or a Format, and stays managed. Only stored
// logs and snapshots have queues that are not managed. A managed queue differs as follows:
//
//   - It has a Policy, and replicates the Origin and the last error of each job.
//   - It keeps the claim of a job that is replaced or removed while it is taken; see supersede.
//   - Failed rows do not count toward the capacity, and taken rows are never evicted.

const (
	// MaxErrorSize limits Job.LastError, and MaxTraceSize limits Origin.Trace. Both are in bytes.
	MaxErrorSize = 1024
	MaxTraceSize = 1024
	// ProofSize is the size of Job.Proof in bytes.
	ProofSize = 16
	// FailedBatchSize is the maximum number of rows that one RetryFailed or PurgeFailed changes.
	FailedBatchSize = 4096
	// maxSchedules limits the number of periodic schedules. A further schedule displaces the one with the oldest tick.
	maxSchedules = 4096
)

// managedState is what a managed queue stores in addition to its rows.
type managedState struct {
	// since is when the queue became managed, in Unix nanoseconds, rounded down to a millisecond.
	since  int64
	policy Policy
	totals Totals
	// superseded holds claims by key. Each entry expires with its lease.
	superseded expiringMap[supersededClaim]
	// completed holds the completion times of unique jobs by key. Each entry expires after Origin.UniqueFor.
	completed expiringMap[int64]
	// ticks holds the latest tick of each periodic schedule by name. The entries do not expire.
	ticks expiringMap[int64]

	// The following fields are zero below Format6.
	paused  bool
	results resultStore
	// schedules holds the stored schedules by name. The entries do not expire.
	schedules expiringMap[StoredSchedule]
}

// Totals summarizes the attempts since a queue became managed.
type Totals struct {
	Completed uint64
	// FailedAttempts counts Fail operations and expired leases.
	FailedAttempts uint64
	// Dropped counts the failed jobs that were removed because there were too many, from Format5 on.
	Dropped uint64
	// LastError is the error of the latest failed attempt, and LastErrorAt is its time in Unix nanoseconds.
	LastError   string
	LastErrorAt int64
}

func (m *managedState) copy() *managedState {
	return &managedState{
		m.since, m.policy, m.totals, m.superseded.copy(), m.completed.copy(), m.ticks.copy(), m.paused, m.results.copy(), m.schedules.copy(),
	}
}

func (m *managedState) recordFailure(message string, at int64) {
	m.totals.FailedAttempts++
	m.totals.LastError, m.totals.LastErrorAt = message, at
}

// activate makes the queue managed. The retention of existing failed jobs starts now.
func (q *Queue) activate(r *Replica) {
	now := max(r.applied.Time, 0)
	q.managed, r.changed = &managedState{since: now - now%millisecond, policy: DefaultPolicy}, r.applied.Version
	failed := q.byState[JobFailed].copy()
	failed.ascend("", func(row packed) bool {
		p, _ := q.unpack(row)
		j := *p.job
		j.Since = now
		q.setJob(r, &p, j)
		return true
	})
}

// Managed reports whether the queue is managed.
func (q *Queue) Managed() bool { return q.managed != nil }

// Policy returns the queue's policy.
func (q *Queue) Policy() Policy {
	if q.managed == nil {
		return DefaultPolicy
	}
	return q.managed.policy
}

// Totals returns the queue's totals, which are zero unless it is managed.
func (q *Queue) Totals() Totals {
	if q.managed == nil {
		return Totals{}
	}
	return q.managed.totals
}

// LastTick returns the latest tick of a periodic schedule in Unix nanoseconds. It returns false if the schedule is not
// registered.
func (q *Queue) LastTick(name string) (int64, bool) {
	if q.managed == nil {
		return 0, false
	}
	e, ok := q.managed.ticks.get(name)
	return e.value, ok
}

// originOf returns the origin of a row. Replicas can disagree on the enqueue times from before the queue became managed,
// because snapshots lacked them, so those times are replaced by the time of activation.
func (q *Queue) originOf(p *queueItem) Origin {
	o := p.Origin
	if q.managed != nil {
		o.EnqueuedAt = max(o.EnqueuedAt, q.managed.since)
	}
	return o
}

// live returns the number of rows that count toward the capacity of a managed queue.
func (q *Queue) live() int { return q.Len() - q.byState[JobFailed].len }

// isLive reports whether a row exists and has not failed.
func (q *Queue) isLive(key string) bool {
	p, ok := q.item(key)
	return ok && p.state() != JobFailed
}

// precheck decides whether a command on a managed queue may be executed, so that it has either all of its effects or
// none. A transaction needs no precheck: it ran each operation on a copy, and the queue has not changed since.
func (q *Queue) precheck(r *Replica, c *Command) Problem {
	if c.Since != 0 {
		return None
	}
	capacity, live := r.schema.Capacity, uint64(q.live())
	limit := max(capacity, live)     // Retry can exceed the capacity, and the workers must still make progress
	changed := make(map[string]bool) // whether a key is live after the preceding operations
	for i := range c.Do {
		switch op := c.Do[i].plain(); op.act {
		case Complete:
			if len(c.Do) > 1 && q.ClaimState(op.claim()) != ClaimHeld {
				q.applySupersededOp(r, &op, new(Result))
				return ClaimLost
			}
			if q.isLive(op.key) {
				live, changed[op.key] = live-1, false
			}
		case Tick:
			if last, ok := q.LastTick(op.key); !ok || op.instant() <= last || op.instant() > r.applied.Time {
				return CheckFailed
			}
		case TickSchedule:
			if !q.managed.acceptsTick(&op, r.applied.Time) {
				return CheckFailed
			}
		case Enqueue:
			if capacity == 0 {
				continue
			}
			isLive, known := changed[op.key]
			if isLive || (!known && (q.isLive(op.key) || q.isDuplicate(r, &op))) {
				continue
			}
			live, changed[op.key] = live+1, true
			if live > limit {
				return QueueFull
			}
		case Push, Schedule:
			onlyTaken := live == uint64(q.byState[JobTaken].len)
			if capacity > 0 && live >= capacity && onlyTaken && !q.isLive(op.key) && op.priority() != string(TopPriority) {
				return QueueFull
			}
		}
	}
	return None
}

// isDuplicate reports whether an Enqueue is unique and its key is live or was completed within its window.
func (q *Queue) isDuplicate(r *Replica, op *operation) bool {
	return op.unique() && (q.isLive(op.key) || q.completedWithin(op.key, op.uniqueFor(), r.applied.Time))
}

// completedWithin reports whether a unique job was completed less than window nanoseconds before now.
func (q *Queue) completedWithin(key string, window, now int64) bool {
	completed, ok := q.managed.completed.get(key)
	return ok && now-completed.value < window
}

// applyManagedOp executes an operation that needs Command.Managed.
func (q *Queue) applyManagedOp(r *Replica, op *operation, typ uint16, res *Result) {
	m := q.managed
	switch op.act {
	case Enqueue:
		if !q.isDuplicate(r, op) {
			q.push(r, op, Value{op.value, typ}, res)
			q.observeJob(r)
		}
	case Fail, Detach:
		q.applyClaimOp(r, op, res)
	case SetPolicy:
		var p Policy
		res.OK = wirefmt.Decode([]byte(op.value), &p) == nil
		if res.OK && r.format >= Format6 && op.resultPolicy() != "" {
			res.OK = wirefmt.Decode([]byte(op.resultPolicy()), &p.Results) == nil
		}
		if res.OK {
			m.policy, r.changed = p, r.applied.Version
		}
	case SetTrace:
		if len(op.value) <= MaxTraceSize {
			r.trace = op.value
		}
	case RetryFailed, PurgeFailed:
		for range FailedBatchSize {
			at, key := earliest(&q.failed)
			switch {
			case q.failed.Len() == 0 || at > op.instant():
				return
			case op.act == PurgeFailed:
				q.cancel(r, key, res)
			default:
				q.retry(r, key, res)
				res.Count++
			}
		}
	case RegisterSchedule:
		q.registerSchedule(r, op.key)
	case Tick:
		m.ticks.set(op.key, op.instant(), 0)
	default:
		if r.format >= Format6 {
			q.applyFormat6Op(r, op, typ, res)
		}
	}
}

// registerSchedule starts tracking a periodic schedule. Its first tick must be later than this command.
func (q *Queue) registerSchedule(r *Replica, name string) {
	ticks := &q.managed.ticks
	if _, ok := ticks.get(name); ok {
		return
	}
	if ticks.len() >= maxSchedules {
		oldest := expiringEntry[int64]{"", expiringValue[int64]{value: math.MaxInt64}}
		for e := range ticks.all() {
			if e.value <= oldest.value {
				oldest = e
			}
		}
		ticks.remove(oldest.key)
	}
	ticks.set(name, max(r.applied.Time, 0), 0)
}

// fail ends an attempt that returned an error. The job is retried after the policy's backoff, unless the error is
// permanent or the job has used all attempts.
func (q *Queue) fail(r *Replica, op *operation, j *Job) {
	m := q.managed
	j.LastError = strings.Clone(op.value[:min(len(op.value), MaxErrorSize)])
	m.recordFailure(j.LastError, max(r.applied.Time, 0))
	if m.policy.MaxAttempts != 0 {
		j.MaxAttempts = m.policy.MaxAttempts
	}
	if op.permanent() {
		j.MaxAttempts = max(j.Attempts, 1)
	}
	r.release(j, m.policy.backoff(j.Attempts, op.claim()))
}

// enforceRetention removes the oldest completed and failed jobs until the policy's limits hold.
func (q *Queue) enforceRetention(r *Replica) {
	q.managed.results.trim(r.applied.Time, q.managed.policy.Results)
	limit := cmp.Or(q.managed.policy.MaxFailed, r.schema.Capacity, math.MaxUint64)
	for q.failed.Len() > 0 {
		due := q.failedDue()
		expired := due != 0 && due <= r.applied.Time
		if !expired && uint64(q.failed.Len()) <= limit {
			return
		}
		if !expired && r.format >= Format5 {
			q.managed.totals.Dropped++
		}
		_, key := earliest(&q.failed)
		q.remove(r, key, ChangeExpired, new(Result))
	}
}

// failedDue returns when the oldest failed job expires, or zero if it never does.
func (q *Queue) failedDue() int64 {
	at, _ := earliest(&q.failed)
	ttl := int64(q.managed.policy.FailedTTL)
	if q.failed.Len() == 0 || ttl == 0 || ttl > math.MaxInt64-at {
		return 0
	}
	return at + ttl
}

// nextDue returns when a command would next free memory, or zero if none would. The time is rounded up to a second, so
// that an idle queue needs at most one such command per second.
func (q *Queue) nextDue() int64 {
	if q.managed == nil {
		return 0
	}
	due := earlier(q.failedDue(), earlier(q.managed.completed.nextDue(), q.managed.superseded.nextDue()))
	due = earlier(due, q.managed.results.jobs.nextDue())
	if q.managed.policy.FailedTTL != 0 { // an expired lease can make a job fail, which starts its retention
		next, _ := earliest(&q.due)
		due = earlier(due, next)
	}
	if due == 0 || due > math.MaxInt64-1e9 {
		return 0
	}
	return due - due%1e9 + 1e9
}
