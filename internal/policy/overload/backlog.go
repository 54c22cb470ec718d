package overload

import "time"

// Call holds the times of a call on the monotonic clock of its queue.
type Call struct {
	Deadline time.Duration
	Timeout  time.Duration // from its arrival until Deadline; zero if the call has no deadline
	Weight   int           // its work, in the unit of Backlog.Work
}

// Backlog describes the calls that a call would have ahead of it if it started now. Unknown times are zero.
type Backlog struct {
	Work    int           // in calls or in commands
	Reserve int           // largest margin, in the same unit
	Cost    time.Duration // time that each unit of work adds to the wait
	Latency time.Duration // time that a call takes even if the work adds nothing
}

// inTime reports whether a call would get its result before its deadline, with a margin. late is the work of the calls that were
// found to have too little time. The margin is at most the time that they would take, so it vanishes with the excess: where a plain
// queue serves all calls, they all start.
func (b Backlog) inTime(now time.Duration, c Call, late int) bool {
	// A call that is alone needs at most half of its timeout, because only its result can show that the estimates are outdated.
	left, position := c.Deadline-now, b.Work+c.Weight
	if c.Timeout == 0 || b.Work <= 0 {
		return c.Timeout == 0 || left >= min(b.Latency+b.Cost, c.Timeout/2)
	}
	// Waiting cannot shorten the latency, so this test never stops a call that has all of its time left.
	latency := min(b.Latency, c.Timeout)
	if left < latency+min(time.Duration(late)*latency/time.Duration(position), (c.Timeout-latency)/2) {
		return false
	}
	// Waiting cannot shorten the call's own work either, and the commands of a large batch may be much cheaper than the recent ones.
	own, margin := min(time.Duration(c.Weight)*b.Cost, c.Timeout/2), min(late, b.Reserve+1)
	return left >= time.Duration(b.Work+margin)*b.Cost+own
}
