package replica

import "regexp"

// generatedKey matches the ordered encoding of the random key that package jobs and the HTTP API give to a job without a key.
var generatedKey = regexp.MustCompile(`^[A-Z2-7]{26}[\x00\x01]*$`)

// HoldsJobs reports whether the replicated state shows that the rows are meant for workers. The rows of a plain priority queue may stay
// indefinitely instead. The action Enqueue shows nothing, because imports and HTTP use it for any row.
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
	first := q.all().highest()
	hasAnonymousJob := first != "" && generatedKey.MatchString(first.key()) // no program looks up such a row
	return hasAnonymousJob || hasPolicy || hasSchedule || hadWorker || m.paused
}
