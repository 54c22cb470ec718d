package replica

// SkipCause is why the latest tick of a unique schedule has created no job.
type SkipCause uint8

const (
	NotSkipped        SkipCause = iota
	SkippedUnfinished           // the previous job was unfinished
	SkippedCompleted            // the previous job was completed within UniqueFor
)

// TickOutcome describes what the latest ticks of a stored schedule have done.
type TickOutcome struct {
	// LastJob is when a tick last created a job, in Unix nanoseconds, rounded down to a millisecond. It is zero if no tick has,
	// or if the replica cannot tell.
	LastJob int64
	Skip    SkipCause
}

// observedTicks is what a replica has seen while it applied the ticks of a schedule. A snapshot could only store it in a new
// format, so replicas may disagree on it, and it must not affect any result.
type observedTicks struct {
	TickOutcome
	// complete is set if the replica has applied the creation of the schedule or of one of its jobs.
	complete bool
}

// observeTick records a tick as skipped. If the tick's command then enqueues a job, observeJob corrects that.
func (q *Queue) observeTick(r *Replica, s *StoredSchedule) {
	r.ticking = s.Name
	s.observed.Skip = SkippedUnfinished
	if q.completedWithin(s.Key, int64(s.UniqueFor), r.applied.Time) && !q.isLive(s.Key) {
		s.observed.Skip = SkippedCompleted
	}
}

// observeJob records that the current command has enqueued a job, if the command is a tick.
func (q *Queue) observeJob(r *Replica) {
	if r.ticking == "" {
		return
	}
	e, _ := q.managed.schedules.get(r.ticking)
	e.value.observed = observedTicks{TickOutcome{LastJob: wholeMillis(r.applied.Time)}, true}
	q.managed.schedules.set(r.ticking, e.value, 0)
}

// TickOutcome returns the outcome of a schedule's latest ticks. It derives what the replica has not observed, because it was
// restored from a snapshot, from the job with the schedule's key.
func (q *Queue) TickOutcome(s *StoredSchedule) TickOutcome {
	out, last := s.observed.TickOutcome, wholeMillis(s.Last)
	if s.observed.complete || last == 0 {
		return out
	}
	if !s.Unique {
		return TickOutcome{LastJob: last}
	}
	out.LastJob = q.Origin(s.Key).EnqueuedAt
	completed, isCompleted := q.managed.completed.get(s.Key)
	switch {
	case out.Skip != NotSkipped:
	case out.LastJob != 0 && out.LastJob < last:
		out.Skip = SkippedUnfinished
	case out.LastJob == 0 && isCompleted && completed.value < last:
		out.Skip = SkippedCompleted
	}
	return out
}

// UnfinishedSince returns when the job with a key was enqueued, or zero if there is none or it has failed by now.
func (q *Queue) UnfinishedSince(key string, now int64) int64 {
	if q.Job(key).AsOf(now).State == JobFailed {
		return 0
	}
	return q.Origin(key).EnqueuedAt
}

// wholeMillis rounds a time down to the precision of Origin.EnqueuedAt.
func wholeMillis(t int64) int64 { return t - t%millisecond }
