package groups

import "time"

// Time returns this member's estimate of the group's time: the last time received from the leader plus the time elapsed
// since then. It is never before the [ApplyContext.Time] of a command that this member has applied. Time does not
// block, and costs as much as reading a clock.
//
// The leader determines the group's time. It advances at the rate of real time, with a deviation of at most 0.1%, even
// if the clocks of the hosts differ by hours: a new leader continues from the previous leader's time, and slews toward
// its own wall clock within that deviation. This holds as long as the new leader can reach a member that kept running.
// If all members have restarted, the time continues from the leader's wall clock, or from the time of the last command
// if that is later.
//
// The result may lag behind the leader's time by the message latency. A member that is partitioned from the leader also
// misses the leader's corrections. Unless messages are delayed, the result is at most a few milliseconds ahead. It
// never decreases, unless the member switches to another history. A member that has not received a message since it
// started returns the time of the last command that it has applied, or the zero time if there is none.
func (g *Group[C, Q, R]) Time() time.Time { return g.host.Now() }
