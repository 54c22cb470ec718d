package overload

import (
	"container/heap"
	"time"
)

// class is the first criterion for the order of a Queue.
type class uint8

const (
	notQueued class = iota
	upkeep          // in order of arrival
	waiting         // in order of arrival
	late            // the latest deadline first
)

// Entry is the place of a value in a Queue.
type Entry[T any] struct {
	Call
	Value T

	class   class
	arrival uint64
	index   int // in Queue.entries
}

// Queued reports whether the entry is in a queue.
func (e *Entry[T]) Queued() bool { return e.class != notQueued }

// Late reports whether the entry is in a queue that has passed it over, because it had too little time left.
func (e *Entry[T]) Late() bool { return e.class == late }

// Queue orders the calls that have not started. They start in order of arrival, after the upkeep calls, as long as each would
// be in time. Any other call is late: it stays behind all others until the backlog shrinks or its caller removes it. The late calls
// are the queue's only memory of an overload.
//
// The zero value is an empty queue. It reads no clock, and is not safe for concurrent use.
type Queue[T any] struct {
	entries  entries[T]
	arrivals uint64
	late     int
	lateWork int
}

// Len returns the number of calls in the queue.
func (q *Queue[T]) Len() int { return len(q.entries) }

// LateWork returns the total weight of the late calls.
func (q *Queue[T]) LateWork() int { return q.lateWork }

// Entries returns the entries in no particular order. The slice is valid until the queue changes.
func (q *Queue[T]) Entries() []*Entry[T] { return q.entries }

// Bypasses reports whether a new call may start without entering the queue.
func (q *Queue[T]) Bypasses(now time.Duration, c Call, b Backlog) bool {
	return q.Len() == q.late && b.inTime(now, c, q.lateWork)
}

// Add adds an entry that is in no queue.
func (q *Queue[T]) Add(e *Entry[T], isUpkeep Upkeep) {
	q.arrivals++
	e.class, e.arrival = waiting, q.arrivals
	if isUpkeep {
		e.class = upkeep
	}
	heap.Push(&q.entries, e)
}

// Remove removes an entry of this queue.
func (q *Queue[T]) Remove(e *Entry[T]) {
	if e.class == late {
		q.late--
		q.lateWork -= e.Weight
	}
	heap.Remove(&q.entries, e.index)
	e.class = notQueued
}

// Next returns the entry that should start now, or nil. It does not remove the entry.
func (q *Queue[T]) Next(now time.Duration, b Backlog) *Entry[T] {
	for q.Len() > 0 {
		e := q.entries[0]
		if e.class == late {
			if b.inTime(now, e.Call, q.lateWork-e.Weight) {
				return e
			}
			break
		}
		if b.inTime(now, e.Call, q.lateWork) {
			return e
		}
		e.class = late
		q.late++
		q.lateWork += e.Weight
		heap.Fix(&q.entries, 0)
	}
	return nil
}

// entries implements heap.Interface.
type entries[T any] []*Entry[T]

func (h entries[T]) Len() int { return len(h) }

func (h entries[T]) Less(i, j int) bool {
	switch a, b := h[i], h[j]; {
	case a.class != b.class:
		return a.class < b.class
	case a.class == late:
		return a.Deadline > b.Deadline
	default:
		return a.arrival < b.arrival
	}
}

func (h entries[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *entries[T]) Push(x any) {
	e := x.(*Entry[T])
	e.index = len(*h)
	*h = append(*h, e)
}

func (h *entries[T]) Pop() any {
	last := len(*h) - 1
	(*h)[last] = nil
	*h = (*h)[:last]
	if last == 0 {
		*h = nil // an idle group keeps no memory from a burst
	}
	return nil
}

// Upkeep is true for a call that renews or ends earlier work, such as a lease. Such a call does not wait behind other calls,
// because its delay would waste that work.
type Upkeep bool

// Classifier is implemented by the state machines of this module that have upkeep commands.
type Classifier[C any] interface {
	// IsUpkeep classifies the first command of a call. It must not read the state.
	IsUpkeep(*C) Upkeep
}
