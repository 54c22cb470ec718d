package replica

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// DefaultKeepBytes is the size limit of a log until a SetRetention changes it; see also logmax.go. It must not change, because
	// replicas of all releases must agree on it. The same holds for the following constants.
	DefaultKeepBytes = 1 << 30

	// A part holds an eighth of the size limit, within these bounds in bytes. It is larger if one item needs that.
	minPartSize = 512
	maxPartSize = 4 << 20
	// partsPerLimit is the minimum number of parts into which a limit on size or age divides the log.
	partsPerLimit = 8

	// A tail of quietTailSize bytes is sealed at the age quietTailAge, to free its memory. A smaller tail is not, so that a
	// slow log does not accumulate tiny parts.
	quietTailSize = 256 << 10
	quietTailAge  = 10 * time.Minute
)

// PartStore holds the sealed parts of a log. The key of a part is the offset of its first item.
type PartStore interface {
	Put(key uint64, data []byte)
	Delete(key uint64)
}

// Log is an append-only sequence of items, with its cursors and worker groups. The newest items are in the tail, which is
// part of the snapshot. Older items are in immutable parts, which Apply never reads.
type Log struct {
	LogView
	// Store must be set before the first call of Apply.
	Store PartStore

	// bytesSet, ageSet and unreadSet report whether an operation has set KeepBytes, KeepFor and KeepUnread.
	bytesSet, ageSet, unreadSet bool
	cursors                     boxedMap[Cursor]
	workers                     boxedMap[*Workers]
	// steps counts the operations on the queues of all worker groups, and makes their claim tokens unique.
	steps uint64
	// swept is the Unix second in which the worker groups were last checked for expired state.
	swept int64
	// busy reports whether the previous tail filled quickly. It affects only the allocation of the next tail.
	busy bool
}

func newLog() *Log {
	return &Log{KeepBytes: DefaultKeepBytes, floor: 1, tail: segment{first: 1, next: 1}}
}

// Log returns the rows of a log.
func (r *Replica) Log() *Log { return r.rows.(*Log) }

func (l *Log) len() int { return int(min(l.Next()-l.floor, math.MaxInt)) }

func (l *Log) has(string) (Value, bool) { return Value{}, false }

func (l *Log) frozen() rows {
	f := &Log{LogView: l.View(), bytesSet: l.bytesSet, ageSet: l.ageSet, unreadSet: l.unreadSet, cursors: *l.cursors.Copy(), steps: l.steps, swept: l.swept}
	for w := range l.AllWorkers() {
		f.workers.Set(w.Name, w.copy())
	}
	return f
}

// View returns an immutable view of the items, in constant time. It may be called concurrently with other reads.
func (l *Log) View() LogView {
	v := l.LogView
	v.parts = slices.Clip(v.parts)
	v.tailData = slices.Clip(v.tailData)
	v.tailIndex = slices.Clip(v.tailIndex)
	return v
}

func (l *Log) apply(r *Replica, op *operation, typ uint16, res *Result) {
	if op.act.needsLogFormat6() && r.format < Format6 {
		return
	}
	switch op.act {
	case Append:
		l.append(r, op, typ, res)
	case AppendIf:
		if op.offset() == l.Next() {
			l.append(r, op, typ, res)
		} else {
			res.Problem = WrongOffset
			res.setOffset(l.Next())
		}
	case Trim:
		l.trim(r, op, res)
	case RewritePart:
		l.rewritePart(r, op, res)
	case SetKeepUnread:
		l.setKeepUnread(r, op)
	case Clear:
		l.clear(r)
	case SetRetention:
		l.setRetention(r, op)
	case AcquireCursor, CommitCursor, ReleaseCursor, SeekCursor, DeleteCursor, PinBatch:
		l.applyCursorOp(r, op, res)
	default:
		l.applyWorkersOp(r, op, res)
	}
	if l.KeepUnread { // the operation may have processed expired items
		l.dropExpired(r, r.applied.Time)
	}
	r.size = l.Bytes()
}

// append adds the items of an operation. It adds none if they are malformed, or if the log is full.
func (l *Log) append(r *Replica, op *operation, typ uint16, res *Result) {
	for rest, ok := op.value, true; rest != ""; {
		_, rest, ok = cutSized(rest)
		if !ok || typ == 0 {
			res.Problem = CheckFailed
			return
		}
	}
	trace := op.key
	first := l.Next()
	limit := min(blockSize, l.partSize()/2)
	if len(trace) > MaxTraceSize {
		trace = ""
	}
	size := len(op.value) + (len(op.value)/limit+1)*(maxRecordHeader+len(trace)) // an upper bound
	rejected := op.value != "" && l.rejectIfFull(int64(size), res)
	if rejected {
		return
	}
	for items := op.value; items != ""; {
		rest, count := items, uint64(0)
		for ; rest != "" && len(items)-len(rest) < limit; count++ {
			_, rest, _ = cutSized(rest)
		}
		l.addRecord(max(r.applied.Time, 0), count, typ, trace, items[:len(items)-len(rest)])
		items, r.changed = rest, r.applied.Version
	}
	res.OK = true
	res.setOffset(first)
	res.Count = int(l.Next() - first)
	if res.Count > 0 {
		l.trimToSize(first)
	}
}

// clear removes the items, the consumers and the limits. Offsets continue, so that no reader mistakes a new item for an old one.
func (l *Log) clear(r *Replica) {
	l.seal(r.applied.Time) // so that the store sees the removal of every item
	for len(l.parts) > 0 {
		l.dropPart()
	}
	next, cleared := l.Next(), newLog()
	cleared.Store = l.Store
	cleared.steps = l.steps
	cleared.droppedTime = max(l.droppedTime, l.tail.lastTime)
	cleared.floor, cleared.tail = next, segment{first: next, next: next}
	*l, r.changed = *cleared, r.applied.Version
}

// partSize returns the size in bytes that the records of a part may reach.
func (l *Log) partSize() int {
	return int(min(max(cmp.Or(l.KeepBytes, math.MaxInt64)/partsPerLimit, minPartSize), maxPartSize))
}

// addRecord appends a record to the tail. It first seals the tail if the record does not fit.
func (l *Log) addRecord(now int64, count uint64, typ uint16, trace, items string) {
	size, limit := maxRecordHeader+len(trace)+len(items), l.partSize()
	if len(l.tailData)+size > limit {
		l.seal(now)
	}
	if need := len(l.tailData) + size; need > cap(l.tailData) {
		capacity := max(need, min(2*need, limit))
		if l.busy {
			capacity = max(need, limit)
		}
		capacity += (capacity/blockSize + 1) * indexEntrySize
		l.tailData = append(make([]byte, 0, capacity), l.tailData...)
	}
	first, position := l.Next(), len(l.tailData)
	l.tailData = appendRecord(l.tailData, now, first, count, typ, trace, items)
	l.noteRecord(now, first+count, position, len(l.tailData))
}

// noteRecord updates the description of the tail for a record between two positions of tailData.
func (l *Log) noteRecord(time int64, next uint64, from, to int) {
	t := &l.tail
	if n := len(l.tailIndex); n == 0 || from-int(l.tailIndex[n-1].position) >= blockSize {
		l.tailIndex = append(l.tailIndex, indexEntry{t.next, time, uint32(from)})
	}
	t.firstTime = l.tailIndex[0].time
	t.lastTime = time
	t.next = next
	t.size = to
	t.blocks = len(l.tailIndex)
}

// indexTail completes the description of a tail that has only its first offset and tailData.
func (l *Log) indexTail() error {
	for b := Records(l.tailData); len(b) > 0; {
		r, rest, err := b.Cut()
		if err != nil || r.First != l.Next() || r.Time < 0 {
			return ErrMalformedRecord
		}
		l.noteRecord(r.Time, r.Next, len(l.tailData)-len(b), len(l.tailData)-len(rest))
		b = rest
	}
	return nil
}

// seal turns the tail into a part, unless the tail is empty.
func (l *Log) seal(now int64) {
	t := l.tail
	if t.size == 0 {
		return
	}
	data := appendIndex(l.tailData, l.tailIndex)
	if cap(data) > len(data)+len(data)/4 {
		data = slices.Clone(data)
	}
	l.Store.Put(t.first, data)
	l.busy = t.size >= l.partSize()/2 && now-t.firstTime < int64(10*time.Second)
	l.parts = append(l.parts, t)
	l.tail = segment{first: t.next, next: t.next, start: t.start + int64(t.size)}
	l.tailData = nil
	l.tailIndex = nil
}

// trimToSize drops the oldest parts until the size limit holds. It keeps the items from the offset keep on, and protected items.
func (l *Log) trimToSize(keep uint64) {
	for l.KeepBytes > 0 && l.Bytes() > l.KeepBytes && len(l.parts) > 0 && l.parts[0].next <= min(keep, l.protectedFrom()) {
		l.dropPart()
	}
}

func (l *Log) dropPart() {
	p := l.parts[0]
	l.Store.Delete(p.first)
	l.parts = l.parts[1:]
	l.floor = max(l.floor, p.next)
	l.droppedTime = p.lastTime
	if l.floor == p.next {
		l.rewriteAt = 0
	}
}

func (l *Log) setRetention(r *Replica, op *operation) {
	bytes, age, override := op.retention()
	if bytes >= 0 && (override || !l.bytesSet) {
		l.KeepBytes, l.bytesSet = bytes, true
	}
	if age >= 0 && (override || !l.ageSet) {
		if r.format >= Format5 && l.isExtendedBy(age) {
			l.expiredBefore = l.cutoff(r.applied.Time)
		}
		l.KeepFor, l.ageSet = age, true
	}
	l.enforceLimits(r)
}

// enforceLimits removes the items beyond limits that have changed.
func (l *Log) enforceLimits(r *Replica) {
	if l.tail.size > l.partSize() {
		l.seal(r.applied.Time)
	}
	l.trimToSize(l.Next() - 1)
	l.expire(r, r.applied.Time)
}

// isExtendedBy reports whether an age limit keeps items for longer than the current one.
func (l *Log) isExtendedBy(age time.Duration) bool {
	return l.KeepFor > 0 && (age == 0 || age > l.KeepFor)
}

// sealDue returns when the tail is sealed because of its age, or zero if it never is.
func (l *Log) sealDue() (due int64) {
	if l.tail.size >= quietTailSize {
		due = after(l.tail.firstTime, quietTailAge)
	}
	if l.tail.size > 0 && l.KeepFor > 0 {
		byAge := after(l.tail.firstTime, max(l.KeepFor/partsPerLimit, time.Second))
		if drop := l.dropDue(); !l.KeepUnread || drop == 0 || drop > byAge { // tiny parts must not accumulate behind unread items
			due = earlier(due, byAge)
		}
	}
	return due
}

// dropDue returns when the last item of the oldest part expires, or zero if it never does.
func (l *Log) dropDue() int64 {
	if len(l.parts) == 0 || l.KeepFor == 0 {
		return 0
	}
	return after(l.parts[0].lastTime, l.KeepFor)
}

// after adds a positive duration to a time. It returns zero, which means never, if the sum overflows.
func after(t int64, d time.Duration) int64 { return max(t+int64(d), 0) }

func (l *Log) expire(r *Replica, now int64) {
	if due := l.sealDue(); due != 0 && due <= now {
		l.seal(now)
	}
	l.dropExpired(r, now)
	r.size = l.Bytes()
	if l.swept != now/1e9 {
		l.swept = now / 1e9
		for w := range l.AllWorkers() {
			w.advance(r, l)
		}
	}
}

// dropExpired removes the parts whose items have all expired, up to the first protected item.
func (l *Log) dropExpired(r *Replica, now int64) {
	for due := l.dropDue(); due != 0 && due <= now; due = l.dropDue() {
		if protected := l.protectedFrom(); protected < l.parts[0].next {
			l.removeBefore(r, protected)
			return
		}
		l.dropPart()
	}
}

func (l *Log) nextDue() int64 {
	due := earlier(l.sealDue(), l.rewriteDue())
	if drop := l.dropDue(); drop != 0 && l.protectedFrom() > l.floor {
		due = earlier(due, drop)
	}
	for w := range l.AllWorkers() {
		due = earlier(due, w.Queue().nextDue())
	}
	return due
}
