package nat

import (
	"time"

	"golang.org/x/time/rate"
)

// No event reports that a blocked path works again, and a failed hole punch costs tens of kilobytes. Frequent attempts are
// therefore limited to peers that have lost a direct path.
const (
	punchRetryInterval = 10 * time.Minute
	// lostPathRetryInterval exceeds the 30 s for which Linux tracks a UDP flow without a response. Such a flow of a failed
	// attempt can make the next attempt fail too.
	lostPathRetryInterval = 35 * time.Second
	// lostPathRetryInterval applies for idleLostPathPeriod after the loss, or for usedLostPathPeriod while a service uses
	// the peer.
	idleLostPathPeriod = 10 * time.Minute
	usedLostPathPeriod = 24 * time.Hour
	// Events restart the schedule up to punchRestartBurst times in a row, and then once per punchRetryInterval.
	punchRestartBurst = 4
	// idleSymmetricAttempts is the number of attempts after which a host behind a symmetric NAT waits for an event, or for
	// a service to use the peer.
	idleSymmetricAttempts = 3
)

// punchDelays are the delays before the first attempts.
var punchDelays = []time.Duration{0, time.Second, 5 * time.Second, 30 * time.Second}

// punchSchedule decides when to attempt a hole punch. It is not safe for concurrent use.
type punchSchedule struct {
	round       int // number of delays since the last restart
	lastAttempt time.Time
	restarts    *rate.Limiter
}

func newPunchSchedule() *punchSchedule {
	return &punchSchedule{restarts: rate.NewLimiter(rate.Every(punchRetryInterval), punchRestartBurst)}
}

// restart returns to the first of punchDelays. It returns false instead if there were too many restarts.
func (s *punchSchedule) restart() bool {
	allowed := s.restarts.Allow()
	if allowed {
		s.round = 0
	}
	return allowed
}

// nextDelay returns how long to wait before the next call of claim.
func (s *punchSchedule) nextDelay() time.Duration {
	s.round++
	if s.round <= len(punchDelays) {
		return punchDelays[s.round-1]
	}
	return lostPathRetryInterval
}

// claim reports whether an attempt is due, and records the attempt if so.
func (s *punchSchedule) claim(c RelayedConn) bool {
	period := idleLostPathPeriod
	if c.UsedByService() {
		period = usedLostPathPeriod
	}
	scheduled := s.round <= len(punchDelays) || time.Since(s.lastAttempt) >= punchRetryInterval
	futile := s.round > idleSymmetricAttempts && !c.UsedByService() && c.BehindSymmetricNAT()
	due := scheduled && !futile || time.Since(c.DirectLostAt()) < period
	if due {
		s.lastAttempt = time.Now()
	}
	return due
}
