package host

import "time"

// skipInterval is the time between two attempts until the first tick. The results of discovery do not wake the loop.
const skipInterval = 5 * time.Millisecond

// trySkipDelay lets the engine bootstrap the group without the delay if no node can have it unseen. It returns the time
// of the next attempt, or zero if the next tick is soon enough.
func (l *loop) trySkipDelay(now time.Duration, b *batch) (retryAt time.Duration) {
	isDelayed := l.gate.unjoined.Load() && !l.observes && now < l.openedAt+l.cfg.Engine.BootstrapDelay
	if !l.cfg.SkipsDelay || !isDelayed || len(l.bonds)+1 < l.cfg.Engine.Expect {
		return 0
	}
	justOpened := now < l.openedAt+Tick
	mayHaveChanged := justOpened || b.tick || b.relist || len(b.peers) > 0
	if !mayHaveChanged || l.svc.countGroups() > manyGroups { // the ticker must pace that many bootstraps
		return 0
	}
	survey := l.svc.obstacles(l)
	l.engine.SetObstacles(now, survey)
	// The quorum that has just created a group has also chosen who bootstraps it.
	if survey.Complete || l.cfg.Engine.Created {
		l.engine.SkipDelay(now)
	}
	if isWaiting := len(survey.Obstacles) > 0 || !survey.Complete; isWaiting && justOpened {
		return now + skipInterval
	}
	return 0
}
