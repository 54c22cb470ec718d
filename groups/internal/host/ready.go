package host

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
	"github.com/mosaik-go/mosaik/status"
)

// Ready reports whether a rolling restart may continue with the next node. It implements the rows for groups of the table in
// docs/internals/membership.md. An offline member is ready only if the group waits for the nodes that the restart has
// not reached.
func (g *Group) Ready(s *State) bool {
	if s.Online {
		return s.Lag == core.NotLagging && s.olderHistory(g.svc.seeds) == nil && !s.AwaitsVote(g.svc.now())
	}
	if s.Err != nil || s.Blocked != 0 {
		return false // restarting other nodes would not help this member
	}
	return s.AwaitsRollout || (g.predecessor().delaysStart(s) && !g.predecessor().awaitsVote()) || g.store.awaitsIDChange(s)
}

// voteNote explains a wait for a vote, unless the wait is as short as in any healthy start.
func (s *State) voteNote(now time.Duration) string {
	if !s.AwaitsVote(now) || now-s.Since < time.Second {
		return ""
	}
	return "not ready: the group lacks a voter, and this new member has no vote yet"
}

// startupCodes are the codes that a new group passes through on its way to being online.
var startupCodes = []status.Code{
	status.CodeTooFewMembers, status.CodeBootstrapping, status.CodeJoining, status.CodeElection, status.CodeCatchingUp,
}

// checkRollout runs on each tick and sets State.AwaitsRollout. The loop clears it when the status leaves startupCodes.
func (l *loop) checkRollout(survey core.Survey) {
	s := l.State()
	if s.AwaitsRollout || s.Code != status.CodeTooFewMembers || l.svc.now() < l.openedAt+l.cfg.Engine.BootstrapDelay {
		return
	}
	// The group must be new: no peer may have it, also under another ID, which a wrong secret or signature would cause.
	_, clash := l.findNameClash(indexAge)
	if !bootstrap.Judge(bootstrap.Evidence{Survey: survey, Known: clash}).New {
		return
	}
	// The network must not be new: the nodes that will open the group are running.
	if l.svc.established.Load() || (len(survey.Obstacles) == 0 && l.svc.countSiblings() >= l.cfg.Engine.Expect-1) {
		l.state.update(func(s *State) { s.AwaitsRollout = true })
	}
}

// countSiblings returns the number of peers that are likely to run this node's program: its seeds, and peers with the same tags.
func (s *Service) countSiblings() (n int) {
	catalog, seeds := s.node.Disc.Catalog(), s.seeds()
	for p := range catalog.Peers() {
		if seeds.Has(p.ID()) || shareProgramTags(catalog.Local().Tags(), p.Tags()) {
			n++
		}
	}
	return n
}

// shareProgramTags reports whether two programs have set tags, and the same ones. It modifies its arguments. The tag for a store does
// not count, because the nodes that a roll-out has not reached may lack it.
func shareProgramTags(a, b []id.ID) bool {
	isStoreTag := func(tag id.ID) bool { return tag == id.Of(node.StoreTag) }
	a, b = slices.DeleteFunc(a, isStoreTag), slices.DeleteFunc(b, isStoreTag)
	return len(a) > 0 && slices.Equal(a, b)
}
