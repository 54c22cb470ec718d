package replica

import "iter"

// The functions in this file continue a listing after rows were added or removed. Those of a queue yield the rows with their
// cursors, and start at the first row if after is empty. A cursor stays valid when its row is removed.

// ShiftIndex takes the index of the first unlisted element of a list as of a position in its history, and returns the index at
// which the listing continues now. If the replica no longer has the changes since then, it returns the index unchanged.
func (r *Replica) ShiftIndex(index int, position uint64) int {
	changes, _ := r.ChangesAfter(position)
	for i := range changes {
		switch c := &changes[i]; {
		case c.Kind == ChangeCleared:
			index = 0
		case c.Kind == ChangeInserted && c.Index < index:
			index++
		case c.Kind == ChangeRemoved && c.Index < index:
			index--
		}
	}
	return index
}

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

// successor returns the lowest string above a cursor, or an empty string if there is no cursor.
func successor(cursor string) string {
	if cursor == "" {
		return ""
	}
	return cursor + "\x00"
}
