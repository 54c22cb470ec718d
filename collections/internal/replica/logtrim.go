package replica

import (
	"slices"
	"time"
)

// Removing items can leave the floor inside the oldest part, whose file then still holds removed items. Apply cannot read that
// part, so a member reads the retained records and sends them in RewritePart operations, starting with the last ones. Each
// operation moves its records to a new part and leaves a valid log, so any member can continue the work.

const (
	// rewriteDelay lets frequent removals share one rewrite. Replicas must agree on it.
	rewriteDelay = 10 * time.Second
	// maxRewriteSize limits the records of a RewritePart in bytes, unless it has only one.
	maxRewriteSize = 512 << 10
)

// trim executes a Trim.
func (l *Log) trim(r *Replica, op *operation, res *Result) {
	if !r.inHistory(op.history()) || op.offset() > l.Next() {
		res.Problem = CheckFailed
		return
	}
	l.removeBefore(r, op.offset())
	for w := range l.AllWorkers() {
		w.advance(r, l)
	}
	res.OK = true
}

// removeBefore removes the items before an offset of at most Next.
func (l *Log) removeBefore(r *Replica, offset uint64) {
	if offset <= l.floor {
		return
	}
	now := max(r.applied.Time, 0)
	if offset > l.tail.first {
		l.seal(now)
	}
	if l.rewriteDue() == 0 {
		l.rewriteAt = after(now, rewriteDelay)
	}
	l.floor, r.changed = offset, r.applied.Version
	for len(l.parts) > 0 && l.parts[0].next <= offset {
		l.dropPart()
	}
}

// rewriteDue returns when the oldest part must be rewritten, or zero if there is no need.
func (v *LogView) rewriteDue() int64 {
	if len(v.parts) == 0 || v.floor <= v.parts[0].first || v.floor >= v.parts[0].next {
		return 0
	}
	return v.rewriteAt
}

// NextRewrite returns the RewritePart that is due at a time. It returns false if there is none, or with an error. history is the
// [History.Number] of the view's replica.
func (v *LogView) NextRewrite(read PartReader, now int64, history uint64) (_ Op, due bool, _ error) {
	if at := v.rewriteDue(); at == 0 || at > now {
		return Op{}, false, nil
	}
	part := &v.parts[0]
	stored, err := v.Records(read, v.floor, part.next, maxSegmentSize)
	if err != nil {
		return Op{}, false, err
	}
	_, moved, err := stored.skipTo(func(r Record) bool { return r.First >= part.next }) // by earlier operations
	if err != nil {
		return Op{}, false, err
	}
	records := stored[:len(stored)-len(moved)]
	first, rest, err := records.Cut()
	for err == nil && len(records) > maxRewriteSize && len(rest) > 0 {
		records = rest
		first, rest, err = records.Cut()
	}
	if err != nil {
		return Op{}, false, err
	}
	from := max(first.First, v.floor)
	previousTime, err := v.TimeBefore(read, from)
	return rewritePartOp(part.first, history, previousTime, append(first.from(from), rest...)), err == nil, err
}

// rewritePart executes a RewritePart. It ignores an operation that another one has made obsolete.
func (l *Log) rewritePart(r *Replica, op *operation, res *Result) {
	if l.rewriteDue() == 0 || op.offset() != l.parts[0].first || !r.inHistory(op.history()) {
		return
	}
	old, moved := l.parts[0], Log{tailData: []byte(op.value)}
	first, _, _ := Records(moved.tailData).Cut() // indexTail reports the error
	moved.tail = segment{first: first.First, next: first.First, start: old.start + int64(old.size-len(op.value))}
	if moved.indexTail() != nil || first.First <= old.first || moved.Next() != old.next {
		return
	}
	l.Store.Put(first.First, appendIndex(moved.tailData, moved.tailIndex))
	old.next = first.First
	old.lastTime = op.previousTime()
	old.start -= int64(moved.tail.size)
	l.parts = slices.Concat([]segment{old, moved.tail}, l.parts[1:]) // views share the previous slice
	if old.next <= l.floor {
		l.dropPart()
	}
	res.OK = true
}
