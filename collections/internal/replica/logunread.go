package replica

import "math"

// With LogView.KeepUnread, the limits of a log remove only the items that all consumers have processed. The age limit then hides no
// items, and takes effect when a whole part has expired. A consumer that is moved back can therefore never reveal a removed item.
//
// For example, with an age limit of one hour, an item from yesterday stays readable while a cursor has not committed it.

// setKeepUnread executes a SetKeepUnread.
func (l *Log) setKeepUnread(r *Replica, op *operation) {
	keep, override := op.keepUnread()
	if l.unreadSet && !override {
		return
	}
	if keep {
		l.expiredBefore = l.cutoff(r.applied.Time)
	}
	l.KeepUnread, l.unreadSet = keep, true
	l.enforceLimits(r)
}

// consumerNeed is the oldest retained item that a consumer has not processed.
type consumerNeed struct {
	offset    uint64
	name      string
	isWorkers bool
}

// slowestConsumer returns the need with the lowest offset. That offset is Next if all consumers have processed all items.
func (l *Log) slowestConsumer() consumerNeed {
	slowest := consumerNeed{offset: l.Next()}
	consider := func(c consumerNeed) (more bool) {
		if c.offset < slowest.offset {
			slowest = c
		}
		return slowest.offset > l.floor
	}
	l.cursors.Scan(func(name string, c Cursor) bool { return consider(consumerNeed{max(c.Next, l.floor), name, false}) })
	l.workers.Scan(func(name string, w *Workers) bool { return consider(consumerNeed{w.Needed(l.floor), name, true}) })
	return slowest
}

// protectedFrom returns the offset from which on the limits must not remove items.
func (l *Log) protectedFrom() uint64 {
	if !l.KeepUnread {
		return math.MaxUint64
	}
	return l.slowestConsumer().offset
}

// rejectIfFull sets the problem LogFull if the size limit has no room for further records, even after all processed parts are
// dropped. A log without unread items accepts any size, so that no append is rejected forever.
func (l *Log) rejectIfFull(size int64, res *Result) (rejected bool) {
	if !l.KeepUnread || l.KeepBytes == 0 || l.Bytes()+size <= l.KeepBytes {
		return false
	}
	c := l.slowestConsumer()
	droppable := l.segmentOf(c.offset).start - l.segment(0).start
	if c.offset == l.Next() || l.Bytes()-droppable+size <= l.KeepBytes {
		return false
	}
	isDeadLetter := c.isWorkers && l.Workers(c.name).Queue().Job(JobKey(c.name, c.offset)).State == JobFailed
	*res = Result{Problem: LogFull, Key: c.name, OK: c.isWorkers, Token: c.offset, flag: isDeadLetter} // see Blocker
	return true
}

// Blocker describes the consumer that has caused the problem [LogFull], and the oldest item that it has not processed.
func (r *Result) Blocker() (name string, isWorkers bool, offset uint64, isDeadLetter bool) {
	return r.Key, r.OK, r.Token, r.flag
}
