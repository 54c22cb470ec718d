// Package wire defines the messages that the engines of a group's members exchange, and their encoding.
//
// A message consists of one byte for its kind, followed by its fields in the format of package wirefmt. The encoding is
// canonical: the decoder rejects any encoding that is longer than necessary. The memory that decoding allocates is
// bounded by a constant multiple of the input size.
//
// A raft index counts log entries, and a user index counts commands. Package core explains the protocols.
//
// The simulator's traces print the names of message types and their fields, so renaming either changes the traces.
package wire

import (
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// HistoryID identifies a history of a group. It consists of 8 random bytes, the two bytes of createdMark, and the time
// of its creation in milliseconds. A stored ID may instead be 16 random bytes. The zero value means no history.
type HistoryID [16]byte

// IsZero reports whether h is the zero value.
func (h HistoryID) IsZero() bool { return h == HistoryID{} }

const createdMark = 0xc7ea

// CreatedAt returns h with the wall-clock time of its creation.
func (h HistoryID) CreatedAt(wall clock.Time) HistoryID {
	binary.BigEndian.PutUint64(h[8:], createdMark<<48|uint64(max(wall, 0))/uint64(time.Millisecond))
	return h
}

// Created returns the time that was passed to CreatedAt, or zero if the ID has no time.
func (h HistoryID) Created() clock.Time {
	v := binary.BigEndian.Uint64(h[8:])
	if v>>48 != createdMark {
		return 0
	}
	return clock.Time(v&(1<<48-1)) * clock.Time(time.Millisecond)
}

// Message is a message between the engines of two members.
type Message interface {
	wirefmt.Message
	kind() byte
}

// The kind of a message is its first byte. The values are part of the protocol.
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

const (
	kindHelloCondition byte = 29 // a Hello followed by its condition
	kindReadConfirming byte = 63 // a Read followed by its member and term
)

// Message kinds for bootstrap, merge, recovery and administrative requests.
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

// MaxPreference is the highest valid leadership preference; see core.Preference.
const MaxPreference = 2

// maxZoneLen limits the name of a zone, in bytes.
const maxZoneLen = 64

// Member is a row of the member table.
type Member struct {
	ID         uint64 // raft ID; unique within a history
	Peer       id.PeerID
	Nonce      uint64 // identifies an incarnation of the engine; a durable member keeps it across restarts
	Preference uint8  // see core.Preference
	Durable    bool   // the member has a durable log, so it keeps its ID across restarts
}

// Hello announces the state of a member. It is sent when a bond is established and whenever the state changes in a way
// that matters to peers. It is resent until the receiver has acknowledged the latest version.
type Hello struct {
	Seq        uint64    // version of this hello, starting at 1; receivers ignore older versions
	Heard      uint64    // latest version of the receiver's hello that the sender has seen; zero if none
	Ask        bool      // the sender requests a response
	HistoryID  HistoryID // the sender's history; zero if the sender is unjoined
	Nonce      uint64    // identifies the incarnation of the sender's engine
	Member     uint64    // the sender's member ID, or the ID with which it wants to join
	Preference uint8
	Expect     int           // number of members that the sender expects for a bootstrap; zero if it only joins
	Heartbeat  time.Duration // heartbeat interval that the sender uses as leader
	Leaving    bool          // the sender is about to leave permanently
	Joining    bool          // the sender has not yet reached the log entry that adds it
	Leader     id.PeerID     // the sender's leader; zero if unknown
	Commands   uint64        // committed user index
	Forced     uint64        // number of forced forks that led to the history
	Cut        uint64        // raft index up to which the sender's log is compacted
	Parents    []Parent      // ancestors of the history
	Frozen     bool          // the history rejects commands because it is about to merge into another history
	Gone       []Gone        // histories that the sender knows to have ended, oldest first
	Types      Types         // command types of the history; sent only to peers outside the history

	// Committed and CommittedTerm are the raft index and term of the last entry that the sender knows to be committed.
	Committed, CommittedTerm uint64

	Time clock.Time // group time; zero if the sender does not know it

	Condition Condition // flags that describe the sender; zero if they were not sent

	Wall clock.Time // the sender's wall clock; sent only with the condition HasWall
	Zone string     // the sender's failure domain; sent only with the condition HasZone

	Backup *Backup // the backup from which the sender can bootstrap a history; sent only with the condition HasBackup

	Uptime Uptime // sent only with the condition HasUptime

	Progress Progress // sent only with the condition HasProgress

	Flags Flags // sent only with the condition HasFlags
}

// versionFlags is the first protocol version that can decode Hello.Flags.
const versionFlags = 20

// ForVersion returns the hello in the form that a peer can decode, given the peer's latest protocol version.
func (m *Hello) ForVersion(version uint8) *Hello {
	if version >= versionFlags {
		return m
	}
	without := *m
	without.Condition &^= HasFlags
	return &without
}

// Progress holds the raft indices by which two members of a history recognize an old copy of a store.
type Progress struct {
	Held uint64 // the sender's store has the committed entries up to here; zero if the sender has no store
	Last uint64 // the end of the sender's log

	// Seen is the highest Held that Member has ever reported to the sender. Member is the receiver, as far as the sender knows.
	Member, Seen uint64
}

// Backup describes a backup that was restored into the store of an unjoined member.
type Backup struct {
	ID    HistoryID  // the parent of a history that starts from the backup
	Taken clock.Time // wall-clock time of the backup
}

// Gone records that the history From has ended and that its members have moved to the history Into.
type Gone struct {
	From, Into HistoryID
	Round      uint64 // recovery round in which a survivor forked Into; zero if From dissolved by consensus
	Lost       bool   // Into does not contain the data of From
	Surfaced   bool   // the merge policy of From passed its commands to the application instead of reproposing them

	// Dropped is not stored, and is sent only in a hello with the condition CountsDrops.
	Dropped Drops
}

// Join asks the leader to add the sender as the given member.
type Join struct {
	HistoryID  HistoryID
	Member     uint64
	Nonce      uint64
	Preference uint8
	Durable    bool
}

// Admitted notifies a joining peer that it has been added, and carries the ancestry of the history.
type Admitted struct {
	Ancestry Ancestry
	Member   uint64
}

// Removed notifies a member that it has been removed from the group.
type Removed struct {
	HistoryID HistoryID
	Member    uint64
}

// Leave asks the leader to remove the sender.
type Leave struct {
	HistoryID HistoryID
	Member    uint64
}

// Left announces that a member has left permanently, even if its removal is not committed yet. When the leader sends it
// to the departing member, it acknowledges a Leave.
type Left struct {
	HistoryID HistoryID
	Member    uint64
}

// Item holds the commands of one call.
type Item struct {
	Count   uint32 // number of commands in Payload; at least 1
	Payload []byte
	Trace   *Trace // nil if the call is not traced
}

// Forward passes calls to the leader. The calls have consecutive sequence numbers in the sender's session. The sender
// keeps its session when it moves to another history.
type Forward struct {
	HistoryID HistoryID
	Member    uint64
	Session   uint64
	First     uint64 // sequence number of the first item
	Attempt   uint64 // incremented whenever the sender retransmits calls
	Ack       bool   // the sender requests an Ack once the calls are in the log
	Items     []Item // if empty, the sender only probes whether all calls before First have arrived
	Traced    bool   // at least one item has a Trace
}

// Ack confirms that the leader has appended a range of calls to its log.
type Ack struct {
	HistoryID HistoryID
	First     uint64 // sequence number of the first call
	Calls     uint64 // number of calls
	Index     uint64 // user index of the first command
}

// Expect asks for the retransmission of calls, starting at sequence number Next. The leader sends it if a Forward would
// leave a gap.
type Expect struct {
	HistoryID HistoryID
	Next      uint64
	Attempt   uint64 // copied from the Forward that was out of sequence
}

// Read asks the leader for the index at which a linearizable read can be served.
type Read struct {
	HistoryID HistoryID
	ID        uint64
	// Member and Term state that the sender was in that term after its reads had started, which confirms the leader of the
	// term. Term is zero if the sender makes no such statement.
	Member, Term uint64
}

// ReadIndex is the response to a Read.
type ReadIndex struct {
	HistoryID HistoryID
	ID        uint64
	Index     uint64 // raft index
	// Term is the leader's term if Index is announced but not known to be committed, and otherwise zero; see Stored.
	Term uint64
}

// Raft carries a message of the raft library. The holder of a Raft owns Msg.
type Raft struct {
	HistoryID HistoryID
	Time      clock.Time // group time, in messages from leaders and in votes; zero if unknown
	TimeTerm  uint64     // in votes, the term of the leader that Time came from; zero if unknown
	Stored    uint64     // in an append, the index of a [Stored] announcement, or zero
	Msg       *raftpb.Message
}

func (m *ReadIndex) kind() byte {
	if m.Term != 0 {
		return kindReadIndexAnnounced
	}
	return kindReadIndex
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

func (m *Read) kind() byte {
	if m.Term != 0 {
		return kindReadConfirming
	}
	return kindRead
}

func (*Join) kind() byte     { return kindJoin }
func (*Admitted) kind() byte { return kindAdmitted }
func (*Removed) kind() byte  { return kindRemoved }
func (*Leave) kind() byte    { return kindLeave }
func (*Left) kind() byte     { return kindLeft }
func (*Ack) kind() byte      { return kindAck }
func (*Expect) kind() byte   { return kindExpect }
func (*Raft) kind() byte     { return kindRaft }
