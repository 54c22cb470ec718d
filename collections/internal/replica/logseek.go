package replica

// A SeekWorkers restarts a worker group, so the group repeats all that it has done at later offsets. A forward move avoids that by
// completing the earlier jobs instead, with the operations of a worker. Nothing here affects how a command is applied.

// Move is the effect of moving a worker group. The type of the same name in package collections documents the fields.
type Move struct {
	From, To          uint64
	Skipped, Repeated uint64
	Restarts          bool
	Claims            int
	DeadLetters       int
}

// SkippedJob is a job that a move must complete.
type SkippedJob struct {
	Offset uint64
	Token  uint64 // see Job.Token
	State  JobState
}

// PlanMove returns the effect of moving the group to an offset, in a log whose retained items start at oldest. It also returns the
// first [MaxClaims] jobs to skip. Items that wait for their key are not jobs yet.
func (w *Workers) PlanMove(to, oldest uint64, now int64) (m Move, jobs []SkippedJob) {
	m = Move{From: w.Unfinished(), To: to}
	var (
		skippedClaims, skippedFailed int
		remaining                    uint64 // the retained open items from to on
		hasStarted                   bool   // one of the unfinished items from to on has had an attempt
	)
	q, first := w.Queue(), max(to, oldest)
	w.unfinished.Scan(func(offset uint64) bool {
		p, isJob := q.item(JobKey(w.Name, offset))
		var j Job
		if isJob {
			j = p.jobOrZero().AsOf(now)
		}
		if offset >= to {
			hasStarted = hasStarted || j.State != JobReady || j.Attempts > 0
			if offset >= first && j.State != JobFailed {
				remaining++
			}
			return true
		}
		switch {
		case j.State == JobFailed && !w.StopsKeys: // the group has already passed it
			return true
		case j.State == JobFailed:
			skippedFailed++
		case j.State == JobTaken:
			skippedClaims++
		}
		m.Skipped++
		if isJob && len(jobs) < MaxClaims {
			jobs = append(jobs, SkippedJob{offset, j.Token, j.State})
		}
		return true
	})
	finished := max(w.Next, first) - first - remaining
	if to > m.From && (finished > 0 || hasStarted) {
		m.Claims, m.DeadLetters = skippedClaims, skippedFailed
		return m, jobs
	}
	states := q.States(now)
	m.Restarts, m.Repeated = true, finished
	m.Claims, m.DeadLetters = states[JobTaken], states[JobFailed]
	m.Skipped += to - min(max(w.Next, oldest), to)
	return m, jobs
}
