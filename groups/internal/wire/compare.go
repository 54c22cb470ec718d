package wire

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Only members with the condition ComparesStates are sent these kinds.
const (
	kindCompareRequest byte = iota + 80
	kindHashRequest
	kindHashResponse
	kindComparison
)

// MaxCooldown limits HashResponse.Cooldown.
const MaxCooldown = 24 * time.Hour

// Finding is what a comparison has found out about one member. The values are part of the protocol. Receivers treat a
// member with an unknown value as not compared.
type Finding uint8

const (
	Equal    Finding = iota // it has the state of the majority; in a HashResponse, the hash is valid
	Differs                 // its state differs from the state of the majority
	Disputed                // the states differ, and none has a majority
	Unstable                // it has encoded one state in different ways

	// A member with one of the following findings was not compared.
	Disconnected // the leader has no bond to it
	Late         // it has not hashed the state at the index in time
	Unsupported  // it does not announce ComparesStates
	Disabled     // it takes part only in comparisons on demand
	HashFailed   // its state machine has failed to write the state
	Incomparable // its hash differs, but the cause may be the encoding
)

// IsFault reports whether the finding shows that a state machine is wrong.
func (f Finding) IsFault() bool { return f == Differs || f == Disputed || f == Unstable }

// CompareRequest asks the leader for a comparison on demand. It is repeated until the Comparison arrives.
type CompareRequest struct {
	HistoryID HistoryID
	Round     uint64 // the round that the sender is waiting for, or zero; the leader starts no other while it runs
}

// HashRequest asks a member to hash its state after a log entry.
type HashRequest struct {
	HistoryID HistoryID
	Round     uint64
	Index     uint64 // raft index
	OnDemand  bool
	Repeat    bool // encode the state several times, to detect an unstable encoding
}

// HashResponse is the response to a HashRequest.
type HashResponse struct {
	HistoryID HistoryID
	Round     uint64
	Finding   Finding
	Commands  uint64 // user index of the state
	Agreed    uint64 // Comparison.Agreed, as far as the sender knows
	Hash      id.ID
	Encoding  id.ID         // identifies the sender's release and command type
	Cooldown  time.Duration // minimum time until the next automatic comparison
}

// Comparison is the result of a round. The leader sends it to all members. It is immutable.
type Comparison struct {
	HistoryID  HistoryID
	Round      uint64
	Commands   uint64 // user index of the compared states
	Agreed     uint64 // the last user index at which all members were found equal; zero if none is known
	Members    int
	Exceptions []Exception // the members whose finding is not Equal
}

// Exception is a member and its finding.
type Exception struct {
	Peer    id.PeerID
	Finding Finding
}

// Diverged reports whether some member has a fault.
func (m *Comparison) Diverged() bool {
	return slices.ContainsFunc(m.Exceptions, func(x Exception) bool { return x.Finding.IsFault() })
}

// With returns the members that have a finding other than Equal.
func (m *Comparison) With(f Finding) (peers []id.PeerID) {
	for _, x := range m.Exceptions {
		if x.Finding == f {
			peers = append(peers, x.Peer)
		}
	}
	return peers
}

// FindingOf returns the finding of a member.
func (m *Comparison) FindingOf(peer id.PeerID) Finding {
	for _, x := range m.Exceptions {
		if x.Peer == peer {
			return x.Finding
		}
	}
	return Equal
}

func (*CompareRequest) kind() byte           { return kindCompareRequest }
func (*HashRequest) kind() byte              { return kindHashRequest }
func (*HashResponse) kind() byte             { return kindHashResponse }
func (*Comparison) kind() byte               { return kindComparison }
func (m *CompareRequest) History() HistoryID { return m.HistoryID }
func (m *HashRequest) History() HistoryID    { return m.HistoryID }
func (m *HashResponse) History() HistoryID   { return m.HistoryID }
func (m *Comparison) History() HistoryID     { return m.HistoryID }

// Fields implements [wirefmt.Message].
func (m *CompareRequest) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
}

// Fields implements [wirefmt.Message].
func (m *HashRequest) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	wirefmt.Uint(c, &m.Index)
	c.Bool(&m.OnDemand)
	c.Bool(&m.Repeat)
}

// Fields implements [wirefmt.Message].
func (m *HashResponse) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	wirefmt.Byte(c, &m.Finding)
	wirefmt.Uint(c, &m.Commands)
	wirefmt.Uint(c, &m.Agreed)
	c.Array(m.Hash[:])
	c.Array(m.Encoding[:])
	duration(c, &m.Cooldown, MaxCooldown)
}

// Fields implements [wirefmt.Message].
func (m *Comparison) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	wirefmt.Uint(c, &m.Commands)
	wirefmt.Uint(c, &m.Agreed)
	memberCount(c, &m.Members)
	wirefmt.List(c, &m.Exceptions, MaxMembers, len(id.PeerID{})+1, func(x *Exception, c *wirefmt.Coder) {
		c.Array(x.Peer[:])
		wirefmt.Byte(c, &x.Finding)
	})
}
