package wire

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

const kindNoMajority byte = 26

// MaxAbsent limits the number of voters that a NoMajority lists.
const MaxAbsent = 16

const minAbsentSize = 32 + 1 + 1 + 1

// NoMajority explains to an unjoined peer that the sender's history has lost its quorum, so no leader can add the peer.
type NoMajority struct {
	Voters uint64 // number of voters in the history
	Here   uint64 // number of voters that the sender can reach
	Next   NextStep
	Absent []Absent
}

// NextStep describes how a history will regain its quorum.
type NextStep uint8

const (
	AwaitingVoters  NextStep = iota // the history waits for the missing voters
	ReplayingLog                    // the sender is still replaying its log
	Recovering                      // a recovery without the missing voters is in progress
	AwaitingMembers                 // the missing voters are dead; recovery starts once all other members are connected
	AwaitingTimeout                 // the history prefers availability and will fork after a timeout
	numNextSteps
)

// Absent describes a missing voter.
type Absent struct {
	Peer    id.PeerID
	Silent  uint64 // one plus the milliseconds since the last contact; zero if there was no contact
	Dead    bool   // the voter will never return under its member ID
	Durable bool   // the voter has a durable log
}

func (*NoMajority) kind() byte { return kindNoMajority }

// Fields implements [wirefmt.Message].
func (m *NoMajority) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &m.Voters)
	wirefmt.Uint(c, &m.Here)
	wirefmt.Byte(c, &m.Next)
	if m.Next >= numNextSteps {
		c.Fail("invalid next step %d", m.Next)
	}
	wirefmt.List(c, &m.Absent, MaxAbsent, minAbsentSize, (*Absent).Fields)
}

// Fields implements [wirefmt.Message].
func (a *Absent) Fields(c *wirefmt.Coder) {
	c.Array(a.Peer[:])
	wirefmt.Uint(c, &a.Silent)
	c.Bool(&a.Dead)
	c.Bool(&a.Durable)
}
