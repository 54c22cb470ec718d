package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

const (
	kindLease  byte = 27
	kindLeased byte = 28
)

// Lease asks a member to promise not to vote for another leader for the duration of a lease.
type Lease struct {
	HistoryID HistoryID
	Term      uint64 // term of the requesting leader
	At        uint64 // the leader's clock at the time of the request; opaque to the receiver
}

// Leased is the response to a Lease. It confirms the promise.
type Leased struct {
	HistoryID HistoryID
	Term      uint64
	At        uint64 // copied from the Lease
}

func (*Lease) kind() byte            { return kindLease }
func (*Leased) kind() byte           { return kindLeased }
func (m *Lease) History() HistoryID  { return m.HistoryID }
func (m *Leased) History() HistoryID { return m.HistoryID }

// Fields implements [wirefmt.Message].
func (m *Lease) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Term)
	wirefmt.Uint(c, &m.At)
}

// Fields implements [wirefmt.Message].
func (m *Leased) Fields(c *wirefmt.Coder) { (*Lease)(m).Fields(c) }
