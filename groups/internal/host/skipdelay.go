package host

import (
	"time"

	"github.com/mosaik-go/mosaik/internal/net/agent"
)

const (
	// maxAsked limits the peers that a member asks in order to skip the bootstrap delay. In a larger network, it waits.
	maxAsked = 16
	// skipInterval is the time between two attempts until the first tick. The results of discovery do not wake the
	// loop.
	skipInterval = 5 * time.Millisecond
)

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
	obstacles := l.svc.obstacles(l)
	l.engine.SetObstacles(now, obstacles)
	// The quorum that has just created a group has also chosen who bootstraps it.
	if len(obstacles) == 0 && (l.cfg.Engine.Created || l.onlyBondsHaveGroup()) {
		l.engine.SkipDelay(now)
	} else if justOpened {
		return now + skipInterval
	}
	return 0
}

// onlyBondsHaveGroup reports whether each peer without a bond has responded that it does not have the group. The
// catalog cannot show that, because the announcement of a peer may be in transit; see rollcall.go.
func (l *loop) onlyBondsHaveGroup() bool {
	if _, clash := l.findNameClash(0); clash { // the peer may have the group under another ID; see checkNameClash
		return false
	}
	var others []agent.ListedPeer
	for p := range l.svc.node.Disc.Catalog().Peers() {
		if l.bonds[p.ID()] != nil || p.ID() == l.cfg.Engine.Self {
			continue
		}
		if len(others) == maxAsked {
			return false
		}
		others = append(others, agent.ListedPeer{ID: p.ID(), Name: p.ID().String()})
	}
	all := true
	for _, p := range others {
		r, ok := l.svc.askListed(p, max(l.openedAt, l.bondLostAt))
		all = all && ok && !r.failed && !r.has(l.cfg.ID)
	}
	return all
}
