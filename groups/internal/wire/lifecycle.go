package wire

import (
	"math"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Ballot identifies an attempt to bootstrap a history. Ballots are ordered by round and then by proposer.
type Ballot struct {
	Round uint64
	Who   uint64 // identifies the incarnation of the proposer
}

// Less reports whether b is lower than o.
func (b Ballot) Less(o Ballot) bool {
	return b.Round < o.Round || b.Round == o.Round && b.Who < o.Who
}

// Prepare asks an unjoined member to take part in a ballot and to reject all lower ballots.
type Prepare struct {
	Ballot Ballot
	Expect int  // number of members that the bootstrap expects
	Seeded bool // the history will start from a state that the sender was given
}

// Promise is the response to a Prepare.
type Promise struct {
	Ballot   Ballot
	Refused  bool
	Promised Ballot   // if Refused is set, the higher ballot that the sender has promised
	Voter    Member   // the row that the sender would have as an initial voter
	Voted    Ballot   // last ballot in which the sender voted; zero if none
	Value    Ancestry // the value of that vote
}

// Accept asks a member to vote for an ancestry.
type Accept struct {
	Ballot Ballot
	Expect int // as in Prepare
	Value  Ancestry
}

// Accepted is the response to an Accept. Unless Refused is set, it is a vote.
type Accepted struct {
	Ballot   Ballot
	Refused  bool
	Promised Ballot // as in Promise
}

// Founded announces the ancestry of a new history.
type Founded struct{ Value Ancestry }

// Absorb asks the leader of another history to absorb the sender's history, which is frozen.
type Absorb struct {
	HistoryID HistoryID // the absorbing history
	From      HistoryID // the frozen history
	Attempt   uint64
	Forced    uint64 // with Commands, the merge key of From when it was frozen
	Commands  uint64
	Done      bool // all commands are transferred, and the absorbing history should finalize the merge
	Lost      bool // no commands are transferred; see genesis.Key.Compacted
}

// Values of Verdict.Verdict.
const (
	Granted byte = iota + 1 // the requester may send its commands
	Booked                  // the merge is finalized: the log records that all commands have arrived
	Busy                    // the responding history is itself frozen
	Moved                   // the responding history has merged into Verdict.Into
)

// Verdict is the response to an Absorb.
type Verdict struct {
	HistoryID HistoryID // the requesting history
	Of        HistoryID // the responding history
	Attempt   uint64
	Verdict   byte
	Forced    uint64 // for Busy: with Commands, the merge key of the responding history
	Commands  uint64
	Into      HistoryID // for Moved
	Lost      bool      // for Moved; see Gone
	Surfaced  bool      // for Moved; see Gone
	Parents   []Parent  // for Granted: the ancestors of the responding history
}

// ReproposedCall is a call from another history, with its original session and sequence number.
type ReproposedCall struct {
	Session uint64
	Number  uint64
	Item
}

// Repropose passes calls from a frozen history to the leader of the absorbing history.
type Repropose struct {
	HistoryID HistoryID // the absorbing history
	From      HistoryID
	Attempt   uint64
	At        uint64 // number of calls that precede Items
	Items     []ReproposedCall
}

// Reproposed confirms that the calls of a Repropose are committed.
type Reproposed struct {
	HistoryID HistoryID // the frozen history
	Of        HistoryID // the absorbing history
	Attempt   uint64
	At        uint64 // as in Repropose
}

// RecoveryRound asks a member of a history that may have lost its quorum to pause writes and report its last entry, in
// preparation for a fork.
type RecoveryRound struct {
	HistoryID HistoryID
	Round     uint64
	Reason    Reason
	Peek      bool     // dry run: report without pausing
	Known     uint64   // raft index up to which the coordinator has delivered entries
	Ended     []uint64 // IDs of the members that the coordinator knows to be dead
}

// RecoveryAbort announces that a round ended without a fork, so that the members can resume writes.
type RecoveryAbort struct {
	HistoryID HistoryID
	Round     uint64
}

// LogReport is the response to a RecoveryRound.
type LogReport struct {
	HistoryID HistoryID
	Round     uint64
	Member    uint64
	Term      uint64 // term of the last entry
	Last      uint64 // raft index of the last entry
	Commands  uint64 // user index at the end of the log
	Refused   bool   // the sender sees no quorum loss, or coordinates a recovery itself
}

// Fork asks a member to fork a new history, which the other members then join.
type Fork struct {
	HistoryID HistoryID
	Round     uint64
	Reason    Reason
	Lossy     bool // as in Parent
}

// Expel asks the leader to remove a peer to which it has no bond.
type Expel struct {
	HistoryID HistoryID
	Peer      id.PeerID
}

// Transfer asks the leader to transfer leadership to a member.
type Transfer struct {
	HistoryID HistoryID
	Member    uint64
}

// Farewell announces that a member has stopped and will never act under its ID again.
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
func (b *Ballot) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &b.Round)
	wirefmt.Uint(c, &b.Who)
}

// forkReason encodes or decodes the reason for a fork.
func forkReason(c *wirefmt.Coder, v *Reason) {
	wirefmt.Byte(c, v)
	if *v < Proven || *v > Availability {
		c.Fail("invalid fork reason %d", *v)
	}
}

// Fields implements [wirefmt.Message].
func (m *Prepare) Fields(c *wirefmt.Coder) {
	m.Ballot.Fields(c)
	memberCount(c, &m.Expect)
	c.Bool(&m.Seeded)
}

// Fields implements [wirefmt.Message].
func (m *Promise) Fields(c *wirefmt.Coder) {
	m.Ballot.Fields(c)
	c.Bool(&m.Refused)
	m.Promised.Fields(c)
	m.Voter.Fields(c)
	m.Voted.Fields(c)
	m.Value.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Accept) Fields(c *wirefmt.Coder) {
	m.Ballot.Fields(c)
	memberCount(c, &m.Expect)
	m.Value.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Accepted) Fields(c *wirefmt.Coder) {
	m.Ballot.Fields(c)
	c.Bool(&m.Refused)
	m.Promised.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Founded) Fields(c *wirefmt.Coder) {
	m.Value.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Absorb) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	c.Array(m.From[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.Uint(c, &m.Forced)
	wirefmt.Uint(c, &m.Commands)
	c.Bool(&m.Done)
	c.Bool(&m.Lost)
}

// Fields implements [wirefmt.Message].
func (m *Verdict) Fields(c *wirefmt.Coder) {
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
func (m *Repropose) Fields(c *wirefmt.Coder) {
	c.CloneInput()
	c.Array(m.HistoryID[:])
	c.Array(m.From[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.Uint(c, &m.At)
	wirefmt.List(c, &m.Items, math.MaxInt, 4, (*ReproposedCall).Fields)
}

// Fields implements [wirefmt.Message].
func (rc *ReproposedCall) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &rc.Session)
	wirefmt.Uint(c, &rc.Number)
	if rc.Session == 0 || rc.Number == 0 {
		c.Fail("call has no session or sequence number")
	}
	rc.Item.Fields(c)
}

// Fields implements [wirefmt.Message].
func (m *Reproposed) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	c.Array(m.Of[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.Uint(c, &m.At)
}

// Fields implements [wirefmt.Message].
func (m *RecoveryRound) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	forkReason(c, &m.Reason)
	c.Bool(&m.Peek)
	wirefmt.Uint(c, &m.Known)
	uints(c, &m.Ended)
}

// Fields implements [wirefmt.Message].
func (m *RecoveryAbort) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
}

// Fields implements [wirefmt.Message].
func (m *LogReport) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Term)
	wirefmt.Uint(c, &m.Last)
	wirefmt.Uint(c, &m.Commands)
	c.Bool(&m.Refused)
}

// Fields implements [wirefmt.Message].
func (m *Fork) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Round)
	forkReason(c, &m.Reason)
	c.Bool(&m.Lossy)
}

// Fields implements [wirefmt.Message].
func (m *Farewell) Fields(c *wirefmt.Coder) { (*Removed)(m).Fields(c) }

// Fields implements [wirefmt.Message].
func (m *Expel) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	c.Array(m.Peer[:])
}

// Fields implements [wirefmt.Message].
func (m *Transfer) Fields(c *wirefmt.Coder) { (*Removed)(m).Fields(c) }
