// Package member implements group membership: the member table that every replica derives from the log, and the policy
// by which the leader changes it. The package does no I/O and reads no clock.
package member

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Leadership preferences, as stored in a Row.
const (
	Normal uint8 = iota
	Reluctant
	Observer
)

// Row is a member in the table.
type Row struct {
	wire.Member
	Voter bool
}

// Table holds the members and sessions of a group at one log position. Its content depends only on the log. It is not
// safe for concurrent use.
type Table struct {
	Sessions *Sessions

	rows    map[uint64]*Row
	removed []uint64 // IDs of the most recently removed members, oldest first
}

// maxRemoved is the number of removed members that the table remembers, so that they can be notified if they return.
const maxRemoved = 4096

// NewTable returns the initial table of a history, which contains only its initial voters.
func NewTable(voters []wire.Member, sessions *Sessions) *Table {
	t := &Table{Sessions: sessions, rows: make(map[uint64]*Row)}
	for _, f := range voters {
		t.rows[f.ID] = &Row{Member: f, Voter: true}
	}
	return t
}

// Get returns a member's row, or nil if there is no such member. The table owns the row.
func (t *Table) Get(member uint64) *Row { return t.rows[member] }

// Len returns the number of members.
func (t *Table) Len() int { return len(t.rows) }

// All returns all rows, sorted by peer ID and then by member ID.
func (t *Table) All() []*Row { return t.AllWith(nil) }

// AllWith is like All, but adds a row or replaces the row with the same ID, unless it is nil.
func (t *Table) AllWith(row *Row) []*Row {
	out := make([]*Row, 0, len(t.rows))
	if row != nil {
		out = append(out, row)
	}
	for _, r := range t.rows {
		if row == nil || r.ID != row.ID {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *Row) int {
		return cmp.Or(a.Peer.Compare(b.Peer), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// Voters returns the number of voters.
func (t *Table) Voters() int {
	n := 0
	for _, r := range t.rows {
		if r.Voter {
			n++
		}
	}
	return n
}

// Durable reports whether any member has a durable log.
func (t *Table) Durable() bool {
	for _, r := range t.rows {
		if r.Durable {
			return true
		}
	}
	return false
}

// Has reports whether a peer has a row. A peer has several rows if it rejoined before its previous incarnation was
// removed.
func (t *Table) Has(p id.PeerID) bool {
	for _, r := range t.rows {
		if r.Peer == p {
			return true
		}
	}
	return false
}

// ByPeer returns the rows of a peer.
func (t *Table) ByPeer(p id.PeerID) []*Row {
	return slices.DeleteFunc(t.All(), func(r *Row) bool { return r.Peer != p })
}

// WasRemoved reports whether the member is among the most recently removed members.
func (t *Table) WasRemoved(member uint64) bool { return slices.Contains(t.removed, member) }

// OpKind is the kind of a membership change.
type OpKind uint8

const (
	Add     OpKind = iota + 1 // adds a learner, which receives the log but does not vote
	Promote                   // makes a learner a voter
	Demote                    // makes a voter a learner
	Remove
)

// Op is a change to a single member. Such changes are safe without joint consensus, because any quorums of the old and
// new configurations intersect (Ongaro, Consensus: Bridging Theory and Practice, §4.1).
type Op struct {
	Kind   OpKind
	Member wire.Member // only the ID is used, unless Kind is Add
}

// Apply applies op and reports whether the table changed. All replicas ignore an operation that is invalid in the
// current state. In particular, the ID of a removed member is never added again, and the last voter is never demoted or
// removed.
func (t *Table) Apply(op Op) bool {
	r := t.rows[op.Member.ID]
	switch op.Kind {
	case Add:
		if r != nil || t.WasRemoved(op.Member.ID) {
			return false
		}
		t.rows[op.Member.ID] = &Row{Member: op.Member}
	case Promote:
		if r == nil || r.Voter {
			return false
		}
		r.Voter = true
	case Demote:
		if r == nil || !r.Voter || t.Voters() == 1 {
			return false
		}
		r.Voter = false
	case Remove:
		if r == nil || (r.Voter && t.Voters() == 1) {
			return false
		}
		delete(t.rows, op.Member.ID)
		t.removed = append(t.removed, op.Member.ID)
		if len(t.removed) > maxRemoved {
			t.removed = slices.Delete(t.removed, 0, len(t.removed)-maxRemoved)
		}
	default:
		return false
	}
	return true
}

// opSize is the size of an encoded operation in bytes.
const opSize = 1 + 8 + id.Size + 8 + 1 + 1

// Fields implements [wirefmt.Message].
func (op *Op) Fields(c *wirefmt.Coder) {
	wirefmt.Byte(c, &op.Kind)
	c.Fixed64(&op.Member.ID)
	c.Array(op.Member.Peer[:])
	c.Fixed64(&op.Member.Nonce)
	wirefmt.Byte(c, &op.Member.Preference)
	c.Bool(&op.Member.Durable)
	if op.Kind < Add || op.Kind > Remove || op.Member.ID == 0 || op.Member.Preference > Observer {
		c.Fail("invalid membership change")
	}
}

// Encode returns the encoding of op for the log.
func Encode(op Op) []byte { return wirefmt.Append(make([]byte, 0, opSize), &op) }

// Decode decodes the output of Encode.
func Decode(b []byte) (op Op, err error) {
	err = wirefmt.Decode(b, &op)
	return op, err
}
