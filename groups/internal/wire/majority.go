package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

const kindNoMajority byte = 26

// MaxAbsent bounds the voters that a NoMajority names.
const MaxAbsent = 16

const absentMin = 32 + 1 + 1 + 1

// NoMajority tells a peer that has no history why it cannot join that of the sender: there is no leader to take it in.
type NoMajority struct {
	Voters uint64 // of the history
	Here   uint64 // of them, as the sender sees it
	Next   NextStep
	Absent []Absent
}

// Outlook is how a history without a majority of its voters continues.
type NextStep uint8

const (
	AwaitingVoters  NextStep = iota // that are missing
	ReplayingLog                    // that the sender has yet to go through
	Recovering                      // without them, now
	AwaitingMembers                 // the missing cannot come back; it continues without them when all other members are here
	AwaitingTimeout                 // without them, after a while
	outlooks
)

// Absent is a voter that is missing.
type Absent struct {
	Peer    id.PeerID
	Silent  uint64 // milliseconds since it was last heard, counted from one; zero: it never was
	Dead    bool   // it will not come back as the member it was
	Durable bool
}

func (*NoMajority) kind() byte { return kindNoMajority }

// Fields implements [wirefmt.Message].
func (m *NoMajority) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &m.Voters)
	wirefmt.Uint(c, &m.Here)
	if wirefmt.Byte(c, &m.Next); m.Next >= outlooks {
		c.Fail("outlook %d", m.Next)
	}
	wirefmt.List(c, &m.Absent, MaxAbsent, absentMin, (*Absent).Fields)
}

// Fields implements [wirefmt.Message].
func (a *Absent) Fields(c *wirefmt.Cursor) {
	c.Array(a.Peer[:])
	wirefmt.Uint(c, &a.Silent)
	c.Bool(&a.Dead)
	c.Bool(&a.Durable)
}
