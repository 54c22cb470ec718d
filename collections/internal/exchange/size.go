package exchange

import "github.com/mosaik-go/mosaik/collections/internal/replica"

// Sized is an exchange whose response or chunk has stored values. ResponseSize returns their size in bytes.
type Sized interface{ ResponseSize() int }

// elementOverhead stands for the fixed fields of an element in a list, in bytes.
const elementOverhead = 128

func sum[T any](list []T, size func(*T) int) (total int) {
	for i := range list {
		total += elementOverhead + size(&list[i])
	}
	return total
}

func rowSize(r *replica.JobRow) int {
	return len(r.Key) + len(r.Priority) + len(r.Value.Data) + len(r.Job.LastError)
}

func (s *JobStatus) size() int      { return len(s.Key) + len(s.Result) + len(s.LastError) }
func (s *ListedSchedule) size() int { return len(s.Key) + len(s.Value) }
func (j *FetchedJob) size() int     { return len(j.Record) + len(j.Job.LastError) }

func (x *ReadRow) ResponseSize() int       { return rowSize(&x.Row) }
func (x *ReadPage) ResponseSize() int      { return sum(x.Rows, rowSize) }
func (x *ReadKeys) ResponseSize() int      { return sum(x.Rows, rowSize) }
func (x *Watch) ResponseSize() int         { return sum(x.Changes, (*WatchedChange).Size) }
func (x *ReadJobStatus) ResponseSize() int { return x.Status.size() }
func (x *ReadCompleted) ResponseSize() int { return sum(x.Jobs, (*JobStatus).size) }
func (x *ReadSchedules) ResponseSize() int { return sum(x.Schedules, (*ListedSchedule).size) }
func (x *LogRead) ResponseSize() int       { return len(x.Records) }
func (x *LogFetch) ResponseSize() int      { return sum(x.Items, (*FetchedJob).size) }
func (x *Write) ResponseSize() int         { return sum(x.Results, (*WriteResult).size) }

func (x *AwaitJobs) ResponseSize() int {
	if x.Claimed == nil {
		return 0
	}
	return x.Claimed.ResponseSize()
}

func (x *ReadRecorded) ResponseSize() int {
	if x.Result == nil {
		return 0
	}
	return len(x.Result.Value.Data)
}
