package replica

// Discarded describes the attempted jobs that a command has replaced or removed in a queue whose handlers use steps. Such a job may
// have made only some of its steps.
type Discarded struct {
	Replaced, Removed uint32
	LastKey           string
}

// mayHaveSteps reports whether a worker has received a job of a queue whose handlers use steps.
func (q *Queue) mayHaveSteps(p *queueItem) bool {
	j := p.job
	return q.numbers != nil && j != nil &&
		(j.Attempts > 0 || j.Worker != "" || j.LastError != "" || q.numbers.released.Contains(q.numbers.of(p)))
}

// noteRemoval must be called before a command removes a job without completing it.
func (q *Queue) noteRemoval(key string, res *Result) {
	if q.numbers == nil {
		return
	}
	if p, ok := q.item(key); ok && q.mayHaveSteps(&p) {
		res.Discarded.Removed++
		res.Discarded.LastKey = p.key
	}
}
