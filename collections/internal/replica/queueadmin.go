package replica

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

// These actions of queues need Format6. The numbers are stored in logs and must not change.
const (
	Pause          Action = 36 // see PauseOp
	PurgeJobs      Action = 37 // see PurgeJobsOp
	PurgeCompleted Action = 38 // forgets the completed unique keys and the completed jobs, which the result counts in Added
	RetryJob       Action = 39 // like Retry, but counts the row in the result
	RetryDelayed   Action = 40 // a RetryJob for each delayed row
	SetSchedule    Action = 41 // see SetScheduleOp
	PauseSchedule  Action = 42 // see PauseScheduleOp
	DeleteSchedule Action = 43 // Key: the name; the result's OK reports whether the schedule existed
	TickSchedule   Action = 44 // see StoredSchedule.TickCommand
)

// PauseOp returns an operation that pauses or resumes a queue. A Claim on a paused queue finds no job.
func PauseOp(paused bool) Op { return Op{Act: Pause, At: flag(paused)} }

// PurgeJobsOp returns an operation that removes all rows in a state.
func PurgeJobsOp(state JobState) Op { return Op{Act: PurgeJobs, At: uint64(state)} }

func flag(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// Paused reports whether the queue is paused.
func (q *Queue) Paused() bool { return q.managed != nil && q.managed.paused }

// applyFormat6Op executes one of the actions above.
func (q *Queue) applyFormat6Op(r *Replica, op *operation, typ uint16, res *Result) {
	switch m := q.managed; op.act {
	case Pause:
		m.paused, r.changed = op.pauses(), r.applied.Version
	case PurgeJobs:
		if op.state() < uint64(numJobStates) {
			q.forEachIn(JobState(op.state()), func(key string) { q.cancel(r, key, res) })
		}
	case PurgeCompleted:
		res.Added += m.results.jobs.len()
		m.results = resultStore{dropped: m.results.dropped}
		m.completed = expiringMap[int64]{}
		r.changed = r.applied.Version
	case RetryJob:
		q.retryAndCount(r, op.key, res)
	case RetryDelayed:
		q.forEachIn(JobDelayed, func(key string) { q.retryAndCount(r, key, res) })
	case SetSchedule, PauseSchedule, DeleteSchedule, TickSchedule:
		m.applyScheduleOp(r, op, typ, res)
	}
}

// forEachIn calls f with the key of each row in a state. f may change the queue.
func (q *Queue) forEachIn(state JobState, f func(key string)) {
	rows := q.byState[state].copy()
	rows.ascend("", func(row packed) bool {
		f(row.key())
		return true
	})
}

func (q *Queue) retryAndCount(r *Replica, key string, res *Result) {
	var one Result
	q.retry(r, key, &one)
	if one.OK {
		res.Count++
	}
}

// format6Fields reads or writes what a queue of Format6 has after the fields of Format5.
func (m *managedState) format6Fields(c *wirefmt.Coder) {
	c.Bool(&m.paused)
	m.policy.Results.Fields(c)
	m.results.fields(c)
	m.schedules.fields(c, (*StoredSchedule).Fields)
}
