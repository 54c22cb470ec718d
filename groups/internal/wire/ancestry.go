package wire

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Ancestry says how a history began. All members of the history know it, in the same words.
type Ancestry struct {
	HistoryID HistoryID
	Founders  []Member // its first voters
	Policy    Policy   // with which its log begins
	Forced    uint64   // forks that were forced on the way here
	Parents   []Parent // histories it was forked off from, the nearest first; empty if it was founded
}

// Parent is a history that another one was forked off from.
type Parent struct {
	HistoryID HistoryID
	Raft      uint64 // raft index up to which both have the same log for sure
	Last      uint64 // raft index of the last entry that was taken over, and its term
	Term      uint64
	Commands  uint64 // user index at the fork
	Reason    Reason // of the fork
	Lossy     bool   // commands that were acknowledged in the parent may be missing
}

// Reason is why a history was forked off.
type Reason uint8

const (
	Proven       Reason = iota + 1 // the voters that are missing were proven never to come back
	Ordered                        // an operator wanted it
	Availability                   // the group prefers to continue, see the group's settings
	Restored                       // none: the history began with a state that was given to it, and this names that
)

// Seeded reports whether a history begins with a state that its founder was given.
func (o *Ancestry) Seeded() bool { return len(o.Parents) > 0 && o.Parents[0].Reason == Restored }

// MaxParents bounds the parents in an Ancestry; the farthest are dropped.
const MaxParents = 64

// Fork returns the ancestry of a history that the founder forks off from o.
func (o *Ancestry) Fork(g HistoryID, founder Member, p Parent) Ancestry {
	child := Ancestry{HistoryID: g, Founders: []Member{founder}, Policy: o.Policy, Forced: o.Forced} // the log has the changes
	if p.Reason != Proven {
		child.Forced++
	}
	p.HistoryID = o.HistoryID
	child.Parents = append([]Parent{p}, o.Parents...)
	if len(child.Parents) > MaxParents {
		child.Parents = child.Parents[:MaxParents]
	}
	return child
}

// Common returns the raft index up to which two histories have the same log, zero if they have nothing in common.
func CommonPrefix(a, b *Ancestry) uint64 {
	common := uint64(0)
	const end = ^uint64(0)
	reach := end // how far the log of a is that of the history at hand
	for i := -1; i < len(a.Parents); i++ {
		g := a.HistoryID
		if i >= 0 {
			g, reach = a.Parents[i].HistoryID, min(reach, a.Parents[i].Raft)
		}
		other := end
		for j := -1; j < len(b.Parents); j++ {
			h := b.HistoryID
			if j >= 0 {
				h, other = b.Parents[j].HistoryID, min(other, b.Parents[j].Raft)
			}
			if g == h {
				common = max(common, min(reach, other))
			}
		}
	}
	return common
}

// Least sizes of what is counted in messages.
const (
	memberMin = 1 + 32 + 1 + 1
	parentMin = 16 + 1 + 1 + 1 + 1 + 1 + 1
	goneMin   = 16 + 16 + 1 + 1
)

// Fields implements [wirefmt.Message].
func (o *Ancestry) Fields(c *wirefmt.Cursor) {
	o.founding(c)
	o.Policy.Fields(c)
	parents(c, &o.Parents)
}

func (o *Ancestry) founding(c *wirefmt.Cursor) {
	c.Array(o.HistoryID[:])
	wirefmt.Uint(c, &o.Forced)
	wirefmt.List(c, &o.Founders, math.MaxInt, memberMin, (*Member).Fields)
}

func parents(c *wirefmt.Cursor, list *[]Parent) {
	wirefmt.List(c, list, MaxParents, parentMin, (*Parent).Fields)
}

// Fields implements [wirefmt.Message].
func (p *Parent) Fields(c *wirefmt.Cursor) {
	c.Array(p.HistoryID[:])
	wirefmt.Uint(c, &p.Raft)
	wirefmt.Uint(c, &p.Last)
	wirefmt.Uint(c, &p.Term)
	wirefmt.Uint(c, &p.Commands)
	wirefmt.Byte(c, &p.Reason)
	c.Bool(&p.Lossy)
}

func gone(c *wirefmt.Cursor, list *[]Gone) {
	wirefmt.List(c, list, math.MaxInt, goneMin, (*Gone).Fields)
}

// Fields implements [wirefmt.Message].
func (g *Gone) Fields(c *wirefmt.Cursor) {
	g.ending(c)
	c.Bool(&g.Surfaced)
}

func (g *Gone) ending(c *wirefmt.Cursor) {
	c.Array(g.From[:])
	c.Array(g.Into[:])
	wirefmt.Uint(c, &g.Round)
	c.Bool(&g.Lost)
}
