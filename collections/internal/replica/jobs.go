package replica

import (
	"iter"
	"math"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// JobState is the state of a queue row as a job.
type JobState uint8

// The job states. The numbers are stored in snapshots and must not change.
const (
	JobReady   JobState = iota // available to Claim, PopMin and PopMax
	JobDelayed                 // becomes ready at Job.Until
	JobTaken                   // claimed by a worker; the lease expires at Job.Until
	JobFailed                  // claimed Job.MaxAttempts times without a Complete; only Retry makes it ready

	numJobStates
)

// Job is the job state of a queue row. The zero value is a ready row that was never claimed. A stored Job is immutable.
type Job struct {
	State JobState
	// Attempts is the number of times that the row was claimed.
	Attempts uint64
	// MaxAttempts is the attempt limit of the latest Claim. Zero means no limit.
	MaxAttempts uint64
	// Until is when the delay or lease expires on the group's clock, in Unix nanoseconds. It is zero for ready and
	// failed rows.
	Until int64
	// Token identifies the latest Claim. It is zero if the row was never claimed or has been released since.
	Token uint64
	// Worker is the name of the node that last claimed the row.
	Worker string
}

// AsOf returns the job's state at a time, which may be later than the last command.
func (j Job) AsOf(now int64) Job {
	if (j.State == JobDelayed || j.State == JobTaken) && j.Until <= now {
		j.State, j.Until = j.nextState(), 0
	}
	return j
}

// nextState returns the state after an unsuccessful attempt or after a delay.
func (j *Job) nextState() JobState {
	if j.MaxAttempts > 0 && j.Attempts >= j.MaxAttempts {
		return JobFailed
	}
	return JobReady
}

// jobIndex tracks which rows of a queue can be claimed. It is the zero value while no row has a Job.
type jobIndex struct {
	// count is the number of rows with a Job.
	count int
	// byState counts those rows by state.
	byState [numJobStates]int
	// ready is the subset of Queue.order that can be claimed. Nil means all rows.
	ready *btree.Map[string, string]
	// due holds the dueKey of each delayed or taken row.
	due btree.Map[string, struct{}]
}

// available returns the rows that can be claimed, in the form of Queue.order.
func (q *Queue) available() *btree.Map[string, string] {
	if q.jobs.ready != nil {
		return q.jobs.ready
	}
	return &q.order
}

// Available returns the number of rows that can be claimed at now, and the next time at which a delay or lease expires.
// next is zero if there is no such time.
func (q *Queue) Available(now int64) (n int, next int64) {
	n = q.available().Len()
	q.jobs.due.Scan(func(k string, _ struct{}) bool {
		at, key := splitDue(k)
		if at > now {
			next = at
			return false
		}
		if p, _ := q.keys.Get(key); p.job.nextState() == JobReady {
			n++
		}
		return true
	})
	return n, next
}

// States returns how many rows are in each [JobState] at a time.
func (q *Queue) States(now int64) [numJobStates]int {
	n := q.jobs.byState
	n[JobReady] += q.keys.Len() - q.jobs.count
	q.jobs.due.Scan(func(k string, _ struct{}) bool {
		at, key := splitDue(k)
		if at > now {
			return false
		}
		p, _ := q.keys.Get(key)
		n[p.job.State]--
		n[p.job.nextState()]++
		return true
	})
	return n
}

// Jobs returns the rows and their job states, from the highest priority to the lowest.
func (q *Queue) Jobs() iter.Seq2[Row, Job] {
	return func(yield func(Row, Job) bool) {
		for row := range q.Descend() {
			if !yield(row, q.Job(row.Key)) {
				return
			}
		}
	}
}

// Job returns the job state of the row with a key.
func (q *Queue) Job(key string) Job {
	if p, _ := q.keys.Get(key); p.job != nil {
		return *p.job
	}
	return Job{}
}

// link adds a row to the priority order and the job index. The row must already be in q.keys.
func (q *Queue) link(key string, p queueItem) {
	q.order.Set(p.orderKey(), key)
	if p.job == nil {
		if q.jobs.ready != nil {
			q.jobs.ready.Set(p.orderKey(), key)
		}
		return
	}
	q.jobs.count++
	q.jobs.byState[p.job.State]++
	if q.jobs.ready == nil {
		q.jobs.ready = q.order.Copy()
	}
	if p.job.State == JobReady {
		q.jobs.ready.Set(p.orderKey(), key)
	} else {
		q.jobs.ready.Delete(p.orderKey())
	}
	if p.job.Until != 0 {
		q.jobs.due.Set(dueKey(p.job.Until, key), struct{}{})
	}
}

// unlink removes a row from the priority order and the job index.
func (q *Queue) unlink(key string, p queueItem) {
	q.order.Delete(p.orderKey())
	if q.jobs.ready != nil {
		q.jobs.ready.Delete(p.orderKey())
	}
	if p.job == nil {
		return
	}
	if p.job.Until != 0 {
		q.jobs.due.Delete(dueKey(p.job.Until, key))
	}
	q.jobs.byState[p.job.State]--
	if q.jobs.count--; q.jobs.count == 0 {
		q.jobs = jobIndex{}
	}
}

// setJob replaces the job state of a row. This affects the results of later operations, so it counts as a change of the
// collection for Command.Since, although it emits no Change.
func (q *Queue) setJob(r *Replica, key string, p queueItem, j Job) {
	q.unlink(key, p)
	p.job = &j
	if j == (Job{}) {
		p.job = nil
	}
	q.keys.Set(key, p)
	q.link(key, p)
	r.changed = r.applied.Version
}

// applyJobOp executes an operation on a job.
func (q *Queue) applyJobOp(r *Replica, op *operation, typ uint16, a *Result) {
	if op.act == Claim {
		q.claim(r, op, typ, a)
		return
	}
	p, ok := q.keys.Get(op.key)
	if !ok || p.job == nil {
		return
	}
	j := *p.job
	if op.act == Retry {
		if a.OK = j.State == JobFailed || j.State == JobDelayed; a.OK {
			q.setJob(r, op.key, p, Job{})
		}
		return
	}
	if token := op.claimToken(); token == 0 || token != j.Token {
		return
	}
	a.OK = true
	switch op.act {
	case Complete:
		q.remove(r, op.key, ChangeDeleted, a)
	case Extend:
		j.State, j.Until = JobTaken, r.deadline(op.ttl)
		q.setJob(r, op.key, p, j)
	case Release:
		j.Token = 0
		if op.untried() && j.Attempts > 0 {
			j.Attempts--
		}
		j.State, j.Until = j.nextState(), 0
		if j.State == JobReady && op.ttl > 0 {
			j.State, j.Until = JobDelayed, r.deadline(op.ttl)
		}
		if j.State == JobReady && j.Attempts == 0 {
			j = Job{}
		}
		q.setJob(r, op.key, p, j)
	}
}

// claim assigns the oldest ready row of the highest priority to a worker.
func (q *Queue) claim(r *Replica, op *operation, typ uint16, a *Result) {
	key, ok := highest(q.available())
	if !ok {
		return
	}
	p, _ := q.keys.Get(key)
	if !r.schema.canDecode(p.Value, typ, a) {
		return
	}
	var j Job
	if p.job != nil {
		j = *p.job
	}
	j = Job{
		State: JobTaken, Attempts: j.Attempts + 1, MaxAttempts: op.maxAttempts(),
		Until: r.deadline(op.ttl), Token: r.newClaimToken(), Worker: op.worker(),
	}
	q.setJob(r, key, p, j)
	a.OK, a.Value, a.Key, a.Priority, a.Token, a.Count = true, p.Value, key, p.priority, j.Token, int(min(j.Attempts, math.MaxInt))
}

// expire updates the jobs whose delay or lease has expired.
func (q *Queue) expire(r *Replica, now int64) {
	for {
		k, _, ok := q.jobs.due.Min()
		at, key := splitDue(k)
		if !ok || at > now {
			return
		}
		p, _ := q.keys.Get(key)
		q.setJob(r, key, p, p.job.AsOf(now))
	}
}

// deadline returns the group's time d nanoseconds from now, and at least one nanosecond from now.
func (r *Replica) deadline(d int64) int64 {
	now := max(r.applied.Time, 0)
	return now + min(max(d, 1), math.MaxInt64-1-now)
}

// newClaimToken returns a number that identifies a Claim. Another history may have a Claim at the same version, but is
// unlikely to have it in the same millisecond.
func (r *Replica) newClaimToken() uint64 {
	return tokenAt(LogPosition{r.applied.Version + r.step, r.applied.Time})
}

// A claim token consists of the group's time in milliseconds, followed by the low bits of the version.
const (
	versionBits = 22
	versionMask = 1<<versionBits - 1
)

func tokenAt(at LogPosition) uint64 {
	return max(uint64(max(at.Time, 0)/1e6)<<versionBits|at.Version&versionMask, 1)
}

// tokenAfter reports whether a token was issued after a log position.
func tokenAfter(token uint64, at LogPosition) bool {
	floor := tokenAt(at)
	if token>>versionBits != floor>>versionBits {
		return token > floor
	}
	ahead := (token - floor) & versionMask // the version bits can wrap around
	return ahead > 0 && ahead <= versionMask/2
}

// jobFields reads or writes the job states, which follow the rows in a snapshot.
func (q *Queue) jobFields(c *wirefmt.Cursor) {
	type row struct {
		key string
		Job
	}
	all := func(yield func(row) bool) {
		q.keys.Scan(func(key string, p queueItem) bool { return p.job == nil || yield(row{key, *p.job}) })
	}
	last := ""
	wirefmt.Each(c, q.jobs.count, all, func(r *row, c *wirefmt.Cursor) {
		c.Text(&r.key, maxTextSize)
		wirefmt.Uint(c, &r.State)
		wirefmt.Uint(c, &r.Attempts)
		wirefmt.Uint(c, &r.MaxAttempts)
		timeField(c, &r.Until)
		wirefmt.Uint(c, &r.Token)
		c.Text(&r.Worker, maxTextSize)
	}, func(r *row) {
		p, ok := q.keys.Get(r.key)
		timed := r.State == JobDelayed || r.State == JobTaken
		if !ok || q.jobs.count > 0 && r.key <= last || r.State >= numJobStates || r.Job == (Job{}) || timed != (r.Until > 0) {
			c.Fail("invalid job %q", r.key)
			return
		}
		last = r.key
		q.unlink(r.key, p)
		p.job = new(r.Job)
		q.keys.Set(r.key, p)
		q.link(r.key, p)
	})
}
