package replica

import (
	"iter"
	"math"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// JobState says whether a row of a queue can be taken.
type JobState uint8

// The states. Their numbers are in stored states and must not change.
const (
	JobReady   JobState = iota // Take and the pops find the row
	JobDelayed                 // it becomes ready at Job.Until
	JobTaken                   // a worker has it; it becomes ready again at Job.Until
	JobFailed                  // it was taken Job.Limit times without a Finish; only Retry makes it ready

	jobStates
)

// Job is what a queue knows of a row that was taken, is not due, or has failed. It is immutable.
type Job struct {
	State    JobState
	Attempts uint64 // how often the row was taken
	Limit    uint64 // attempts after which the row has failed, as the latest Take said; zero: none
	Until    int64  // of delayed and taken rows: the group's time in nanoseconds since 1970
	Token    uint64 // names the latest Take; zero: the row was given back since, or never taken
	Worker   string // who took it last
}

// At returns the job as it is at a time, which may be later than that of the last command.
func (j Job) At(now int64) Job {
	if (j.State == JobDelayed || j.State == JobTaken) && j.Until <= now {
		j.State, j.Until = j.again(), 0
	}
	return j
}

// again returns the state after a try that did not finish the row, or after a delay.
func (j *Job) again() JobState {
	if j.Limit > 0 && j.Attempts >= j.Limit {
		return JobFailed
	}
	return JobReady
}

// jobs is the part of a queue that tells which rows can be taken. It is empty while all rows can.
type jobs struct {
	count int                         // rows with a Job
	in    [jobStates]int              // those, by state
	ready *btree.Map[string, string]  // the rows of Queue.order that can be taken; nil: all
	due   btree.Map[string, struct{}] // dueKey of the rows that become ready by themselves
}

// available returns the rows that can be taken, in the form of Queue.order.
func (q *Queue) available() *btree.Map[string, string] {
	if q.jobs.ready != nil {
		return q.jobs.ready
	}
	return &q.order
}

// Available returns the number of rows that can be taken at a time, and when the next one becomes ready after that: zero
// if none does by itself.
func (q *Queue) Available(now int64) (n int, next int64) {
	n = q.available().Len()
	q.jobs.due.Scan(func(k string, _ struct{}) bool {
		at, key := splitDue(k)
		if at > now {
			next = at
			return false
		}
		if p, _ := q.keys.Get(key); p.job.again() == JobReady {
			n++
		}
		return true
	})
	return n, next
}

// States returns how many rows are in each [JobState] at a time.
func (q *Queue) States(now int64) [jobStates]int {
	n := q.jobs.in
	n[JobReady] += q.keys.Len() - q.jobs.count
	q.jobs.due.Scan(func(k string, _ struct{}) bool {
		at, key := splitDue(k)
		if at > now {
			return false
		}
		p, _ := q.keys.Get(key)
		n[p.job.State]--
		n[p.job.again()]++
		return true
	})
	return n
}

// Jobs returns the rows from the highest priority to the lowest, with what is known of them as jobs.
func (q *Queue) Jobs() iter.Seq2[Row, Job] {
	return func(yield func(Row, Job) bool) {
		for row := range q.Descend() {
			if !yield(row, q.Job(row.Key)) {
				return
			}
		}
	}
}

// Job returns what is known of the row with a key as a job.
func (q *Queue) Job(key string) Job {
	if p, _ := q.keys.Get(key); p.job != nil {
		return *p.job
	}
	return Job{}
}

// link adds a row, which must be in keys already, to the orders.
func (q *Queue) link(key string, p place) {
	q.order.Set(p.text(), key)
	if p.job == nil {
		if q.jobs.ready != nil {
			q.jobs.ready.Set(p.text(), key)
		}
		return
	}
	q.jobs.count++
	q.jobs.in[p.job.State]++
	if q.jobs.ready == nil {
		q.jobs.ready = q.order.Copy()
	}
	if p.job.State == JobReady {
		q.jobs.ready.Set(p.text(), key)
	} else {
		q.jobs.ready.Delete(p.text())
	}
	if p.job.Until != 0 {
		q.jobs.due.Set(dueKey(p.job.Until, key), struct{}{})
	}
}

// unlink removes a row from the orders.
func (q *Queue) unlink(key string, p place) {
	q.order.Delete(p.text())
	if q.jobs.ready != nil {
		q.jobs.ready.Delete(p.text())
	}
	if p.job == nil {
		return
	}
	if p.job.Until != 0 {
		q.jobs.due.Delete(dueKey(p.job.Until, key))
	}
	q.jobs.in[p.job.State]--
	if q.jobs.count--; q.jobs.count == 0 {
		q.jobs = jobs{}
	}
}

// alter replaces what is known of a row as a job. That changes the answers of later operations, so it counts as a
// change of the collection, though it is none of the rows.
func (q *Queue) alter(r *Replica, key string, p place, j Job) {
	q.unlink(key, p)
	p.job = &j
	if j == (Job{}) {
		p.job = nil
	}
	q.keys.Set(key, p)
	q.link(key, p)
	r.changed = r.at.Version
}

// doJob executes the operations on jobs.
func (q *Queue) doJob(r *Replica, op *operation, typ uint16, a *Answer) {
	if op.act == Take {
		q.takeJob(r, op, typ, a)
		return
	}
	p, ok := q.keys.Get(op.key)
	if !ok || p.job == nil {
		return
	}
	j := *p.job
	if op.act == Retry {
		if a.OK = j.State == JobFailed || j.State == JobDelayed; a.OK {
			q.alter(r, op.key, p, Job{})
		}
		return
	}
	if op.with == 0 || op.with != j.Token {
		return
	}
	a.OK = true
	switch op.act {
	case Finish:
		q.take(r, op.key, WasDeleted, a)
	case Extend:
		j.State, j.Until = JobTaken, r.after(op.ttl)
		q.alter(r, op.key, p, j)
	case Return:
		j.Token = 0
		if op.at != 0 && j.Attempts > 0 { // the worker never had it
			j.Attempts--
		}
		j.State, j.Until = j.again(), 0
		if j.State == JobReady && op.ttl > 0 {
			j.State, j.Until = JobDelayed, r.after(op.ttl)
		}
		if j.State == JobReady && j.Attempts == 0 {
			j = Job{}
		}
		q.alter(r, op.key, p, j)
	}
}

// takeJob gives the first ready row of the highest priority to a worker.
func (q *Queue) takeJob(r *Replica, op *operation, typ uint16, a *Answer) {
	key, ok := highest(q.available())
	if !ok {
		return
	}
	p, _ := q.keys.Get(key)
	if !r.schema.fits(p.Value, typ, a) {
		return
	}
	var j Job
	if p.job != nil {
		j = *p.job
	}
	j = Job{State: JobTaken, Attempts: j.Attempts + 1, Limit: op.at, Until: r.after(op.ttl), Token: r.ticket(), Worker: op.to}
	q.alter(r, key, p, j)
	a.OK, a.Value, a.Key, a.Rank, a.Token, a.Count = true, p.Value, key, p.rank, j.Token, int(min(j.Attempts, math.MaxInt))
}

// expire makes the rows ready whose delay or lease is over.
func (q *Queue) expire(r *Replica, now int64) {
	for {
		k, _, ok := q.jobs.due.Min()
		at, key := splitDue(k)
		if !ok || at > now {
			return
		}
		p, _ := q.keys.Get(key)
		q.alter(r, key, p, p.job.At(now))
	}
}

// after returns the group's time in d nanoseconds, at least one from now.
func (r *Replica) after(d int64) int64 {
	now := max(r.at.Time, 0)
	return now + min(max(d, 1), math.MaxInt64-1-now)
}

// ticket returns a number that names a Take. Another history of the collection may have a Take at the same version, but
// hardly in the same millisecond too.
func (r *Replica) ticket() uint64 { return tokenAt(At{r.at.Version + r.step, r.at.Time}) }

// A token has the group's time in milliseconds, followed by the lowest bits of the version.
const (
	versionBits = 22
	versionMask = 1<<versionBits - 1
)

func tokenAt(at At) uint64 {
	return max(uint64(max(at.Time, 0)/1e6)<<versionBits|at.Version&versionMask, 1)
}

// tokenAfter reports whether a token was issued after a log position.
func tokenAfter(token uint64, at At) bool {
	floor := tokenAt(at)
	if token>>versionBits != floor>>versionBits {
		return token > floor
	}
	ahead := (token - floor) & versionMask // the version bits can wrap around
	return ahead > 0 && ahead <= versionMask/2
}

// jobFields is what is known of rows as jobs. It follows the rows.
func (q *Queue) jobFields(c *wirefmt.Cursor) {
	type row struct {
		key string
		Job
	}
	all := func(yield func(row) bool) {
		q.keys.Scan(func(key string, p place) bool { return p.job == nil || yield(row{key, *p.job}) })
	}
	last := ""
	wirefmt.Each(c, q.jobs.count, all, func(r *row, c *wirefmt.Cursor) {
		c.Text(&r.key, textMost)
		wirefmt.Uint(c, &r.State)
		wirefmt.Uint(c, &r.Attempts)
		wirefmt.Uint(c, &r.Limit)
		moment(c, &r.Until)
		wirefmt.Uint(c, &r.Token)
		c.Text(&r.Worker, textMost)
	}, func(r *row) {
		p, ok := q.keys.Get(r.key)
		timed := r.State == JobDelayed || r.State == JobTaken
		if !ok || q.jobs.count > 0 && r.key <= last || r.State >= jobStates || r.Job == (Job{}) || timed != (r.Until > 0) {
			c.Fail("the job %q", r.key)
			return
		}
		last = r.key
		q.unlink(r.key, p)
		p.job = new(r.Job)
		q.keys.Set(r.key, p)
		q.link(r.key, p)
	})
}
