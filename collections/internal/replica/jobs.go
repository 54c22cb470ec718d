package replica

import (
	"iter"
	"math"
	"strings"
)

// JobState is the state of a queue row as a job.
type JobState uint8

// The job states. The numbers are stored in snapshots and must not change.
const (
	JobReady   JobState = iota // available to Claim, PopMin and PopMax
	JobDelayed                 // becomes ready at Job.Until
	JobTaken                   // claimed by a worker; the lease expires at Job.Until
	JobFailed                  // claimed Job.MaxAttempts times without a Complete; only a retry makes it ready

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

	// The following fields are stored only in a managed queue.

	// Since is when a ready or failed job entered that state, in Unix nanoseconds. Zero means when it was pushed.
	Since int64
	// LastError describes the latest failed attempt, as an encoded names.Failure. It is empty if no attempt has failed.
	LastError string
	// Proof is the hash of the secret in the lease token of a detached claim. It is empty for other claims.
	Proof string
}

// LeaseExpired is the LastError of a job whose worker neither settled it nor renewed its lease.
const LeaseExpired = "the lease expired before the worker reported a result"

// AsOf returns the job's state at a time, which may be later than the last command.
func (j Job) AsOf(now int64) Job {
	if (j.State == JobDelayed || j.State == JobTaken) && j.Until <= now {
		if j.State == JobTaken {
			j.LastError = LeaseExpired
		}
		j.State = j.nextState()
		j.Since = j.Until
		j.Until = 0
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

// release ends a job's current claim. The job fails if it has used all attempts, and is otherwise ready after delay
// nanoseconds.
func (r *Replica) release(j *Job, delay int64) {
	j.Token, j.Proof = 0, ""
	j.State = j.nextState()
	j.Since = max(r.applied.Time, 0)
	j.Until = 0
	if j.State == JobReady && delay > 0 {
		j.State = JobDelayed
		j.Since = 0
		j.Until = r.deadline(delay)
	}
}

// overdue returns the delayed and taken rows whose time has come at now. The next command changes their state.
func (q *Queue) overdue(now int64) iter.Seq[queueItem] {
	return func(yield func(queueItem) bool) {
		q.due.Scan(func(k string, _ struct{}) bool {
			at, key := splitDue(k)
			if at > now {
				return false
			}
			p, _ := q.item(key)
			return yield(p)
		})
	}
}

// nextDueAfter returns the first time after now at which a delay or lease expires, or zero if there is none.
func (q *Queue) nextDueAfter(now int64) (next int64) {
	q.due.Ascend(dueKey(now+1, ""), func(k string, _ struct{}) bool {
		next, _ = splitDue(k)
		return false
	})
	return next
}

// Available returns the number of rows that can be claimed at now, and the next time at which a delay or lease expires.
// next is zero if there is no such time.
func (q *Queue) Available(now int64) (n int, next int64) {
	return q.States(now)[JobReady], q.nextDueAfter(now)
}

// States returns how many rows are in each [JobState] at a time.
func (q *Queue) States(now int64) (n [numJobStates]int) {
	for state := range n {
		n[state] = q.byState[state].len
	}
	for p := range q.overdue(now) {
		n[p.job.State]--
		n[p.job.nextState()]++
	}
	return n
}

// OldestReady returns since when the longest-waiting ready row has been ready, in Unix nanoseconds. The time may be up
// to a second early. It is zero if no row is ready at now.
func (q *Queue) OldestReady(now int64) int64 {
	second, _, _ := q.readySince.Min()
	for p := range q.overdue(now) {
		if p.job.nextState() == JobReady {
			return earlier(second*1e9, p.job.Until)
		}
	}
	return second * 1e9
}

// JobRow is a row of a queue with all that is known about it as a job.
type JobRow struct {
	Row
	Job    Job
	Origin Origin
}

func (q *Queue) jobRow(p *queueItem) JobRow { return JobRow{p.asRow(), p.jobOrZero(), q.originOf(p)} }

// Jobs returns the rows from the highest priority to the lowest.
func (q *Queue) Jobs() iter.Seq[JobRow] {
	return func(yield func(JobRow) bool) {
		for row := range q.all().claimOrder() {
			if p, _ := q.unpack(row); !yield(q.jobRow(&p)) {
				return
			}
		}
	}
}

// FailedJobs returns the rows that are failed at now, in the order in which they failed. A queue that is not managed
// does not record that order, and uses key order instead.
func (q *Queue) FailedJobs(now int64) iter.Seq[JobRow] {
	return func(yield func(JobRow) bool) {
		more := true
		q.failed.Scan(func(k string, _ struct{}) bool {
			_, key := splitDue(k)
			p, _ := q.item(key)
			more = yield(q.jobRow(&p))
			return more
		})
		for p := range q.overdue(now) {
			if !more || (p.job.nextState() == JobFailed && !yield(q.jobRow(&p))) {
				return
			}
		}
	}
}

// Job returns the job state of the row with a key.
func (q *Queue) Job(key string) Job {
	if j, ok := q.jobs.Get(key); ok {
		return *j
	}
	return Job{}
}

// Origin returns the origin of the row with a key, or the zero value if the key is missing.
func (q *Queue) Origin(key string) Origin {
	if p, ok := q.item(key); ok {
		return q.originOf(&p)
	}
	return Origin{}
}

// setJob replaces the job state of a row. This affects the results of later operations, so it counts as a change of the
// collection for Command.Since, although it emits no Change.
func (q *Queue) setJob(r *Replica, p *queueItem, j Job) {
	if q.managed == nil {
		j.Since, j.LastError = 0, ""
	}
	q.unlink(p)
	p.job = &j
	if j == (Job{}) {
		p.job = nil
	}
	q.link(p)
	r.changed = r.applied.Version
	if j.State == JobFailed {
		r.notifyFinished(p.key)
	}
}

// retry makes a failed or delayed row ready and resets its attempts.
func (q *Queue) retry(r *Replica, key string, res *Result) {
	if p, ok := q.item(key); ok && p.job != nil {
		res.OK = p.state() == JobFailed || p.state() == JobDelayed
		if res.OK {
			j := q.freshJob(r, key, 0)
			j.LastError = p.job.LastError
			q.setJob(r, &p, j)
		}
	}
}

// applyClaimOp executes a worker's operation on the job that it has claimed.
func (q *Queue) applyClaimOp(r *Replica, op *operation, res *Result) {
	if q.ClaimState(op.claim()) != ClaimHeld {
		q.applySupersededOp(r, op, res)
		return
	}
	p, _ := q.item(op.key)
	j := *p.job
	res.OK = true
	switch op.act {
	case Complete:
		q.complete(r, &p, op.value, res)
		return
	case Extend, Detach:
		j.State = JobTaken
		j.Since = 0
		j.Until = r.deadline(op.ttl)
		if op.act == Detach && len(op.value) == ProofSize {
			j.Proof = strings.Clone(op.value)
		}
	case Fail:
		q.fail(r, op, &j)
	case Release:
		if q.numbers != nil {
			q.numbers.released.Insert(q.numbers.of(&p))
		}
		if op.untried() && j.Attempts > 0 {
			j.Attempts--
			if q.managed != nil && j.nextState() == JobFailed { // the limit was lowered after earlier attempts
				j.MaxAttempts = j.Attempts + 1
			}
		}
		r.release(&j, op.ttl)
		if j.State == JobReady && j.Attempts == 0 {
			j = Job{Since: j.Since, LastError: j.LastError}
		}
	}
	q.setJob(r, &p, j)
}

func (q *Queue) complete(r *Replica, p *queueItem, result string, res *Result) {
	q.remove(r, p.key, ChangeDeleted, res)
	if m := q.managed; m != nil {
		m.totals.Completed++
		m.keepResult(r, p, result)
		if p.UniqueFor > 0 {
			m.completed.set(p.key, max(r.applied.Time, 0), r.deadline(p.UniqueFor))
		}
	}
}

// claim assigns the oldest ready row of the highest priority to a worker.
func (q *Queue) claim(r *Replica, op *operation, typ uint16, res *Result) {
	maxAttempts := op.maxAttempts()
	if m := q.managed; m != nil {
		if op.worker() == "" { // part of the import of a failed job, which push has already handled; see TopPriority
			return
		}
		if m.paused {
			return
		}
		if m.policy.MaxAttempts != 0 {
			maxAttempts = m.policy.MaxAttempts
		}
	}
	p, ok := q.unpack(q.ready().highest())
	if !ok || !r.schema.canDecode(p.Value, typ, res) {
		return
	}
	j := p.jobOrZero()
	j = Job{
		State: JobTaken, Attempts: j.Attempts + 1, MaxAttempts: maxAttempts,
		Until: r.deadline(op.ttl), Token: r.newClaimToken(), Worker: op.worker(), LastError: j.LastError,
	}
	q.setJob(r, &p, j)
	res.OK = true
	res.Value = p.Value
	res.Key = p.key
	res.Priority = p.priority()
	res.Token = j.Token
	res.Count = int(min(j.Attempts, math.MaxInt))
	res.setKeepsResult(q.managed != nil && q.managed.policy.Results.TTL != 0)
}

// expire updates the jobs whose delay or lease has expired, and enforces the retention limits of a managed queue.
func (q *Queue) expire(r *Replica, now int64) {
	m := q.managed
	for at, key := earliest(&q.due); at != 0 && at <= now; at, key = earliest(&q.due) {
		p, _ := q.item(key)
		if m != nil && p.state() == JobTaken {
			m.recordFailure(LeaseExpired, at)
		}
		q.setJob(r, &p, p.job.AsOf(now))
	}
	if m != nil {
		m.superseded.expire(now)
		m.completed.expire(now)
		q.enforceRetention(r)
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
