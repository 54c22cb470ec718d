package wire

import (
	"math"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Ballot numbers a try to found a history: first by round, then by who tries.
type Ballot struct {
	Round uint64
	Who   uint64 // of the engine's life
}

// Less orders ballots.
func (b Ballot) Less(o Ballot) bool {
	return b.Round < o.Round || b.Round == o.Round && b.Who < o.Who
}

// Prepare asks a member that is in no history to take part in a ballot, and in no lower one.
type Prepare struct {
	Ballot Ballot
	Expect int  // members that the founding counts on
	Seeded bool // for a history that begins with a state that the sender was given
}

// Promise answers a Prepare. A refusal carries the higher ballot that stands in the way.
type Promise struct {
	Ballot   Ballot
	Refused  bool
	Promised Ballot   // when refused
	Voter    Member   // as which the member would begin
	Voted    Ballot   // the last ballot in which it voted, zero if none
	Value    Ancestry // what for
}

// Accept asks a member that promised to vote for an ancestry.
type Accept struct {
	Ballot Ballot
	Expect int // as in Prepare
	Value  Ancestry
}

// Accepted is the vote, or the refusal.
type Accepted struct {
	Ballot   Ballot
	Refused  bool
	Promised Ballot
}

// Founded announces the ancestry that a quorum voted for.
type Founded struct{ Value Ancestry }

// Absorb asks the leader of another history to take in the sender's, which is frozen.
type Absorb struct {
	HistoryID HistoryID // asked
	From      HistoryID
	Attempt   uint64
	Forced    uint64 // key of From when it froze
	Commands  uint64
	Done      bool // all commands are taken in: book it
	Lost      bool // none are: the log that had them was cut
}

// Verdicts on an Absorb.
const (
	Granted byte = iota + 1
	Booked
	Busy  // frozen itself, with the key given
	Moved // over; Into took its place
)

// Verdict answers an Absorb.
type Verdict struct {
	HistoryID HistoryID // that asked
	Of        HistoryID // that answers
	Attempt   uint64
	Verdict   byte
	Forced    uint64 // key when it froze, for Busy
	Commands  uint64
	Into      HistoryID // for Moved
	Lost      bool      // likewise, as in Gone
	Surfaced  bool      // likewise
	Parents   []Parent  // of the history that answers, for Granted
}

// Again is one call of another history.
type ReproposedCall struct {
	Session uint64
	Number  uint64
	Item
}

// Repropose hands calls of a frozen history to the leader of the one that takes them in.
type Repropose struct {
	HistoryID HistoryID // that takes them in
	From      HistoryID
	Attempt   uint64
	At        uint64 // how many calls came before
	Items     []ReproposedCall
}

// Reproposed says that the calls of a Repropose are committed.
type Reproposed struct {
	HistoryID HistoryID // whose calls they are
	Of        HistoryID // that took them in
	Attempt   uint64
	At        uint64
}

// RecoveryRound asks a member of a history that may have lost its majority to pause writes and report its log, for a
// fork.
type RecoveryRound struct {
	HistoryID HistoryID
	Round     uint64
	Reason    Reason
	Peek      bool     // report only
	Known     uint64   // raft index up to which the one who asks has followed the log
	Ended     []uint64 // members of which the one who asks knows that they will never act again
}

// RecoveryAbort says that a round ended without a fork, so that the members need not stay paused for it.
type RecoveryAbort struct {
	HistoryID HistoryID
	Round     uint64
}

// LogReport answers a RecoveryRound.
type LogReport struct {
	HistoryID HistoryID
	Round     uint64
	Member    uint64
	Term      uint64 // of the last entry
	Last      uint64 // raft index
	Commands  uint64 // user index at the end of the log
	Refused   bool   // the member does not see the majority as lost, or recovers the group itself
}

// Fork asks a member to fork off a history that others then join.
type Fork struct {
	HistoryID HistoryID
	Round     uint64
	Reason    Reason
	Lossy     bool
}

// Expel asks the leader to take out a peer that it has no bond with.
type Expel struct {
	HistoryID HistoryID
	Peer      id.PeerID
}

// Transfer asks the leader to hand leadership over to a member.
type Transfer struct {
	HistoryID HistoryID
	Member    uint64
}

// Farewell says that a member has ended and will never act again under its id.
type Farewell struct {
	HistoryID HistoryID
	Member    uint64
}

func (*Transfer) kind() byte      { return kindTransfer }
func (*Farewell) kind() byte      { return kindFarewell }
func (*Expel) kind() byte         { return kindExpel }
func (*Prepare) kind() byte       { return kindPrepare }
func (*Promise) kind() byte       { return kindPromise }
func (*Accept) kind() byte        { return kindAccept }
func (*Accepted) kind() byte      { return kindAccepted }
func (*Founded) kind() byte       { return kindFounded }
func (*Absorb) kind() byte        { return kindAbsorb }
func (*Verdict) kind() byte       { return kindVerdict }
func (*Repropose) kind() byte     { return kindRepropose }
func (*Reproposed) kind() byte    { return kindReproposed }
func (*RecoveryRound) kind() byte { return kindRecoveryRound }
func (*RecoveryAbort) kind() byte { return kindRecoveryAbort }
func (*LogReport) kind() byte     { return kindLogReport }
func (*Fork) kind() byte          { return kindFork }

// Fields implements [wirefmt.Message].
func (b *Ballot) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &b.Round)
	wirefmt.Uint(c, &b.Who)
}

// forkReason is a reason to fork a history off.
func forkReason(c *wirefmt.Cursor, v *Reason) {
	if wirefmt.Byte(c, v); *v < Proven || *v > Availability {
		c.Fail("reason %d", *v)
	}
}

// Fields implements [wirefmt.Message].
func (m *Prepare) Fields(c *wirefmt.Cursor) {
	m.Ballot.Fields(c)
	members(c, &m.Expect)
	c.Bool(&m.Seeded)
}

// Fields implements [wirefmt.Message].
func (m *Promise) Fields(c *wirefmt.Cursor) {
	m.Ballot.Fields(c)
	c.Bool(&m.Refused)
	m.Promised.Fields(c)
	m.Voter.Fields(c)
	m.Voted.Fields(c)
	m.Value.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Accept) Fields(c *wirefmt.Cursor) {
	m.Ballot.Fields(c)
	members(c, &m.Expect)
	m.Value.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Accepted) Fields(c *wirefmt.Cursor) {
	m.Ballot.Fields(c)
	c.Bool(&m.Refused)
	m.Promised.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Founded) Fields(c *wirefmt.Cursor) {
	m.Value.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Absorb) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	c.Array(m.From[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.Uint(c, &m.Forced)
	wirefmt.Uint(c, &m.Commands)
	c.Bool(&m.Done)
	c.Bool(&m.Lost)
}

// Fields implements [wirefmt.Message].
func (m *Verdict) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	c.Array(m.Of[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.Byte(c, &m.Verdict)
	wirefmt.Uint(c, &m.Forced)
	wirefmt.Uint(c, &m.Commands)
	c.Array(m.Into[:])
	c.Bool(&m.Lost)
	c.Bool(&m.Surfaced)
	parents(c, &m.Parents)
}

// Fields implements [wirefmt.Message].
func (m *Repropose) Fields(c *wirefmt.Cursor) {
	c.Own()
	c.Array(m.HistoryID[:])
	c.Array(m.From[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.Uint(c, &m.At)
	wirefmt.List(c, &m.Items, math.MaxInt, 4, (*ReproposedCall).Fields)
}

// Fields implements [wirefmt.Message].
func (x *ReproposedCall) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &x.Session)
	wirefmt.Uint(c, &x.Number)
	if x.Session == 0 || x.Number == 0 {
		c.Fail("a call without its session or number")
	}
	x.Item.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Reproposed) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	c.Array(m.Of[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.Uint(c, &m.At)
}

// Fields implements [wirefmt.Message].
func (m *RecoveryRound) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	forkReason(c, &m.Reason)
	c.Bool(&m.Peek)
	wirefmt.Uint(c, &m.Known)
	uints(c, &m.Ended)
}

// Fields implements [wirefmt.Message].
func (m *RecoveryAbort) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
}

// Fields implements [wirefmt.Message].
func (m *LogReport) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Term)
	wirefmt.Uint(c, &m.Last)
	wirefmt.Uint(c, &m.Commands)
	c.Bool(&m.Refused)
}

// Fields implements [wirefmt.Message].
func (m *Fork) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	forkReason(c, &m.Reason)
	c.Bool(&m.Lossy)
}

// Fields implements [wirefmt.Message].
func (m *Farewell) Fields(c *wirefmt.Cursor) { (*Removed)(m).Fields(c) }

// Fields implements [wirefmt.Message].
func (m *Expel) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	c.Array(m.Peer[:])
}

// Fields implements [wirefmt.Message].
func (m *Transfer) Fields(c *wirefmt.Cursor) { (*Removed)(m).Fields(c) }
