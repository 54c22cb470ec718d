package engine

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// limiter decides whether a call of a function runs, is queued or is rejected. It serves the callers in round-robin
// order, so that a caller with many calls does not delay the others. It is not safe for concurrent use; the handler's
// mutex guards it.
type limiter struct {
	maxRunning int // maximum number of running calls
	maxWaiting int // maximum number of queued calls
	running    int
	waiting    int
	callers    []*callerQueue // callers with queued calls, in round-robin order
	runTime    runTime
}

// callerQueue holds the queued calls of one caller.
type callerQueue struct {
	caller id.PeerID
	calls  []*Call
}

// admit either lets a call run (now is true) or queues it. If the queue is full, admit returns a call to reject: the
// newest call of the caller with the longest queue, or the new call if its caller's queue would be just as long.
func (lim *limiter) admit(r *Call) (now bool, rejected *Call) {
	if lim.running < lim.maxRunning {
		lim.running++
		return true, nil
	}
	own := lim.queueOf(r.caller)
	if lim.waiting >= lim.maxWaiting {
		longest := own
		for _, l := range lim.callers {
			if longest == nil || len(l.calls) > len(longest.calls) {
				longest = l
			}
		}
		if longest == nil || own != nil && len(own.calls)+1 >= len(longest.calls) || len(longest.calls) < 2 {
			return false, r
		}
		rejected = longest.calls[len(longest.calls)-1]
		lim.remove(rejected)
		own = lim.queueOf(r.caller)
	}
	if own == nil {
		own = &callerQueue{caller: r.caller}
		lim.callers = append(lim.callers, own)
	}
	own.calls = append(own.calls, r)
	lim.waiting++
	return false, rejected
}

func (lim *limiter) queueOf(caller id.PeerID) *callerQueue {
	for _, l := range lim.callers {
		if l.caller == caller {
			return l
		}
	}
	return nil
}

// release records that a running call has completed. It returns the queued call that runs next, or nil.
func (lim *limiter) release() *Call {
	if lim.waiting == 0 {
		lim.running--
		return nil
	}
	caller, call := lim.next(time.Now())
	l := lim.callers[caller]
	next := l.calls[call]
	if call == 0 { // the usual case needs no copy
		l.calls[0] = nil // the request may be large
		l.calls = l.calls[1:]
	} else {
		l.calls = slices.Delete(l.calls, call, call+1)
	}
	lim.waiting--
	lim.callers = slices.Delete(lim.callers, caller, caller+1)
	if len(l.calls) > 0 {
		lim.callers = append(lim.callers, l)
	}
	return next
}

// remove removes a queued call. It returns false if the call is not queued.
func (lim *limiter) remove(r *Call) bool {
	for i, l := range lim.callers {
		if at := slices.Index(l.calls, r); at >= 0 {
			l.calls = slices.Delete(l.calls, at, at+1)
			lim.waiting--
			if len(l.calls) == 0 {
				lim.callers = slices.Delete(lim.callers, i, i+1)
			}
			return true
		}
	}
	return false
}

// clear removes and returns the queued calls for which keep returns false.
func (lim *limiter) clear(keep func(*Call) bool) (removed []*Call) {
	for _, l := range lim.callers {
		l.calls = slices.DeleteFunc(l.calls, func(c *Call) bool {
			if keep(c) {
				return false
			}
			removed = append(removed, c)
			return true
		})
	}
	lim.callers = slices.DeleteFunc(lim.callers, func(l *callerQueue) bool { return len(l.calls) == 0 })
	lim.waiting -= len(removed)
	return removed
}

// load returns the number of running and queued calls as a percentage of maxRunning.
func (lim *limiter) load() uint64 {
	return uint64(lim.running+lim.waiting) * 100 / uint64(lim.maxRunning)
}
