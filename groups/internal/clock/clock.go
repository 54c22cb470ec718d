// Package clock implements group time. It reads no clocks itself; the caller passes in all readings.
//
// The leader determines the group time. A new leader continues from the time that the previous leader sent, advances it
// with a monotonic clock, and slews it slowly toward the wall clocks of the voters; see [Walls]. Group time therefore
// passes like real time, whichever member leads and whatever its wall clock shows. It jumps only if no member knows it,
// for example after all members have restarted, before the first command, or at a user's request.
package clock

import "time"

// Time is a group time in nanoseconds since the Unix epoch. Zero means that the time is unknown.
type Time int64

// MaxTime is the largest valid Time. It leaves room for arithmetic without overflow.
const MaxTime Time = 1 << 62

// Resolution is the resolution of times in a group's log.
const Resolution = Time(time.Millisecond)

// UTC converts t to a time.Time in UTC. Zero becomes the zero time.
func (t Time) UTC() time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(t)).UTC()
}

// FromTime converts a time.Time. The zero time becomes zero, and other times are clamped to the valid range.
func FromTime(t time.Time) Time {
	if t.IsZero() {
		return 0
	}
	return min(max(Time(t.Unix()), 0), MaxTime/Time(time.Second)-1)*Time(time.Second) + Time(t.Nanosecond())
}

// Reading holds simultaneous readings of a node's clocks.
type Reading struct {
	Monotonic time.Duration // time since an arbitrary origin, including system suspension
	Wall      Time          // zero if the node has no wall clock
}

// SteppedSince reports whether the wall clock was set by more than limit since an earlier reading.
func (r Reading) SteppedSince(earlier Reading, limit time.Duration) bool {
	return r.Wall != 0 && !r.Wall.Near(earlier.Wall+Time(r.Monotonic-earlier.Monotonic), limit)
}

// Parameters of the clock correction.
const (
	SlewDivisor     = 1000                          // a leader slews its time by at most 1/SlewDivisor of the elapsed time
	minSlewInterval = 10 * time.Millisecond         // minimum interval between two corrections
	maxSlewInterval = 10 * time.Second              // maximum interval that one correction accounts for
	MaxCorrection   = maxSlewInterval / SlewDivisor // maximum size of one correction

	slowdownDivisor = 2                // a clock that is ahead of the leader runs at half speed until they agree
	maxAhead        = 10 * time.Second // a clock that is further ahead is set back immediately
)

// Clock is one member's view of the group time. The zero value does not know the time.
type Clock struct {
	// time is the leader's time at the monotonic reading at. While the clock is not running, it is the latest time in
	// the log.
	time    Time
	at      time.Duration
	ahead   time.Duration // how far this clock was ahead of the leader when it was set
	running bool          // see Running
	term    uint64        // term of the leader that the time came from; zero if unknown
}

// Running reports whether the clock advances, which it does once another member has set it or this member has led.
// Until then it shows the latest time in the log.
func (c Clock) Running() bool { return c.running }

// Now returns the group time at the given monotonic reading. A clock that is ahead of the leader slows down instead of
// going backward, unless it is more than ten seconds ahead.
func (c Clock) Now(mono time.Duration) Time {
	return c.LeaderTime(mono) + Time(max(c.ahead-c.elapsed(mono)/slowdownDivisor, 0))
}

// LeaderTime returns the leader's time without the smoothing of Now. It lags by the latency of the leader's messages.
func (c Clock) LeaderTime(mono time.Duration) Time { return c.time + Time(c.elapsed(mono)) }

// elapsed returns the time since the clock was set, or zero if the clock is not running.
func (c Clock) elapsed(mono time.Duration) time.Duration {
	if !c.running {
		return 0
	}
	return max(mono-c.at, 0)
}

// set sets the clock to the leader's time.
func (c *Clock) set(mono time.Duration, t Time) {
	ahead := time.Duration(0)
	if c.running {
		ahead = time.Duration(c.Now(mono) - t)
		if ahead < 0 || ahead > maxAhead {
			ahead = 0
		}
	}
	*c = Clock{time: t, at: mono, ahead: ahead, running: true, term: c.term}
}

// ObserveEntry records the time of a log entry.
func (c *Clock) ObserveEntry(t Time) {
	if !c.running {
		c.time = max(c.time, t)
	}
}

// Term returns the term of the leader that the time came from, or zero if it is unknown.
func (c Clock) Term() uint64 { return c.term }

// LeaveHistory resets the term when the member leaves its history, because terms of different histories are not
// comparable.
func (c *Clock) LeaveHistory() { c.term = 0 }

// ObserveLeader sets the clock to a time sent by the leader of the given term. It ignores invalid times.
func (c *Clock) ObserveLeader(mono time.Duration, t Time, term uint64) {
	if t > 0 && t <= MaxTime {
		c.set(mono, t)
		c.term = term
	}
}

// ObservePeer handles a time t that a peer received from the leader of the given term. It adopts t if this clock is not
// running, if the term is later, or if the term is the same and t is later, which means that the peer's message was
// delayed less.
//
// A new leader observes the times of its voters, so it does not fall behind if its own incoming messages were delayed,
// for example while its process was stopped. This cannot make the time in the log advance too fast. At least one voter
// has heard from the latest leader that committed an entry, and no member is ahead of the leader that it heard from.
func (c *Clock) ObservePeer(mono time.Duration, t Time, term uint64) {
	if !c.running || term > c.term || (term == c.term && term != 0 && t > c.LeaderTime(mono)) {
		c.ObserveLeader(mono, t, term)
	}
}

// Jump starts the clock at t, or advances it to t. It does nothing if the clock is already past t.
func (c *Clock) Jump(mono time.Duration, t Time) {
	t = min(t, MaxTime)
	if t > c.LeaderTime(mono) {
		c.set(mono, t)
	}
}

// Reset sets the clock to t, even if it is past t. The log must not contain a time yet.
func (c *Clock) Reset(mono time.Duration, t Time) { c.set(mono, t) }

// SlewDue reports whether Lead would use the wall time of a reading.
func (c Clock) SlewDue(mono time.Duration) bool { return c.elapsed(mono) >= minSlewInterval }

// Lead slews the clock toward r.Wall, unless that is zero, and returns the time for the leader of the given term. last is
// the latest time in the log, at which a stopped clock starts. The result is zero if the group time is unknown.
func (c *Clock) Lead(r Reading, last Time, term uint64) Time {
	c.term = term
	previous := c.LeaderTime(r.Monotonic)
	now, elapsed := max(previous, last), c.elapsed(r.Monotonic)
	switch {
	case !c.running:
		if now == 0 {
			return 0
		}
	case c.SlewDue(r.Monotonic) && r.Wall != 0:
		limit := Time(min(elapsed, maxSlewInterval) / SlewDivisor)
		now = max(now+min(max(r.Wall-now, -limit), limit), last)
	case now == previous:
		return now
	}
	c.set(r.Monotonic, now)
	return now
}
