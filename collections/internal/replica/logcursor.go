package replica

import (
	"iter"
	"strings"
)

// Cursor is a named position in a log, with the lease of its latest reader.
type Cursor struct {
	// Next is the offset of the first item that is not committed.
	Next uint64
	// Reader is the name of the latest reader's node.
	Reader string
	// Until is when the lease expires, in Unix nanoseconds. It is zero after a release.
	Until int64
	// Estimated reports that Next is only a lower bound; see SeekOp.
	Estimated bool

	proof string // see CursorRef.Proof
	lease int64  // duration of the lease in nanoseconds
	// fenced reports whether a seek has moved the cursor away from its reader. The lease keeps running, so that the next
	// reader does not start before this one has stopped.
	fenced bool
	pinned PinnedBatches
}

// Held reports whether a reader's lease is running at a time.
func (c *Cursor) Held(now int64) bool { return c.Until > now }

// Cursor returns the cursor with a name.
func (l *Log) Cursor(name string) (Cursor, bool) { return l.cursors.Get(name) }

// Cursors returns the cursors in the order of their names.
func (l *Log) Cursors() iter.Seq2[string, Cursor] { return l.cursors.Scan }

func (l *Log) applyCursorOp(r *Replica, op *operation, res *Result) {
	c, exists := l.cursors.Get(op.key)
	isReader := op.value != "" && op.value == c.proof
	switch op.act {
	case AcquireCursor:
		if (c.Held(r.applied.Time) && !isReader) || len(op.value) != ProofSize {
			return
		}
		if !exists {
			c.Next, res.Added = min(max(op.offset(), l.floor), l.Next()), 1
		}
		c = Cursor{
			Next: c.Next, Estimated: c.Estimated, pinned: c.pinned,
			Reader: strings.Clone(op.worker()), Until: r.deadline(op.ttl), proof: strings.Clone(op.value), lease: max(op.ttl, 0),
		}
		res.setPinnedBatches(c.pinned)
		res.setOffset(c.Next)
		res.setCursorHistory(r.history.Of(r.applied.Version))
		res.setEstimated(c.Estimated)
	case CommitCursor:
		res.Problem = l.commit(r, op, &c, isReader)
		reportRenewal(op, res)
		if res.Problem != None {
			return
		}
	case PinBatch:
		res.Problem = l.pin(r, op, &c, isReader)
		if res.Problem != None {
			return
		}
	case ReleaseCursor:
		if !isReader {
			res.Problem = ClaimLost
			return
		}
		c.Until = 0
	case SeekCursor:
		c.Next, c.fenced = min(max(op.offset(), 1), l.Next()), true
		c.Estimated = op.estimated() && r.format >= Format5
	case DeleteCursor:
		_, res.OK = l.cursors.Delete(op.key)
		return
	}
	if !exists && (l.cursors.Len() >= MaxConsumers || len(op.key) > MaxNameSize) {
		*res = Result{Problem: TooManyConsumers}
		return
	}
	l.cursors.Set(strings.Clone(op.key), c)
	res.OK = true
}

// commit executes a CommitCursor on c.
func (l *Log) commit(r *Replica, op *operation, c *Cursor, isReader bool) Problem {
	allowed := (isReader && !c.fenced && (c.Until != 0 || op.ttl == 0)) || (op.value == "" && !c.Held(r.applied.Time))
	switch {
	case !allowed || !r.inHistory(op.history()):
		return ClaimLost
	case op.offset() >= l.Next():
		return CheckFailed
	}
	if op.offset() >= c.Next {
		c.pinned.advance(op.offset() + 1)
	}
	c.Next, c.Estimated = max(c.Next, op.offset()+1), c.Estimated && op.offset() < c.Next
	if isReader && c.Until != 0 {
		if op.ttl > 0 {
			c.lease = op.ttl
		}
		c.Until = r.deadline(c.lease)
	}
	return None
}
