package clock

import (
	"slices"
	"time"
)

// Limits on the difference between the group time and the wall clocks.
const (
	// Tolerance is the largest difference at which two times agree.
	Tolerance = time.Minute
	// MaxUnconfirmedJump is how far the time jumps after a restart if nothing confirms the wall clock.
	MaxUnconfirmedJump = 24 * time.Hour
	// MaxSingleVoterJump is how far it jumps by default if there is no other voter whose clock could confirm it.
	MaxSingleVoterJump = 30 * 24 * time.Hour
	// MaxConfirmedJump is how far it jumps if a second clock or NTP confirms the wall clock. A larger gap more likely
	// results from a wrong time in the log, or from a fault that the hosts share, than from a downtime.
	MaxConfirmedJump = 90 * 24 * time.Hour
)

// Near reports whether t and u differ by at most d.
func (t Time) Near(u Time, d time.Duration) bool { return max(t-u, u-t) <= Time(d) }

// Walls summarizes the wall clocks of the voters. Neither bound is determined by a minority: if the clocks of a quorum
// are right, the real time is between Low and High. The zero value means that too few clocks are known.
type Walls struct {
	Low  Time // the latest time that a quorum of the clocks has reached
	High Time // the earliest time that a quorum of the clocks has not passed
	// Agreeing is the number of clocks within Tolerance of Low, or zero if they are fewer than a quorum.
	Agreeing int
}

// Summarize summarizes the given wall clocks, and sorts them. quorum must be more than half their number.
func Summarize(walls []Time, quorum int) Walls {
	if len(walls) == 0 || len(walls) < quorum {
		return Walls{}
	}
	slices.Sort(walls)
	w := Walls{Low: walls[len(walls)-quorum], High: walls[quorum-1]}
	for _, t := range walls {
		if t.Near(w.Low, Tolerance) {
			w.Agreeing++
		}
	}
	if w.Agreeing < quorum {
		w.Agreeing = 0
	}
	return w
}

// Nearest returns the time between Low and High that is nearest to t, or zero if too few clocks are known.
func (w Walls) Nearest(t Time) Time { return min(max(t, w.Low), w.High) }

// AgreeWith reports whether a quorum of the clocks agree with each other and with t.
func (w Walls) AgreeWith(t Time) bool { return w.Agreeing > 0 && w.Low.Near(t, Tolerance) }
