package replica

// Discarded describes the attempted jobs that a command has replaced or removed in a queue whose handlers use steps. Such a job may
// have made only some of its steps.
type Discarded struct {
	Replaced, Removed uint32
	LastKey           string
}

// wasAttempted reports whether a worker has received a job of a queue whose handlers use steps.
func (q *Queue) wasAttempted(p *queueItem) bool {
	j := p.job
	return q.numbers != nil && j != nil &&
		(j.Attempts > 0 || j.Worker != "" || j.LastError != "" || q.numbers.released.Contains(q.numbers.of(p)))
}

// MayHaveSteps reports whether the job with a key may have made steps. Unlike wasAttempted, it depends only on replicated state and misses
// no job. That state does not tell a released job from one whose delay has ended, so the result is true for both.
func (q *Queue) MayHaveSteps(key string) bool {
	j, hasState := q.jobs.Get(key)
	if q.numbers == nil || !hasState {
		return false
	}
	awaitsFirstAttempt := *j == Job{State: JobDelayed, Until: j.Until}
	return !awaitsFirstAttempt
}

// noteRemoval must be called before a command removes a job without completing it.
func (q *Queue) noteRemoval(key string, res *Result) {
	if q.numbers == nil {
		return
	}
	if p, ok := q.item(key); ok && q.wasAttempted(&p) {
		res.Discarded.Removed++
		res.Discarded.LastKey = p.key
	}
}
