package wire

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Ancestry describes the origin of a history. It is identical on all members of the history.
type Ancestry struct {
	HistoryID HistoryID
	Founders  []Member // initial voters
	Policy    Policy   // initial policy
	Forced    uint64   // number of forced forks that led to this history
	Parents   []Parent // histories that this history was forked from, nearest first; empty if it was bootstrapped
}

// Parent is a history from which another history was forked.
type Parent struct {
	HistoryID HistoryID
	Raft      uint64 // raft index up to which both logs are known to be identical
	Last      uint64 // raft index of the last entry that the fork inherited
	Term      uint64 // term of that entry
	Commands  uint64 // user index at the fork
	Reason    Reason // reason for the fork
	Lossy     bool   // commands that the parent acknowledged may be missing from the fork
}

// Reason is the reason for a fork.
type Reason uint8

const (
	Proven       Reason = iota + 1 // the missing voters are proven to be dead
	Ordered                        // an operator requested the fork
	Availability                   // the group's policy prefers availability to consistency
	Restored                       // not a fork: the history was seeded with a state, which the Parent identifies
)

// Seeded reports whether the history started from a state that was given to its bootstrapping member.
func (a *Ancestry) Seeded() bool { return len(a.Parents) > 0 && a.Parents[0].Reason == Restored }

// Inherits reports whether the entry at a raft index was appended in a parent history.
func (a *Ancestry) Inherits(index uint64) bool {
	return len(a.Parents) > 0 && index <= a.Parents[0].Last
}

// SeedOf returns the ID of the state from which the oldest ancestor started, or zero if it started empty.
func SeedOf(parents []Parent) HistoryID {
	if n := len(parents); n > 0 && parents[n-1].Reason == Restored {
		return parents[n-1].HistoryID
	}
	return HistoryID{}
}

// MaxParents limits the number of parents in an Ancestry. The most distant parents are dropped.
const MaxParents = 64

// Fork returns the ancestry of the history g, which is forked from ancestry a and has voter as its only initial voter.
func (a *Ancestry) Fork(g HistoryID, voter Member, p Parent) Ancestry {
	// The inherited log contains all later policy changes.
	child := Ancestry{HistoryID: g, Founders: []Member{voter}, Policy: a.Policy, Forced: a.Forced}
	if p.Reason != Proven {
		child.Forced++
	}
	p.HistoryID = a.HistoryID
	child.Parents = append([]Parent{p}, a.Parents...)
	if len(child.Parents) > MaxParents {
		child.Parents = child.Parents[:MaxParents]
	}
	return child
}

// CommonPrefix returns the raft index up to which two histories have the same log, or zero if they are unrelated.
func CommonPrefix(a, b *Ancestry) uint64 {
	common := uint64(0)
	const end = ^uint64(0)
	reach := end // index up to which a's log equals the log of the current ancestor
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

// Minimum encoded sizes of list elements in bytes. They bound the list length that a decoder accepts.
const (
	minMemberSize = 1 + 32 + 1 + 1
	minParentSize = 16 + 1 + 1 + 1 + 1 + 1 + 1
	minGoneSize   = 16 + 16 + 1 + 1
)

// Fields implements [wirefmt.Message].
func (a *Ancestry) Fields(c *wirefmt.Coder) {
	a.bootstrapFields(c)
	a.Policy.Fields(c)
	parents(c, &a.Parents)
}

func (a *Ancestry) bootstrapFields(c *wirefmt.Coder) {
	c.Array(a.HistoryID[:])
	wirefmt.Uint(c, &a.Forced)
	wirefmt.List(c, &a.Founders, math.MaxInt, minMemberSize, (*Member).Fields)
}

func parents(c *wirefmt.Coder, list *[]Parent) {
	wirefmt.List(c, list, MaxParents, minParentSize, (*Parent).Fields)
}

// Fields implements [wirefmt.Message].
func (p *Parent) Fields(c *wirefmt.Coder) {
	c.Array(p.HistoryID[:])
	wirefmt.Uint(c, &p.Raft)
	wirefmt.Uint(c, &p.Last)
	wirefmt.Uint(c, &p.Term)
	wirefmt.Uint(c, &p.Commands)
	wirefmt.Byte(c, &p.Reason)
	c.Bool(&p.Lossy)
}

func goneList(c *wirefmt.Coder, list *[]Gone) {
	wirefmt.List(c, list, math.MaxInt, minGoneSize, (*Gone).Fields)
}

// Fields implements [wirefmt.Message].
func (g *Gone) Fields(c *wirefmt.Coder) {
	g.fieldsV1(c)
	c.Bool(&g.Surfaced)
}

func (g *Gone) fieldsV1(c *wirefmt.Coder) {
	c.Array(g.From[:])
	c.Array(g.Into[:])
	wirefmt.Uint(c, &g.Round)
	c.Bool(&g.Lost)
}
