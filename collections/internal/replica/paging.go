package replica

import (
	"encoding/binary"
	"iter"
)

// The functions in this file list the rows of a queue from a cursor on. Each yields the rows with their cursors, and
// starts at the first row if after is empty. A cursor stays valid when its row is removed.

// JobsAfter continues [Queue.Jobs] after a cursor. It yields nothing if the cursor is malformed.
func (q *Queue) JobsAfter(after string) iter.Seq2[string, JobRow] {
	return func(yield func(string, JobRow) bool) {
		all := q.all()
		from := after + "\x00"
		priority := ""
		switch top := all.last(nil); {
		case len(after) >= sequenceSize:
			priority = priorityOf(after)
		case after != "" || top == "":
			return
		default:
			priority = priorityOf(top.orderKey())
			from = priority
		}
		for {
			for row := range all.ascend(from) {
				if priorityOf(row.orderKey()) != priority {
					break
				}
				if p, _ := q.unpack(row); !yield(p.orderKey, q.jobRow(&p)) {
					return
				}
			}
			next := all.last(&priority)
			if next == "" {
				return
			}
			priority = priorityOf(next.orderKey())
			from = priority
		}
	}
}

// AscendAfter continues [Queue.Ascend] after a cursor.
func (q *Queue) AscendAfter(after string) iter.Seq2[string, JobRow] {
	return func(yield func(string, JobRow) bool) {
		for row := range q.all().ascend(successor(after)) {
			if p, _ := q.unpack(row); !yield(p.orderKey, q.jobRow(&p)) {
				return
			}
		}
	}
}

// FailedJobsAfter continues [Queue.FailedJobs] after a cursor.
func (q *Queue) FailedJobsAfter(after string, now int64) iter.Seq2[string, JobRow] {
	return func(yield func(string, JobRow) bool) {
		more := true
		q.failed.Ascend(successor(after), func(cursor string, _ struct{}) bool {
			_, key := splitDue(cursor)
			p, _ := q.item(key)
			more = yield(cursor, q.jobRow(&p))
			return more
		})
		for p := range q.overdue(now) {
			cursor := dueKey(p.job.Until, p.key)
			if !more || (p.job.nextState() == JobFailed && cursor > after && !yield(cursor, q.jobRow(&p))) {
				return
			}
		}
	}
}

// VersionOfCursor returns the version at which the row with a cursor of JobsAfter or AscendAfter got its place in the queue.
func VersionOfCursor(cursor string) uint64 {
	return binary.BigEndian.Uint64([]byte(cursor[len(cursor)-sequenceSize:])) >> stepBits
}

// successor returns the lowest string above a cursor, or an empty string if there is no cursor.
func successor(cursor string) string {
	if cursor == "" {
		return ""
	}
	return cursor + "\x00"
}
