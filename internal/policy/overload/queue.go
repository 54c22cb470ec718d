package overload

import (
	"cmp"
	"container/list"
	"time"
)

// Entry is the place of a value in a Queue.
type Entry[T any] struct {
	Call
	Value T

	list    *list.List // nil unless the entry is in a queue
	element *list.Element
}

// Queued reports whether the entry is in a queue.
func (e *Entry[T]) Queued() bool { return e.list != nil }

// Queue holds the calls that have not started. They start in order of arrival, after the upkeep calls. A call that would miss its
// deadline waits, because the estimate may be wrong, until the newest call would be in time. It is then late, and never starts,
// because it would take effect after newer calls. It stays in the queue until its caller removes it, and the late calls are the queue's
// only memory of an overload.
//
// The zero value is an empty queue. It reads no clock, and is not safe for concurrent use.
type Queue[T any] struct {
	*lists   // nil until the first call waits, to keep an idle group small
	length   int
	lateWork int
}

type lists struct{ upkeep, waiting, late list.List }

// Len returns the number of calls in the queue, including the late ones.
func (q *Queue[T]) Len() int { return q.length }

// LateWork returns the total weight of the late calls.
func (q *Queue[T]) LateWork() int { return q.lateWork }

// Bypasses reports whether a new call may start without entering the queue.
func (q *Queue[T]) Bypasses(now time.Duration, c Call, b Backlog) bool {
	return q.first() == nil && b.inTime(now, c, q.lateWork)
}

// Add adds an entry that is in no queue.
func (q *Queue[T]) Add(e *Entry[T], isUpkeep Upkeep) {
	if q.lists == nil {
		q.lists = new(lists)
	}
	q.length++
	e.list = &q.waiting
	if isUpkeep {
		e.list = &q.upkeep
	}
	e.element = e.list.PushBack(e)
}

// Remove removes an entry of this queue.
func (q *Queue[T]) Remove(e *Entry[T]) {
	if e.list == &q.late {
		q.lateWork -= e.Weight
	}
	e.list.Remove(e.element)
	e.list, e.element = nil, nil
	q.length--
}

// RemoveFunc removes the entries whose values match, and returns those values.
func (q *Queue[T]) RemoveFunc(match func(T) bool) (removed []T) {
	if q.length == 0 {
		return nil
	}
	for _, next := range []*list.Element{q.upkeep.Front(), q.waiting.Front(), q.late.Front()} {
		for next != nil {
			e := next.Value.(*Entry[T])
			next = next.Next()
			if match(e.Value) {
				q.Remove(e)
				removed = append(removed, e.Value)
			}
		}
	}
	return removed
}

// Withdraw removes an entry whose caller has stopped waiting. It reports whether overload has made the call miss its deadline, which
// is the case if other calls were served while it waited.
func (q *Queue[T]) Withdraw(now time.Duration, e *Entry[T], lastServed time.Duration) (rejected bool) {
	q.Remove(e)
	return e.Timeout > 0 && now >= e.Deadline && lastServed > e.Deadline-e.Timeout
}

// Next returns the entry that should start now, or nil. It does not remove the entry.
func (q *Queue[T]) Next(now time.Duration, b Backlog) *Entry[T] {
	for e := q.first(); e != nil; e = q.first() {
		idle := b.Work <= 0 // the newest call then starts until its deadline
		if b.inTime(now, e.Call, q.lateWork) || idle && e.element.Next() == nil && now < e.Deadline {
			return e
		}
		rival := q.waiting.Back().Value.(*Entry[T]).Call
		if rival.Timeout == 0 { // that call can wait, so compare with a new call that has the timeout of e
			rival = Call{now + e.Timeout, e.Timeout, e.Weight}
		}
		if !idle && !b.inTime(now, rival, q.lateWork) {
			break
		}
		e.list.Remove(e.element)
		e.list, e.element = &q.late, q.late.PushBack(e)
		q.lateWork += e.Weight
	}
	return nil
}

// first returns the first entry that is not late, or nil.
func (q *Queue[T]) first() *Entry[T] {
	if q.length == 0 || q.length == q.late.Len() {
		return nil
	}
	return cmp.Or(q.upkeep.Front(), q.waiting.Front()).Value.(*Entry[T])
}

// Upkeep is true for a call that renews or releases earlier work, such as a lease. Such a call does not wait behind other calls,
// because its delay would waste that work.
type Upkeep bool

// Classifier is implemented by the state machines of this module that have upkeep commands.
type Classifier[C any] interface {
	// IsUpkeep classifies the first command of a call. It must not read the state.
	IsUpkeep(*C) Upkeep
}
