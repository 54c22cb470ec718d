package replica

// queueUsage is what the commands that a replica has applied show about the purpose of a queue. It serves only for monitoring. It is in
// neither copies nor snapshots, because replicas of all releases must write the same snapshots.
type queueUsage uint8

const (
	usageUnknown  queueUsage = iota
	usageEnqueued            // the latest row was added by an Enqueue
	usagePopped              // a program pops the rows, so they need no worker
)

// observe is called with the action of each operation on the queue.
func (u *queueUsage) observe(act Action) {
	switch {
	case act == PopMin || act == PopMax:
		*u = usagePopped
	case act == Enqueue && *u == usageUnknown:
		*u = usageEnqueued
	case act == Push && *u == usageEnqueued: // an import also uses Enqueue, whatever the rows are
		*u = usageUnknown
	}
}

// HoldsJobs reports whether the rows are meant for workers. The rows of a plain priority queue may stay indefinitely instead. Replicas may
// disagree on the result; see queueUsage.
func (q *Queue) HoldsJobs() bool {
	m := q.managed
	if m == nil {
		return false
	}
	policy := m.policy
	if policy.MaxFailed == KeepFailedJobs { // every bounded queue has it
		policy.MaxFailed = 0
	}
	hasPolicy := policy != DefaultPolicy
	hasSchedule := m.schedules.len() > 0 || m.ticks.len() > 0
	hadWorker := m.totals != Totals{} || q.byState[JobTaken].len > 0 || q.failed.Len() > 0
	return m.usage == usageEnqueued || hasPolicy || hasSchedule || hadWorker || m.paused
}
