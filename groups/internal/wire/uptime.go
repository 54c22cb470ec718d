package wire

import (
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Uptime is the part of a Hello from which two histories decide whether a recovery prevails in their merge.
type Uptime struct {
	// Periods lists when the sender's history has had a leader, oldest first. It is for members of that history, which may have
	// started later.
	Periods []Period
	// Standing is for a receiver in another history.
	Standing Standing
}

// Period is a time interval, given by the ages of its ends when the message was sent.
type Period struct{ From, To time.Duration }

// MaxPeriods limits the length of Uptime.Periods.
const MaxPeriods = 8

// Standing describes what a history has done since a forced fork. It is zero until the sender knows of that fork, so
// the fork never yields for lack of information.
type Standing struct {
	Ahead      bool // the history has commands that the fork has not inherited
	KeptQuorum bool // the history had a quorum when an operator recovered the fork
}

// Fields implements [wirefmt.Message].
func (s *Uptime) Fields(c *wirefmt.Coder) {
	const minPeriodSize = 2
	const maxAge = math.MaxInt64 / 4 // leaves room for sums and differences
	wirefmt.List(c, &s.Periods, MaxPeriods, minPeriodSize, func(p *Period, c *wirefmt.Coder) {
		duration(c, &p.From, maxAge)
		duration(c, &p.To, maxAge)
	})
	c.Bool(&s.Standing.Ahead)
	c.Bool(&s.Standing.KeptQuorum)
	c.Bool(new(bool)) // unused, but v0.15 expects it
}
