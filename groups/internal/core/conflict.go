package core

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

const (
	orderInterval = 300 * time.Millisecond // a pending merge order is repeated at this interval
	orderTTL      = 2 * time.Second        // and expires after this time
)

// conflictDetector keeps two installations that use the same group ID from merging.
//
// A history is protected if it is on disk and expects more than one member. A quorum bootstraps such a group only once,
// so two protected histories without a common ancestor belong to different installations: they are in conflict. Neither
// leader freezes its history for the other or agrees to absorb it. This needs no extra state, because it follows from
// the ancestry, the policy and the members. A restore also causes conflicts; see
// restored_conflict.go. So does a merge that would discard a history on disk, because its log is compacted.
//
// Example: a leads one history and c the other. An operator asks b, a follower of a, to merge them.
//
//	a <-> c    Hello       each reports a protected history, so both detect the conflict
//	b -> a, c  MergeOrder  repeated until the histories have merged or the operator cancels
//	a <-> c    the protocol in merge.go
type conflictDetector struct {
	component
	// ordered maps each history that an operator wants to merge with to the time of the last order.
	ordered map[wire.HistoryID]time.Duration
}

// Conflict is a history that does not merge with another one unless an operator orders it.
type Conflict struct {
	HistoryID HistoryID
	Peers     []id.PeerID // its connected members, sorted by peer ID
	Seeded    bool        // it or an ancestor started from a saved state
	Older     bool        // it was bootstrapped or restored before this member's history, which started empty
	// Discards is the history whose state a merge would discard. It is zero if the histories are separate installations.
	Discards HistoryID
}

// protected reports whether this member's history is protected. A seeded history is not protected until a quorum has
// joined it, because the other members may still bootstrap another history. The member's own Expect setting counts too,
// so that the protection survives a merge into a history without that setting.
func (c *conflictDetector) protected() bool {
	expect := max(c.ancestry.Policy.Expect, c.policy.Expect, c.r.joiner.initialPolicy.Expect)
	if !c.inHistory() || expect <= 1 {
		return false // members that bootstrap alone often create several histories, and those must merge
	}
	return c.table.Durable() && !c.awaitingMembers()
}

// namesHistory reports whether h, which may be nil, is the hello of a member that is part of a history.
func namesHistory(h *wire.Hello) bool { return h != nil && !h.HistoryID.IsZero() }

// peerProtected reports whether the history of a peer is protected. h may be nil.
func (e *env) peerProtected(h *wire.Hello) bool {
	switch {
	case e.cfg.Bugs.MergeAll:
		return false
	case !namesHistory(h) || e.hasEnded(h.HistoryID): // the members of a merged history are about to join its successor
		return false
	default:
		return h.Condition&wire.Protected != 0
	}
}

// lineage returns a history and its ancestors, each replaced by the history that it was merged into. A backup is not an
// ancestor: two installations may have been restored from the same one.
func (e *env) lineage(g wire.HistoryID, parents []wire.Parent) []wire.HistoryID {
	out := []wire.HistoryID{e.mergedInto(g)}
	for _, p := range parents {
		if p.Reason != wire.Restored {
			out = append(out, e.mergedInto(p.HistoryID))
		}
	}
	return out
}

// related reports whether the history of a peer has a common ancestor with another history.
func (e *env) related(h *wire.Hello, g wire.HistoryID, parents []wire.Parent) bool {
	if h.HistoryID == g {
		return true
	}
	other := e.lineage(g, parents)
	return slices.ContainsFunc(e.lineage(h.HistoryID, h.Parents), func(x wire.HistoryID) bool { return slices.Contains(other, x) })
}

// conflictsWith reports whether the history of a peer conflicts with this member's history.
func (c *conflictDetector) conflictsWith(p *peer) bool {
	return c.isOtherInstallation(p.hello) || !c.discardedBy(p).IsZero()
}

// isOtherInstallation reports whether the history of a peer has its own bootstrap or restore, which no merge may undo. h may be nil.
func (c *conflictDetector) isOtherInstallation(h *wire.Hello) bool {
	if !namesHistory(h) || c.related(h, c.historyID, c.ancestry.Parents) {
		return false
	}
	return c.bothProtected(h) || c.separatedByRestore(c.ownOrigin(), c.originOf(h))
}

// keepsCompacted reports whether only an operator may discard this history's state if its log cannot be reproposed.
func (ms *membership) keepsCompacted() bool {
	// A fork lists only its first voter until the other survivors have joined, and a merge can be faster than they are.
	onDisk := ms.table.Durable() || ms.awaitsDurableSurvivor
	return onDisk && !ms.acceptsLoss()
}

// discardedBy returns the history on disk whose state a merge with the history of a peer would discard, or zero if there is none.
func (c *conflictDetector) discardedBy(p *peer) wire.HistoryID {
	if !c.inHistory() || !c.r.merger.inOtherHistory(p) || c.hasEnded(p.hello.HistoryID) || c.cfg.Bugs.MergeAll {
		return wire.HistoryID{}
	}
	// The peer's standing is zero until it has this member's hello. The hello does not have its policy, which is normally the same.
	peerKeeps := p.hello.Heard != 0 && !p.announces(wire.InMemory) && !c.acceptsLoss()
	switch x := c.r.merger.rivalOf(p); {
	case c.keepsCompacted() && x.Local.IsDiscardedBy(x.Side):
		return c.historyID
	case peerKeeps && x.IsDiscardedBy(x.Local):
		return p.hello.HistoryID
	default:
		return wire.HistoryID{}
	}
}

// bothProtected reports whether the histories of this member and of a peer are protected.
func (c *conflictDetector) bothProtected(h *wire.Hello) bool {
	return c.peerProtected(h) && c.protected()
}

// blocks reports whether a conflict prevents a merge with the history of a peer.
func (c *conflictDetector) blocks(p *peer) bool {
	return c.conflictsWith(p) && !c.isOrdered(p.hello.HistoryID)
}

// isOrdered reports whether an operator wants this history to merge with another.
func (c *conflictDetector) isOrdered(other wire.HistoryID) bool {
	at, ordered := c.ordered[other]
	return ordered && c.now-at < orderTTL
}

// mayRequestGrant reports whether this frozen history may ask a peer's history to absorb it.
func (c *conflictDetector) mayRequestGrant(p *peer) bool {
	// The freeze decides whether the commands are reproposed, and the leader that wrote it may have had a shorter log.
	x := c.r.merger.rivalOf(p)
	discards := c.mergeState.Key.Compacted && c.keepsCompacted() && x.Local.HasOwnCommands(x.Side) && !c.cfg.Bugs.MergeAll
	return c.isOrdered(p.hello.HistoryID) || (!c.conflictsWith(p) && !discards)
}

// vetoed reports whether [Config.MayMerge] postpones all merges.
func (c *conflictDetector) vetoed() bool { return c.cfg.MayMerge != nil && !c.cfg.MayMerge() }

// mayAbsorb reports whether this history may absorb a peer's history.
func (c *conflictDetector) mayAbsorb(p *peer) bool {
	// The rank of a service depends on whether it has writes, and it knows that only after it has applied its commands.
	rankUnknown := c.protected() && !c.r.merger.hasAppliedWrites() && !c.r.merger.isUnused()
	return !c.blocks(p) && !c.vetoed() && !c.isDeleted(p.hello) && !rankUnknown
}

// isDeleted reports whether a merge with a peer's history would bring back deleted data; see [Config.Deleted]. Histories
// that are protected or restored are left to the operator.
func (c *conflictDetector) isDeleted(h *wire.Hello) bool {
	descends := func(g wire.HistoryID, parents []wire.Parent) bool {
		return c.cfg.Deleted(g) || slices.ContainsFunc(parents, func(p wire.Parent) bool {
			return p.Reason != wire.Restored && c.cfg.Deleted(p.HistoryID)
		})
	}
	if c.cfg.Deleted == nil || c.peerProtected(h) || c.isOtherInstallation(h) {
		return false
	}
	return descends(h.HistoryID, h.Parents) && !descends(c.historyID, c.ancestry.Parents)
}

// mayMergeInto reports whether this history may merge into a peer's history. During a conflict it does not merge into
// an unrelated third history either, because the other side of the conflict could do the same.
func (c *conflictDetector) mayMergeInto(p *peer) bool {
	if c.vetoed() {
		return false
	}
	if c.conflictsWith(p) {
		return c.isOrdered(p.hello.HistoryID)
	}
	return c.related(p.hello, c.historyID, c.ancestry.Parents) || len(c.list()) == 0
}

// annotateHello adds the fields that the receiver of m needs to detect a conflict.
func (c *conflictDetector) annotateHello(m *wire.Hello) {
	if c.cfg.Bugs.MergeAll {
		return
	}
	m.Condition |= wire.DetectsConflicts | wire.DetectsRestores | wire.CountsDrops | wire.PrefersProtected
	if c.inHistory() && !c.table.Durable() {
		m.Condition |= wire.InMemory
	}
	if c.protected() {
		m.Condition |= wire.Protected
	}
	// A rival that sees this flag too early, as during a replay, only waits for this history to freeze.
	if c.protected() && !c.r.merger.hasAppliedWrites() {
		m.Condition |= wire.Unused
		c.announcedUnused = true
	}
}

// rejectAbsorb rejects a request to absorb another history. It responds like a frozen history with the lowest
// possible key, which makes the other leader thaw its history immediately.
func (c *conflictDetector) rejectAbsorb(from id.PeerID, m *wire.Absorb) {
	c.send(from, &wire.Verdict{HistoryID: m.From, Of: c.historyID, Attempt: m.Attempt, Verdict: wire.Busy, Forced: math.MaxUint64})
}

// list returns the histories that conflict with this member's history. For an unjoined member it returns the histories
// that the member cannot choose between.
func (c *conflictDetector) list() (out []Conflict) {
	match := c.conflictsWith
	if !c.inHistory() {
		_, tied := c.joinable()
		match = func(p *peer) bool { return p.introduced() && slices.Contains(tied, p.hello.HistoryID) }
	}
	for _, peerID := range c.bondedIf(match) {
		g := c.peers[peerID].hello.HistoryID
		i := slices.IndexFunc(out, func(x Conflict) bool { return x.HistoryID == g })
		if i < 0 {
			h := c.peers[peerID].hello
			x := Conflict{HistoryID: g, Seeded: !wire.SeedOf(h.Parents).IsZero(), Older: c.predates(h)}
			if c.inHistory() && !c.isOtherInstallation(h) {
				x = Conflict{HistoryID: g, Discards: c.discardedBy(c.peers[peerID])}
			}
			i, out = len(out), append(out, x)
		}
		out[i].Peers = append(out[i].Peers, peerID)
	}
	slices.SortFunc(out, func(a, b Conflict) int { return bytes.Compare(a.HistoryID[:], b.HistoryID[:]) })
	return out
}

// predates reports whether the data in the history of a peer is older than this member's history.
func (c *conflictDetector) predates(h *wire.Hello) bool {
	if !c.inHistory() || !wire.SeedOf(c.ancestry.Parents).IsZero() {
		return false
	}
	bootstrapped := func(g wire.HistoryID, parents []wire.Parent) clock.Time {
		if n := len(parents); n > 0 {
			g = parents[n-1].HistoryID
		}
		return g.Created()
	}
	return !wire.SeedOf(h.Parents).IsZero() || bootstrapped(h.HistoryID, h.Parents) < bootstrapped(c.historyID, c.ancestry.Parents)
}

// joinable decides which histories an unjoined member may join. If there is no conflict among its peers, it may join
// any. Otherwise it prefers its previous history, and then the histories of its bootstrap peers. If several conflicting
// histories with leaders remain, it joins none, and tied lists them.
func (c *conflictDetector) joinable() (may func(*wire.Hello) bool, tied []wire.HistoryID) {
	peerIDs := c.bondedIf(func(p *peer) bool { return c.peerProtected(p.hello) || c.separatedFromPeer(p.hello) })
	if len(c.unrelated(peerIDs)) == 0 {
		return func(*wire.Hello) bool { return true }, nil
	}
	prefer := func(keep func(id.PeerID, *wire.Hello) bool) {
		if kept := slices.DeleteFunc(slices.Clone(peerIDs), func(p id.PeerID) bool { return !keep(p, c.peers[p].hello) }); len(kept) > 0 {
			peerIDs = kept
		}
	}
	prefer(func(_ id.PeerID, h *wire.Hello) bool { return c.related(h, c.r.joiner.lastHistory, nil) })
	if c.cfg.BootstrapPeers != nil {
		configured := c.cfg.BootstrapPeers()
		prefer(func(p id.PeerID, _ *wire.Hello) bool { return slices.Contains(configured, p) })
	}
	prefer(func(_ id.PeerID, h *wire.Hello) bool { return !h.Leader.IsZero() })
	tied, chosen := c.unrelated(peerIDs), c.peers[peerIDs[0]].hello
	return func(h *wire.Hello) bool { return len(tied) == 0 && c.related(h, chosen.HistoryID, chosen.Parents) }, tied
}

// unrelated returns the histories of the given peers if they do not all have a common ancestor, and nil otherwise.
func (c *conflictDetector) unrelated(peerIDs []id.PeerID) (all []wire.HistoryID) {
	conflict := false
	for _, p := range peerIDs {
		first, h := c.peers[peerIDs[0]].hello, c.peers[p].hello
		if !slices.Contains(all, h.HistoryID) {
			all = append(all, h.HistoryID)
			conflict = conflict || !c.related(h, first.HistoryID, first.Parents)
		}
	}
	if !conflict {
		return nil
	}
	return all
}

// onOrder records that an operator wants this history to merge with another.
func (c *conflictDetector) onOrder(m *wire.MergeOrder) {
	other := m.Other
	if other == c.historyID {
		other = m.Own
	} else if m.Own != c.historyID {
		return
	}
	if !c.inHistory() || len(c.bondedIf(func(p *peer) bool { return p.announcesHistory(other) })) == 0 {
		return
	}
	if c.ordered == nil {
		c.ordered = make(map[wire.HistoryID]time.Duration)
	}
	maps.DeleteFunc(c.ordered, func(_ wire.HistoryID, at time.Duration) bool { return c.now-at >= orderTTL })
	c.ordered[other] = c.now
}

// process repeats the order for a RequestMerge until the two histories have merged.
func (c *conflictDetector) process(q *Request) (a Response, done bool) {
	fail := func(outcome Failure, reason string) (Response, bool) {
		return Response{Request: q, Outcome: q.outcome(outcome), Failure: reason}, true
	}
	_, led := c.reachableLeader()
	other, otherLed := c.r.merger.leaderOf(q.History)
	bothLed := led && otherLed
	if bothLed && (c.mergeState.Phase == genesis.Frozen || c.peers[other].hello.Frozen) {
		q.since = c.now // the merge is in progress, so the request must not time out
	}
	late := c.now-q.since >= max(c.cfg.Patience, 2*orderTTL)
	switch {
	case c.mergedInto(q.history) == c.mergedInto(q.History):
		return Response{Request: q}, true
	case q.canceled:
		return fail(FailedCanceled, "the request was canceled")
	case c.historyID != q.history:
		return fail(FailedOffline, "this member has left its history")
	case c.dissolution != nil: // the history has ended, and this member is saving its copy
		return a, false
	case late && bothLed:
		return fail(FailedOffline, "the leaders have not started the merge; they must be connected, and all members of both histories must run the same version of the program")
	case late:
		return fail(FailedOffline, "a merge needs the leaders of both histories, and this member cannot reach one of them")
	case !bothLed || c.now-q.lastAttempt < orderInterval:
		return a, false
	}
	q.lastAttempt, q.sent = c.now, true
	m := &wire.MergeOrder{Own: q.history, Other: q.History}
	c.onOrder(m)
	for _, peerID := range c.bondedIf((*peer).introduced) {
		c.send(peerID, m)
	}
	return a, false
}

// conflictsText explains conflicts to an operator. joined reports whether this member is in a history.
func (c *conflictDetector) conflictsText(all []Conflict, joined bool) string {
	texts := make([]string, len(all))
	for i, x := range all {
		texts[i] = fmt.Sprintf("%x on %s", x.HistoryID[:5], c.cfg.PeerName(x.Peers[0]))
		if n := len(x.Peers) - 1; n > 0 {
			texts[i] += fmt.Sprintf(" and %d more", n)
		}
	}
	list := strings.Join(texts, ", ")
	if !joined {
		return "cannot join: history conflict: the group was bootstrapped more than once (" + list + "); " +
			"give this node bootstrap peers of only one installation"
	}
	return fmt.Sprintf("history conflict: this history, %x, does not merge with %s%s", c.historyID[:5], list, conflictCause(&c.ancestry, all))
}

// conflictCause completes the sentence of conflictsText.
func conflictCause(own *wire.Ancestry, all []Conflict) string {
	if advice := ConflictAdvice(own, all...); advice != "" {
		return ": " + advice
	}
	return ", because they are on disk and were bootstrapped separately; " +
		`give each installation its own network name, or merge them with "mosaik merge" or Group.Merge`
}

// ConflictAdvice returns the cause and the remedy of conflicts, or an empty string if their histories were only bootstrapped
// separately. own is the ancestry of this member's history.
func ConflictAdvice(own *wire.Ancestry, conflicts ...Conflict) string {
	i := slices.IndexFunc(conflicts, func(c Conflict) bool { return !c.Discards.IsZero() })
	if i < 0 {
		return restoreAdvice(own, conflicts...)
	}
	loser, winner := conflicts[i].Discards, conflicts[i].HistoryID
	if winner == loser {
		winner = own.HistoryID
	}
	return fmt.Sprintf("a merge would discard the writes that only history %[1]x has, because its log is compacted; "+
		`to keep %[2]x, merge them with "mosaik merge" or Group.Merge; to keep %[1]x, stop the hosts of %[2]x and move their data directories away, `+
		"which discards the writes that only they have, and then recover the groups that have lost their quorum with those hosts; "+
		"to keep both, give each its own network name", loser[:5], winner[:5])
}
