// Package clock implements the group's time. It is pure: the caller passes readings of the clocks.
//
// The leader determines the group's time. A new leader continues from the time that the previous one sent,
// measured with a monotonic clock, and only slowly approaches its own wall clock. So the group's time passes
// like real time, whichever member leads and whatever its wall clock shows. The wall clock is used directly
// only if no member knows the time, for example after all have restarted.
package clock

import "time"

// Time is a point of the group's time, in nanoseconds since 1970. Zero is no time.
type Time int64

// Most is the maximum of valid times. It leaves room for calculations without overflow.
const MaxTime Time = 1 << 62

// Resolution is the resolution of times in a group's log.
const Resolution = Time(time.Millisecond)

// Standard converts to time.Time in UTC. Zero becomes the zero time.
func (t Time) UTC() time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(t)).UTC()
}

// Of converts a time.Time. The zero time becomes zero, and times out of range the nearest valid one.
func FromTime(t time.Time) Time {
	if t.IsZero() {
		return 0
	}
	return min(max(Time(t.Unix()), 0), MaxTime/Time(time.Second)-1)*Time(time.Second) + Time(t.Nanosecond())
}

// Reading holds the readings of a node's clocks at the same moment.
type Reading struct {
	Monotonic time.Duration // monotonic, from an arbitrary start; includes time in which the system was suspended
	Wall      Time          // zero if the node has no wall clock
}

// Parameters of the clock correction.
const (
	SlewDivisor   = 1000                    // a leader corrects its time towards its wall clock by at most one part in 1000
	steerEvery    = 10 * time.Millisecond   // minimum interval between two corrections
	steerMost     = 10 * time.Second        // maximum interval that one correction accounts for
	MaxCorrection = steerMost / SlewDivisor // maximum size of one correction

	catchUp   = 2                // a member's clock that is ahead of the leader's runs at half speed until it is right
	aheadMost = 10 * time.Second // a clock that is further ahead is set back at once
)

// Clock is the group's time as one member knows it. The zero value shows no time.
type Clock struct {
	time  Time          // the leader's time at the steady reading at; if the clock does not run, the latest time in the log
	at    time.Duration // see time
	ahead time.Duration // how far this clock was ahead of the leader's at that moment
	runs  bool          // see Runs
	term  uint64        // of the leader whose time it is; zero: not known
}

// Runs reports whether the clock was set by a member that knew the time, or by leading. Otherwise it shows
// the latest time in the log.
func (c Clock) Running() bool { return c.runs }

// Now returns the time. It does not go back by less than ten seconds: a clock that is ahead of the leader's
// is slowed until it is right.
func (c Clock) Now(steady time.Duration) Time {
	return c.LeaderTime(steady) + Time(max(c.ahead-c.passed(steady)/catchUp, 0))
}

// Leaders returns the leader's time without that smoothing. It is behind by the delay of the leader's
// messages.
func (c Clock) LeaderTime(steady time.Duration) Time { return c.time + Time(c.passed(steady)) }

// passed returns the time since the clock was set.
func (c Clock) passed(steady time.Duration) time.Duration {
	if !c.runs {
		return 0
	}
	return max(steady-c.at, 0)
}

// set sets the clock to the leader's time.
func (c *Clock) set(steady time.Duration, t Time) {
	ahead := time.Duration(0)
	if c.runs {
		if ahead = time.Duration(c.Now(steady) - t); ahead < 0 || ahead > aheadMost {
			ahead = 0
		}
	}
	*c = Clock{time: t, at: steady, ahead: ahead, runs: true, term: c.term}
}

// Logged records the time of a log entry.
func (c *Clock) ObserveEntry(t Time) {
	if !c.runs {
		c.time = max(c.time, t)
	}
}

// Term returns the term of the leader whose time the clock shows, zero if that is not known.
func (c Clock) Term() uint64 { return c.term }

// Leave notes that the member has left the history of the group. Terms of another one mean nothing there.
func (c *Clock) LeaveHistory() { c.term = 0 }

// Hear sets the clock to a time that the leader of a term has sent.
func (c *Clock) ObserveLeader(steady time.Duration, t Time, term uint64) {
	if t > 0 && t <= MaxTime {
		c.set(steady, t)
		c.term = term
	}
}

// Learn compares the clock with that of another member, which shows the time of the leader of a term. It takes over the
// other one's if this clock does not run, or shows the time of an earlier leader, or that of the same leader by a message
// that was delayed for longer.
//
// So a new leader, which hears the voters, does not fall behind because its own messages were delayed, as after its
// process was stopped. The time in the log never passes too fast by that: one of the voters has heard the latest leader that
// has committed anything, and no member is ahead of the leader that it has heard.
func (c *Clock) ObservePeer(steady time.Duration, t Time, term uint64) {
	if !c.runs || term > c.term || term == c.term && term != 0 && t > c.LeaderTime(steady) {
		c.ObserveLeader(steady, t, term)
	}
}

// Lead returns the time for the leader of a term, and corrects the clock. last is the latest time in the log. The
// result is zero if the node has no wall clock and does not know the group's time.
func (c *Clock) Lead(r Reading, last Time, term uint64) Time {
	c.term = term
	was := c.LeaderTime(r.Monotonic)
	now, passed := max(was, last), c.passed(r.Monotonic)
	switch {
	case !c.runs:
		if now = max(now, min(r.Wall, MaxTime)); now == 0 {
			return 0
		}
	case passed >= steerEvery && r.Wall != 0:
		most := Time(min(passed, steerMost) / SlewDivisor)
		now = max(now+min(max(r.Wall-now, -most), most), last)
	case now == was:
		return now
	}
	c.set(r.Monotonic, now)
	return now
}
