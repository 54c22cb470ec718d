package engine

import (
	"slices"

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
}

// callerQueue holds the queued calls of one caller.
type callerQueue struct {
	caller id.PeerID
	calls  []*Call
}

// admit either lets a call run (now is true) or queues it. If the queue is full, admit returns a call to reject: the
// newest call of the caller with the longest queue, or the new call if its caller's queue would be just as long.
func (g *limiter) admit(r *Call) (now bool, rejected *Call) {
	if g.running < g.maxRunning {
		g.running++
		return true, nil
	}
	own := g.queueOf(r.caller)
	if g.waiting >= g.maxWaiting {
		longest := own
		for _, l := range g.callers {
			if longest == nil || len(l.calls) > len(longest.calls) {
				longest = l
			}
		}
		if longest == nil || own != nil && len(own.calls)+1 >= len(longest.calls) || len(longest.calls) < 2 {
			return false, r
		}
		rejected = longest.calls[len(longest.calls)-1]
		g.remove(rejected)
		own = g.queueOf(r.caller)
	}
	if own == nil {
		own = &callerQueue{caller: r.caller}
		g.callers = append(g.callers, own)
	}
	own.calls = append(own.calls, r)
	g.waiting++
	return false, rejected
}

func (g *limiter) queueOf(caller id.PeerID) *callerQueue {
	for _, l := range g.callers {
		if l.caller == caller {
			return l
		}
	}
	return nil
}

// release records that a running call has completed. It returns the queued call that runs next, or nil.
func (g *limiter) release() *Call {
	if g.waiting == 0 {
		g.running--
		return nil
	}
	l := g.callers[0]
	next := l.calls[0]
	l.calls[0] = nil // the request may be large
	l.calls = l.calls[1:]
	g.waiting--
	g.callers = g.callers[1:]
	if len(l.calls) > 0 {
		g.callers = append(g.callers, l)
	}
	return next
}

// remove removes a queued call. It returns false if the call is not queued.
func (g *limiter) remove(r *Call) bool {
	for i, l := range g.callers {
		if at := slices.Index(l.calls, r); at >= 0 {
			l.calls = slices.Delete(l.calls, at, at+1)
			g.waiting--
			if len(l.calls) == 0 {
				g.callers = slices.Delete(g.callers, i, i+1)
			}
			return true
		}
	}
	return false
}

// clear removes and returns the queued calls for which keep returns false.
func (g *limiter) clear(keep func(*Call) bool) (removed []*Call) {
	for _, l := range g.callers {
		l.calls = slices.DeleteFunc(l.calls, func(c *Call) bool {
			if keep(c) {
				return false
			}
			removed = append(removed, c)
			return true
		})
	}
	g.callers = slices.DeleteFunc(g.callers, func(l *callerQueue) bool { return len(l.calls) == 0 })
	g.waiting -= len(removed)
	return removed
}

// load returns the number of running and queued calls as a percentage of maxRunning.
func (g *limiter) load() uint64 { return uint64(g.running+g.waiting) * 100 / uint64(g.maxRunning) }
