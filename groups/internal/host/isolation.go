package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// isolationWarnDelay is how long an unjoined member waits on a node without peers before it logs the possible causes.
// Nodes that start together find each other within seconds.
const isolationWarnDelay = 30 * time.Second

// checkIsolation runs on each tick. It warns only once per node, because the cause affects all groups of the node.
func (l *loop) checkIsolation(now time.Duration) {
	s := l.State()
	if s.Role != core.RoleUnjoined || s.namesObstacle() || l.svc.peers() > 0 {
		l.isolatedSince = 0
		return
	}
	if l.isolatedSince == 0 {
		l.isolatedSince = now
	}
	if now-l.isolatedSince >= isolationWarnDelay {
		l.svc.isolationWarning.Do(func() {
			l.log.Warn("this node has found no peers, and a group is waiting for more members: "+l.svc.node.DiscoveryAdvice(), "reason", s.Reason)
		})
	}
}
