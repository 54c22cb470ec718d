package overload

import (
	"container/list"
	"time"
)

// class is the list of a Queue that holds an entry.
type class uint8

const (
	upkeep class = iota
	waiting
	late
	classes
)

// Entry is the place of a value in a Queue.
type Entry[T any] struct {
	Call
	Value T

	class   class
	element *list.Element // nil unless the entry is in a queue
}

// Queued reports whether the entry is in a queue.
func (e *Entry[T]) Queued() bool { return e.element != nil }

// Queue holds the calls that have not started. They start in order of arrival, after the upkeep calls. A call that would miss its
// deadline waits, because the estimate may be wrong, until the newest call would be in time. It is then late, and never starts,
// because it would take effect after newer calls. It stays in the queue until its caller removes it, and the late calls are the queue's
// only memory of an overload.
//
// The zero value is an empty queue. It reads no clock, and is not safe for concurrent use.
type Queue[T any] struct {
	lists    *[classes]list.List // nil while the queue is empty, to keep an idle group small
	length   int
	lateWork int
}

// Len returns the number of calls in the queue, including the late ones.
func (q *Queue[T]) Len() int { return q.length }

// LateWork returns the total weight of the late calls.
func (q *Queue[T]) LateWork() int { return q.lateWork }

// Entries returns all entries.
func (q *Queue[T]) Entries() (all []*Entry[T]) {
	for c := upkeep; c < classes && q.lists != nil; c++ {
		for e := q.lists[c].Front(); e != nil; e = e.Next() {
			all = append(all, e.Value.(*Entry[T]))
		}
	}
	return all
}

// Bypasses reports whether a new call may start without entering the queue.
func (q *Queue[T]) Bypasses(now time.Duration, c Call, b Backlog) bool {
	return q.first() == nil && b.inTime(now, c, q.lateWork)
}

// Add adds an entry that is in no queue.
func (q *Queue[T]) Add(e *Entry[T], isUpkeep Upkeep) {
	if q.lists == nil {
		q.lists = new([classes]list.List)
	}
	q.length++
	e.class = waiting
	if isUpkeep {
		e.class = upkeep
	}
	e.element = q.lists[e.class].PushBack(e)
}

// Remove removes an entry of this queue.
func (q *Queue[T]) Remove(e *Entry[T]) {
	if e.class == late {
		q.lateWork -= e.Weight
	}
	q.lists[e.class].Remove(e.element)
	e.element = nil
	q.length--
	if q.length == 0 {
		q.lists = nil
	}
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
		rival := q.lists[waiting].Back().Value.(*Entry[T]).Call
		if rival.Timeout == 0 { // that call can wait, so compare with a new call that has the timeout of e
			rival = Call{now + e.Timeout, e.Timeout, e.Weight}
		}
		if !idle && !b.inTime(now, rival, q.lateWork) {
			break
		}
		q.lists[e.class].Remove(e.element)
		e.class, e.element = late, q.lists[late].PushBack(e)
		q.lateWork += e.Weight
	}
	return nil
}

// first returns the first entry that is not late, or nil.
func (q *Queue[T]) first() *Entry[T] {
	for c := upkeep; c < late && q.lists != nil; c++ {
		if e := q.lists[c].Front(); e != nil {
			return e.Value.(*Entry[T])
		}
	}
	return nil
}

// Upkeep is true for a call that renews or releases earlier work, such as a lease. Such a call does not wait behind other calls,
// because its delay would waste that work.
type Upkeep bool

// Classifier is implemented by the state machines of this module that have upkeep commands.
type Classifier[C any] interface {
	// IsUpkeep classifies the first command of a call. It must not read the state.
	IsUpkeep(*C) Upkeep
}
