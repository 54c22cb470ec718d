package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// aloneFor is how long a member waits for others, while its node knows no peer at all, before the log says what may keep them
// apart. Nodes that start together find each other within seconds.
const aloneFor = 30 * time.Second

// watchAlone is called with each tick. The log has the warning once for each node: what keeps one of its groups from being
// founded does so with all.
func (l *loop) watchAlone(now time.Duration) {
	s := l.State()
	if s.Role != core.RoleUnjoined || s.BootstrapBlocked || l.svc.peers() > 0 {
		l.aloneSince = 0
		return
	}
	if l.aloneSince == 0 {
		l.aloneSince = now
	}
	if now-l.aloneSince >= aloneFor {
		l.svc.warnedAlone.Do(func() {
			l.log.Warn("this node has found no other, and a group waits for more members: "+l.svc.node.Apart(), "reason", s.Reason)
		})
	}
}
