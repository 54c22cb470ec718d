package core

import "github.com/mosaik-go/mosaik/groups/internal/wire"

// A history that started from a backup replaces the history from which the backup was taken. A merge of the two would apply the
// old commands on top of the newer ones, or discard one of the states. If both are on disk, they are therefore in conflict,
// however many members they expect. The ancestry does not record where a seed came from, so this holds for all seeded histories.

// origin holds the facts that decide whether a restore separates a history from another one.
type origin struct {
	seed wire.HistoryID // identifies the initial state; zero if the history started empty
	// stored means that the history has data on disk. It is false for a stranded member, which follows a restore by itself.
	stored bool
	// settled means that the history does not wait for a bootstrap quorum.
	settled bool
}

// ownOrigin describes this member's history.
func (c *conflictDetector) ownOrigin() origin {
	seed := wire.SeedOf(c.ancestry.Parents)
	onDisk := c.inHistory() && c.table.Durable() && !c.r.recoverer.stranded()
	hasData := c.userIndex > 0 || !seed.IsZero() // an empty history has nothing to lose in a merge
	return origin{
		seed:    seed,
		stored:  onDisk && hasData,
		settled: !c.awaitingMembers(),
	}
}

// originOf describes the history of a peer. h may be nil.
func (c *conflictDetector) originOf(h *wire.Hello) origin {
	// A history that has merged into another is in no conflict, even if a peer that has missed the merge still announces it.
	inLiveHistory := h != nil && !h.HistoryID.IsZero() && !c.hasEnded(h.HistoryID)
	if !inLiveHistory || c.cfg.Bugs.MergeAll {
		return origin{}
	}
	seed := wire.SeedOf(h.Parents)
	onDisk := h.Condition&(wire.InMemory|wire.Stranded) == 0
	hasData := h.Commands > 0 || !seed.IsZero()
	return origin{
		seed:    seed,
		stored:  onDisk && hasData,
		settled: h.Expect <= 1 || c.peerProtected(h), // a history that expects more members is protected once it has a quorum
	}
}

// separatedByRestore reports whether a restore puts two unrelated histories in conflict. Equal seeds mean that a backup was
// restored twice, unless the members have repeated a bootstrap, or the program provides the seed at each start.
func (c *conflictDetector) separatedByRestore(a, b origin) bool {
	switch {
	case !a.stored || !b.stored:
		return false
	case a.seed != b.seed:
		return true
	case a.seed.IsZero(): // neither history was restored
		return false
	}
	repeatedBootstrap := !a.settled || !b.settled // a history that still waits for its quorum has accepted no commands
	seededByProgram := c.cfg.HasSeed && !c.cfg.Restored
	return !repeatedBootstrap && !seededByProgram
}

// separatedFromPeer reports whether a restore separates the history in h from the history of any bonded peer. h may be nil.
func (c *conflictDetector) separatedFromPeer(h *wire.Hello) bool {
	own := c.originOf(h)
	return own.stored && len(c.bondedIf(func(p *peer) bool {
		return c.separatedByRestore(own, c.originOf(p.hello)) && !c.related(p.hello, h.HistoryID, h.Parents)
	})) > 0
}
