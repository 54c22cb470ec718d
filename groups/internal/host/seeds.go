package host

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/agent"
)

// A quorum of the expected members may bootstrap a group while a minority of the seed hosts is silent, and those hosts may have the
// data. On disk, such a history is provisional until all seeds and all expected members have joined it. A member whose seed turns
// out to hold an older history stops being ready, so that a load balancer sends no requests to the history that lacks the data.

// markProvisional runs when a member has entered a history. An initial voter decides whether that history is provisional, and
// later members learn it from their peers.
func (l *loop) markProvisional(s *State) {
	if !l.cfg.Engine.Durable {
		return
	}
	seeds := l.svc.seeds()
	incomplete := seeds.AnySilent() || len(s.Bonds)+1 < s.Ancestry.Policy.Expect
	initial := slices.ContainsFunc(s.Ancestry.Founders, func(f wire.Member) bool { return core.MemberID(f.ID) == s.Member })
	l.setProvisional(initial && seeds.Configured && incomplete)
	l.mayInherit = !initial
}

func (l *loop) setProvisional(provisional bool) {
	if n := l.store.currentNote(); n.Provisional != provisional {
		n.Provisional = provisional
		l.store.writeNoteAsync(n)
	}
	if l.State().OlderHistory != nil {
		l.state.update(func(s *State) { s.OlderHistory = nil })
	}
}

// checkProvisional runs on each tick and after each change of the status. It confirms a provisional history, or records that a
// seed holds an older one.
func (l *loop) checkProvisional() {
	s := l.State()
	if l.mayInherit && s.HistoryID == l.provisionalHistory && s.Role != core.RoleUnjoined {
		l.mayInherit = false
		l.setProvisional(true)
	}
	if s.Role == core.RoleUnjoined || !l.store.currentNote().Provisional {
		return
	}
	if s.confirmed(l.svc.seeds()) {
		l.setProvisional(false)
		return
	}
	for _, c := range s.Conflicts {
		if !c.Older || l.State().olderHistory(l.svc.seeds) != nil {
			continue
		}
		if !slices.ContainsFunc(c.Peers, l.svc.seeds().Has) {
			l.svc.node.Agent.RefreshSeeds() // the host may be new behind the name
			continue
		}
		_, after := l.state.update(func(s *State) { s.OlderHistory = &c })
		l.log.Error(l.olderHistoryNote(after))
	}
}

// confirmed reports whether all seeds and all expected members have joined this member's history.
func (s *State) confirmed(seeds agent.Seeds) bool {
	if len(s.Conflicts) > 0 || len(s.Members) < s.Policy.Expect || seeds.AnySilent() {
		return false
	}
	for _, seed := range seeds.Hosts {
		if !slices.ContainsFunc(s.Members, func(m core.Member) bool { return m.Peer == seed.ID }) {
			return false
		}
	}
	return true
}

// olderHistory returns the older history that a seed holds, or nil. A disconnect does not change the result, because the
// operator may stop that host in order to recover it. seeds is called only if a seed has held an older history.
func (s *State) olderHistory(seeds func() agent.Seeds) *core.Conflict {
	older := s.OlderHistory
	if older == nil || s.confirmed(seeds()) ||
		slices.ContainsFunc(s.Absorbed, func(a genesis.Absorption) bool { return a.Finalized && a.From == older.HistoryID }) {
		return nil
	}
	return older
}

// olderHistoryNote explains the result of olderHistory. It returns an empty string if that is nil.
func (g *Group) olderHistoryNote(s *State) string {
	older := s.olderHistory(g.svc.seeds)
	if older == nil {
		return ""
	}
	return fmt.Sprintf("not ready: this history, %s, was bootstrapped without the seed %s, which holds an older history; "+
		"stop the nodes of this history and move their data directories away, run %s on that seed if it has no quorum, and start the nodes again",
		HistoryName(s.HistoryID), g.Names().Describe(older.Peers[0]), g.cfg.Engine.Target.Command("recover NETWORK GROUP"))
}
