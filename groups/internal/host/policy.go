package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Configure has the group take over the parts of a policy that are wished for, and waits until this member has applied
// the change. resolve is for a wish for core.MergeResolve. If it fails, outcome says whether there may be an effect.
func (g *Group) Configure(ctx context.Context, done <-chan struct{}, w core.PolicyUpdate, resolve func([]core.Item) []core.Resolved) (outcome core.Failure, err error) {
	outcome, err = g.request(ctx, done, &core.Request{Kind: core.RequestPolicy, Update: w, Resolve: resolve})
	if err == nil {
		g.granted(w)
	}
	return outcome, err
}

// request gives the engine a question that can be withdrawn, waits for the answer, and withdraws the question when ctx
// ends. If it fails, outcome says whether there may be an effect.
func (g *Group) request(ctx context.Context, done <-chan struct{}, q *core.Request) (outcome core.Failure, err error) {
	answer := make(chan core.Response, 1)
	q.Host = answer
	if err := g.put(q); err != nil {
		return core.FailedClosed, err
	}
	given := ctx.Done()
	for {
		select {
		case a := <-answer:
			switch {
			case a.Failure == "":
				return 0, nil
			case given == nil:
				return a.Outcome, context.Cause(ctx)
			}
			return a.Outcome, errors.New(a.Failure)
		case <-done:
			return core.FailedUnknown, ErrClosed
		case <-g.over:
			return core.FailedUnknown, g.End()
		case <-given:
			given = nil
			if err := g.put(&core.Request{Kind: core.RequestCancel, Target: q}); err != nil {
				return core.FailedUnknown, context.Cause(ctx)
			}
		}
	}
}

// granted notes that the group has what this member wished for, so that what it was started with does not count any more.
func (g *Group) granted(w core.PolicyUpdate) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.wish = core.PolicyUpdate{Parts: g.wish.Parts | w.Parts, Policy: w.ApplyTo(g.wish.Policy)}
}

// unmet returns which parts of the group's policy are others than this member was started with, also as text.
func (g *Group) unmet(s *State) (core.Parts, string) {
	if !s.Policy.Valid() {
		return 0, ""
	}
	g.mu.Lock()
	w := g.wish
	g.mu.Unlock()
	parts := w.Diff(s.Policy)
	if parts == 0 {
		return 0, ""
	}
	return parts, fmt.Sprintf("this member was started with %s, but the group uses %s; use Configure to change the group",
		PolicyText(w.Policy, parts), PolicyText(s.Policy, parts))
}

// allParts of a policy.
const allParts = core.PartExpect | core.PartMaxVoters | core.PartMerge | core.PartAvailable

// PolicyText names parts of a policy as the options of package groups do.
func PolicyText(p core.Policy, parts core.Parts) string {
	var out []string
	if parts&core.PartExpect != 0 {
		out = append(out, fmt.Sprintf("ExpectMembers(%d)", p.Expect))
	}
	if parts&core.PartMaxVoters != 0 {
		out = append(out, fmt.Sprintf("MaxVoters %d", p.MaxVoters))
	}
	if parts&core.PartMerge != 0 {
		out = append(out, map[core.MergePolicy]string{
			core.MergeRepropose: "MergeRepropose", core.MergeSurface: "MergeSurface", core.MergeResolve: "MergeFunc",
		}[p.Merge])
	}
	if parts&core.PartAvailable != 0 {
		if p.Available == 0 {
			out = append(out, "ConsistencyFirst")
		} else {
			out = append(out, fmt.Sprintf("AvailabilityFirst(%v)", p.Available))
		}
	}
	return strings.Join(out, ", ")
}

// impatient says that this member would give its leader up too soon; empty if it would not.
func (g *Group) impatient(wait time.Duration) string {
	if wait == 0 {
		return ""
	}
	return fmt.Sprintf("the ElectionTimeout of this member, %v, is too short for the leader's heartbeat interval: it uses %v instead",
		g.cfg.Engine.ElectionTimeout, wait)
}

// reportPolicy logs changes of the policy, and once what the group does not have as this member was started.
func (l *loop) reportPolicy(before, after *State) {
	if after.ExtendedTimeout != 0 && after.ExtendedTimeout != l.patient {
		l.patient = after.ExtendedTimeout
		l.log.Warn(l.impatient(after.ExtendedTimeout))
	}
	l.followTypes(before, after)
	if !after.Online {
		return
	}
	if !l.compared {
		l.compared = true
		switch parts, text := l.unmet(after); parts {
		case 0:
		case core.PartExpect: // counts only while a group begins
			l.log.Info(text)
		default:
			l.log.Warn(text)
		}
		return
	}
	if before.HistoryID == after.HistoryID && settings(before.Policy) != settings(after.Policy) && before.Online {
		l.log.Info("the group has other settings", "settings", PolicyText(after.Policy, allParts))
	}
}

// NextType returns the type of the newest program that a member runs, if the group does not take all of its commands
// yet; empty otherwise.
func (g *Group) NextType(s *State) (next string) {
	c, inForce := &g.cfg.Engine, s.Policy.Types.Last()
	newer := func(t string) {
		if t != "" && t != inForce && t != next && c.Covers(inForce, t) != nil && (next == "" || c.Covers(t, next) == nil) {
			next = t
		}
	}
	if inForce == "" || s.Ended != nil {
		return ""
	}
	newer(c.Type)
	for i := range s.Bonds {
		if !slices.ContainsFunc(s.Conflicts, func(c core.Conflict) bool { return slices.Contains(c.Peers, s.Bonds[i].Peer) }) {
			newer(s.Bonds[i].Type)
		}
	}
	return next
}

// Lacks says why a member keeps commands of a type from being taken, empty if it does not.
func (g *Group) Lacks(s *State, who id.PeerID, next string) string {
	if next == "" {
		return ""
	}
	c, own := &g.cfg.Engine, g.cfg.Engine.Type
	if who != c.Self {
		i := slices.IndexFunc(s.Bonds, func(b BondInfo) bool { return b.Peer == who })
		if i < 0 {
			return "is disconnected"
		}
		own = s.Bonds[i].Type
	}
	switch {
	case c.Covers(own, next) == nil:
		return ""
	case c.Covers(next, own) == nil:
		return "runs an older program"
	default:
		return "runs another program"
	}
}

// HeldBack says in words which members keep the group from taking all commands of this member's program, empty if it
// does.
func (g *Group) HeldBack(s *State) string {
	if c, inForce := &g.cfg.Engine, s.Policy.Types.Last(); inForce == "" || inForce == c.Type || c.Covers(inForce, c.Type) == nil {
		return ""
	}
	return g.lacking(s, g.cfg.Engine.Type)
}

// lacking says in words which members keep commands of a type from being taken.
func (g *Group) lacking(s *State, next string) string {
	var who []string
	for _, m := range s.Members {
		if why := g.Lacks(s, m.Peer, next); why != "" {
			who = append(who, g.Names().Describe(m.Peer)+" "+why)
		}
	}
	if len(who) > whyMost {
		who = append(who[:whyMost], fmt.Sprintf("and %d more", len(who)-whyMost))
	}
	return strings.Join(who, ", ")
}

// upgrading says what a rolling upgrade waits for, in the same words on all members.
func (g *Group) upgrading(s *State) string {
	if who := g.lacking(s, g.NextType(s)); who != "" {
		return "the group does not accept all commands of the newest program yet: " + who
	}
	return ""
}

// followTypes logs which type of commands is in force from now on, and has the store say it.
func (l *loop) followTypes(before, after *State) {
	now := after.Policy.Types.Last()
	if now == "" || before.Policy.Types.Last() == now {
		return
	}
	l.log.Info("the group takes commands of this type", "type", now, "after", after.Committed)
	if l.store == nil || l.cfg.InForce == nil {
		return
	}
	if err := keepSchema(l.store, l.cfg.InForce(now)); err != nil {
		l.log.Warn("cannot write down the type of the commands", "err", err)
	}
}

// settings returns the parts of a policy that people set.
func settings(p core.Policy) core.Policy {
	p.Types, p.Revision = "", 0
	return p
}

// While a program with another machine is rolled out, a node with the new program is a member of two groups: of the new
// one, which begins when enough nodes have that program, and of its predecessor, which takes commands until then.

// predecessor returns the group whose state this one takes over, nil if this node is not in it.
func (g *Group) predecessor() *Group {
	if g.cfg.Predecessor.IsZero() {
		return nil
	}
	g.svc.mu.Lock()
	defer g.svc.mu.Unlock()
	if m := g.svc.groups[g.cfg.Predecessor]; m != nil {
		return m.group
	}
	return nil
}

// Ready reports whether a roll-out may continue with the next node: the group is online here, or cannot be before more
// nodes have the new program, and this node does its part in the predecessor, or more nodes know the group by its new
// id.
func (g *Group) Ready(s *State) bool { return s.Online || g.awaitsProgram(s) || g.awaitsMove(s) }

// awaitsProgram reports whether the group has not begun because its predecessor is still in use.
func (g *Group) awaitsProgram(s *State) bool {
	if s.Ended != nil || s.Role != core.RoleUnjoined {
		return false
	}
	old := g.predecessor()
	return old != nil && old.State().Online
}

// whyAwaiting says for how many nodes the group waits.
func (g *Group) whyAwaiting(s *State) reason.Reason {
	if more := g.cfg.Engine.Expect/2 - len(s.Bonds); more > 0 {
		return reason.Newf(status.CodeUpgradePending,
			"waiting for %s with the new program; until then the nodes with the earlier program accept commands", humanize.Count(more, "more node"))
	}
	return reason.New(status.CodeBootstrapping, "enough nodes have the new program: the group is about to start")
}

// succeeded reports whether this node is in a group that takes over the state of this one. If it is not, it has the
// earlier program.
func (g *Group) succeeded() bool {
	for _, other := range g.svc.live(nil) {
		if other.cfg.Predecessor == g.cfg.ID {
			return true
		}
	}
	return false
}

// Fence has the group take no commands any more, and returns when it does not. It fails when ctx or the group ends
// before; the group may be fenced all the same.
func (g *Group) Fence(ctx context.Context) error {
	if !g.post(func(b *batch) { b.fence = true }) {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.endLocked()
	}
	_, err := g.WaitState(ctx, nil, func(s *State) bool { return s.Fenced })
	return err
}

// Unjoined reports whether this node was part of no history of the group when it joined.
func (g *Group) Unjoined() bool { return g.unjoined }
