// Package wire holds the messages that the engines of a group's members exchange, and their encoding.
//
// A message is one byte for its kind, and its fields as package fields writes them. A message has one encoding: what is
// longer than it needs to be is refused. Hostile bytes cost a bounded multiple of their own size.
package wire

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// HistoryID names one history of a group: 16 random bytes. The zero value is no history.
type HistoryID [16]byte

// IsZero reports whether g names no history.
func (g HistoryID) IsZero() bool { return g == HistoryID{} }

// Message is one message between two members' engines.
type Message interface {
	wirefmt.Message
	kind() byte
}

// Kinds of messages, their first byte. The numbers are part of the protocol.
const (
	kindHello byte = iota + 1
	kindJoin
	kindAdmitted
	kindRemoved
	kindLeave
	kindLeft
	kindForward
	kindAck
	kindExpect
	kindRead
	kindReadIndex
	kindRaft
)

const kindHelloCondition byte = 29 // a hello with its condition at the end

// Kinds of founding, merging and forking.
const (
	kindPrepare byte = iota + 30
	kindPromise
	kindAccept
	kindAccepted
	kindFounded
	kindAbsorb
	kindVerdict
	kindRepropose
	kindReproposed
	kindRecoveryRound
	kindLogReport
	kindFork
	kindTransfer
	kindFarewell
	kindExpel
	kindRecoveryAbort
	kindSetPolicy
)

// MaxPreference is the highest value of a preference: the members' wish to lead, as core.Preference counts it.
const MaxPreference = 2

// Member is one row of the member table.
type Member struct {
	ID         uint64
	Peer       id.PeerID
	Nonce      uint64 // of the engine's life, or of the lives of one with a durable log
	Preference uint8
	Durable    bool // has a durable log, so it comes back as itself
}

// Hello says where a member stands. It is sent when a bond comes up and whenever it changes in a way that others act on,
// and again until the receiver is known to have heard the latest version.
type Hello struct {
	Seq        uint64    // version, from one; a lower one than heard before is out of date
	Heard      uint64    // latest version of the receiver's hello that came to the sender, zero if none
	Ask        bool      // the sender wants an answer
	HistoryID  HistoryID // zero: the member has no history yet
	Nonce      uint64    // of the engine's life
	Member     uint64    // the sender's id in that history, or the one it asks to join with
	Preference uint8
	Expect     int           // members that the sender counts on at a founding
	Heartbeat  time.Duration // of the sender, when it leads
	Leaving    bool          // the sender is about to go for good
	Joining    bool          // the sender has not come as far in the log as to find itself there
	Leader     id.PeerID     // zero: unknown
	Commands   uint64        // user index committed
	Forced     uint64        // forks that were forced, among those that led to the history
	Cut        uint64        // raft index up to which the sender's log was cut
	Parents    []Parent      // of the history
	Frozen     bool          // the history takes no commands, since it is about to merge into another
	Gone       []Gone        // histories that the sender knows to be over, the latest last
	Types      Types         // of commands in the history; told to members of other ones, and of none

	Committed, CommittedTerm uint64 // raft index and term of the last entry that the sender knows to be committed

	Time clock.Time // of the group, zero unless the sender can tell it

	Condition Condition // of the sender; zero: not told
}

// Gone says that a history is over, and which one its members went to.
type Gone struct {
	From, Into HistoryID
	Round      uint64 // of the recovery after which a survivor forked Into off; zero if From agreed on its end
	Lost       bool   // Into has not taken over what From held
	Surfaced   bool   // Into has not taken over the commands of From as they were, by the merge policy of From
}

// Join asks the leader to be taken in as the given member.
type Join struct {
	HistoryID  HistoryID
	Member     uint64
	Nonce      uint64
	Preference uint8
	Durable    bool
}

// Admitted tells a joiner that it is a member, and how the history began.
type Admitted struct {
	Ancestry Ancestry
	Member   uint64
}

// Removed tells a member that it was taken out of the group.
type Removed struct {
	HistoryID HistoryID
	Member    uint64
}

// Leave asks the leader to be taken out.
type Leave struct {
	HistoryID HistoryID
	Member    uint64
}

// Left tells others that a member is gone for good, whether or not the group has agreed yet. From the leader to the one
// that leaves it is the acknowledgement of Leave.
type Left struct {
	HistoryID HistoryID
	Member    uint64
}

// Item is the commands of one call.
type Item struct {
	Count   uint32
	Payload []byte
	Trace   *Trace // nil: the call is not traced
}

// Forward hands calls to the leader. They have consecutive numbers in the session, which is the caller's wherever it is a
// member.
type Forward struct {
	HistoryID HistoryID
	Member    uint64
	Session   uint64
	First     uint64 // number of the first item
	Attempt   uint64 // grows whenever the sender goes back to calls that it has sent before
	Ack       bool   // an Ack is wanted once they are in the log
	Items     []Item // none: the sender only asks whether all calls before First have arrived
	Traced    bool   // an item has a Trace
}

// Ack says at which user index the calls from First on, Calls of them, start in the leader's log.
type Ack struct {
	HistoryID HistoryID
	First     uint64
	Calls     uint64
	Index     uint64
}

// Expect asks for calls from the given number on: what came did not follow on what the log holds.
type Expect struct {
	HistoryID HistoryID
	Next      uint64
	Attempt   uint64 // of the Forward that did not follow
}

// Read asks the leader for an index that serves a linearizable read.
type Read struct {
	HistoryID HistoryID
	ID        uint64
}

// ReadIndex answers a Read.
type ReadIndex struct {
	HistoryID HistoryID
	ID        uint64
	Index     uint64 // raft index
}

// Raft carries a message of the raft library. The library's message belongs to its holder.
type Raft struct {
	HistoryID HistoryID
	Time      clock.Time // of the group, with what leaders and voters say; zero if the sender cannot tell it
	TimeTerm  uint64     // with votes: of the leader whose time it is; zero if the sender does not know
	Msg       *raftpb.Message
}

func (m *Hello) kind() byte {
	if m.Condition != 0 {
		return kindHelloCondition
	}
	return kindHello
}

func (m *Forward) kind() byte {
	if m.Traced {
		return kindForwardTraced
	}
	return kindForward
}

func (*Join) kind() byte      { return kindJoin }
func (*Admitted) kind() byte  { return kindAdmitted }
func (*Removed) kind() byte   { return kindRemoved }
func (*Leave) kind() byte     { return kindLeave }
func (*Left) kind() byte      { return kindLeft }
func (*Ack) kind() byte       { return kindAck }
func (*Expect) kind() byte    { return kindExpect }
func (*Read) kind() byte      { return kindRead }
func (*ReadIndex) kind() byte { return kindReadIndex }
func (*Raft) kind() byte      { return kindRaft }
