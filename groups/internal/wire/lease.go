package wire

import "github.com/mosaik-go/mosaik/internal/wirefmt"

const (
	kindLease  byte = 27
	kindLeased byte = 28
)

// Lease asks a member to promise that it will vote for no other leader for the time of a lease.
type Lease struct {
	HistoryID HistoryID
	Term      uint64 // of the leader that asks
	At        uint64 // the leader's clock when it asked; it means something to the leader only
}

// Leased says that the member has promised what a Lease asked for.
type Leased struct {
	HistoryID HistoryID
	Term      uint64
	At        uint64 // as it was asked
}

func (*Lease) kind() byte            { return kindLease }
func (*Leased) kind() byte           { return kindLeased }
func (m *Lease) History() HistoryID  { return m.HistoryID }
func (m *Leased) History() HistoryID { return m.HistoryID }

// Fields implements [wirefmt.Message].
func (m *Lease) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Term)
	wirefmt.Uint(c, &m.At)
}

// Fields implements [wirefmt.Message].
func (m *Leased) Fields(c *wirefmt.Cursor) { (*Lease)(m).Fields(c) }
