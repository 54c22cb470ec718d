package groups

import (
	"context"
	"time"
)

// Time returns this member's estimate of the group's time: the last time received from the leader plus the time elapsed
// since then. It is never before the [ApplyContext.Time] of a command that this member has applied. Time does not
// block, and costs as much as reading a clock.
//
// The leader determines the group's time. It advances at the rate of real time, with a deviation of at most 0.1%, even
// if the clocks of the hosts differ by hours: a new leader continues from the previous leader's time, and slews toward
// the wall clocks of a quorum of the voters within that deviation. This holds as long as the new leader can reach a
// member that kept running.
//
// If all members have restarted, the time continues from the latest time in the log, and jumps to the time that the
// wall clocks of a quorum have reached. It jumps by at most 24 hours, by at most 30 days if there is only one voter
// (see mosaik.WithMaxDowntime), or by at most 90 days if the clocks of two voters agree or NTP confirms the leader's
// clock. Otherwise it stays behind until [Group.AdvanceTime] is called. A member whose clock differs from the group's
// time by more than a minute has a note in its [Status].
//
// Until the group's first command, the time follows the clocks of a quorum when they are corrected, even backward.
//
// The result may lag behind the leader's time by the message latency. A member that is partitioned from the leader also
// misses the leader's corrections. Unless messages are delayed, the result is at most a few milliseconds ahead. After
// the first command it never decreases, unless the member switches to another history. A member that has not received a
// message since it started returns the time of the last command that it has applied, or the zero time if there is none.
func (g *handle) Time() time.Time { return g.host.Clock.Now() }

// AdvanceTime makes a group's time that is behind jump to the wall clocks, and waits until the new time is committed. It
// does nothing if the time is within a minute of this node's clock. The jump cannot be undone, and everything that
// expires by the group's time becomes older by the difference, including leases that were granted a moment ago.
//
// AdvanceTime fails if the clocks of a quorum of the voters do not agree with this node's clock, if the group's time is
// ahead, or if there is no leader for five seconds. The error wraps [ErrNotApplied] or [ErrOutcomeUnknown]. It is safe
// to call AdvanceTime again.
func (g *handle) AdvanceTime(ctx context.Context) error {
	const op = "groups: advance the time"
	if err := g.checkUsable(ctx); err != nil {
		return notApplied(op, err)
	}
	outcome, err := g.host.AdvanceTime(ctx, g.done)
	if err != nil {
		return callFailure(op, outcome, err)
	}
	return nil
}
