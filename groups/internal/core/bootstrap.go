package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// ballotTimeout limits the duration of a bootstrap ballot. The next ballot starts after one to two times this timeout.
const campaignPatience = time.Second

// bootstrapper runs the vote on the first history, so that members that expect each other bootstrap only one history.
// The vote is single-decree Paxos; see package genesis. A member with a durable log stores its promises in its record.
// All fields except lastRound are cleared when the member enters a history.
//
// Example: a, b and c are new and expect three members. b has the lowest rank (testdata/example_founding.txt).
//
//	b -> a, c  Prepare    b's ballot 1 asks for promises and earlier votes
//	a, c -> b  Promise    no earlier votes; lower ballots will be rejected
//	b -> a, c  Accept     a history with b and c as voters: c promised first, and two of three are a quorum
//	a, c -> b  Accepted   a and c will propose no other history
//	b -> a, c  Founded    b and c start the history, and b is elected
//	a -> b     Join       a joins like any later member
//
// If a message is lost, b starts a higher ballot after one to two seconds, unless the next member in rank has done so.
// If Founded is lost, b resends it in response to c's hello. If b crashes after Accept, the next proposer learns of the
// vote from the promises and proposes the same history.
type founding struct {
	part
	tries   uint64            // round of this member's last ballot
	ballot  genesis.Ballot    // this member's promise and vote
	bound   binding           // state of the history that it voted for
	try     *genesis.Campaign // this member's ballot in progress, or nil
	nextTry time.Duration     // earliest time of the next ballot
}

// reset clears all state except lastRound.
func (b *founding) reset() { *b = founding{part: b.part, tries: b.tries} }

// startBallot starts a ballot unless one is in progress.
func (b *founding) begin() {
	if b.try != nil && b.now-b.try.Began < campaignPatience || b.now < b.nextTry || b.cfg.HasSeed && !b.r.seeding.ready() {
		return
	}
	b.tries = max(b.tries, b.ballot.Promised.Round) + 1
	ballot := wire.Ballot{Round: b.tries, Who: b.cfg.BootNonce}
	expect := b.expected()
	b.try = genesis.NewCampaign(ballot, expect, b.now)
	b.nextTry = b.now + campaignPatience + time.Duration(b.rng.Int64N(int64(campaignPatience)))
	m, try := &wire.Prepare{Ballot: ballot, Expect: expect, Seeded: b.cfg.HasSeed}, b.try
	mine := b.ballot.Prepare(m, b.voter())
	// Send the ballot only once it is durable, so that its number is not reused after a restart.
	b.pledge(try, func() {
		if b.try == try {
			b.askVoters(try, m)
			b.onPromise(b.cfg.Self, mine)
		}
	})
}

// expected returns the number of members that a bootstrap expects, which is the maximum over this member and its
// unjoined peers. Members with different settings therefore bootstrap a single history as long as they are connected.
func (b *founding) expected() int {
	n := b.r.bootstrap.wanted.Expect
	for _, p := range b.peers {
		if p.up && p.hello != nil && p.hello.HistoryID.IsZero() {
			n = max(n, p.hello.Expect)
		}
	}
	if b.ballot.Voted != (wire.Ballot{}) {
		n = max(n, b.ballot.Value.Policy.Expect)
	}
	return n
}

// initialPolicy returns the policy for a history that this member bootstraps with the given number of expected members.
func (b *founding) foundingPolicy(expect int) Policy {
	p := b.r.bootstrap.wanted
	p.Expect = expect
	return p
}

// sendToVoters sends a ballot message to all peers that may vote. A member that needs no other vote sends nothing. A
// vote binds the voter, so if the proposer left before the voter had joined, the voter could never bootstrap another
// history.
func (b *founding) askVoters(try *genesis.Campaign, m wire.Message) {
	if try.Alone() {
		return
	}
	for _, who := range b.bonded() {
		if h := b.peers[who].hello; h != nil && h.HistoryID.IsZero() && h.Preference != member.Observer {
			b.send(who, m)
		}
	}
}

// mayVote reports whether this member may vote in another member's ballot that expects the given number of members. It
// may not if it expects a larger quorum, because the remaining members could bootstrap a second history.
func (b *founding) mayVote(expect int) bool {
	return genesis.Quorum(expect) >= max(2, genesis.Quorum(b.r.bootstrap.wanted.Expect)) && b.historyID.IsZero() && b.cfg.Preference != Observer && !b.r.bootstrap.heldBack()
}

// persistBallot runs do once the changed ballot state is durable. try is this member's own ballot, or nil for another
// member's ballot.
func (b *founding) pledge(try *genesis.Campaign, do func()) {
	if try != nil && try.Alone() || b.cfg.Bugs.ForgetBallot {
		do() // nothing was promised to another member
		return
	}
	b.r.keepRecord(func() {
		if b.historyID.IsZero() {
			do()
		}
	})
}

// onPrepare promises to take part in another member's ballot, unless a higher ballot was promised.
func (b *founding) onPrepare(from id.PeerID, m *wire.Prepare) {
	if b.r.leaving.asked || !b.mayVote(m.Expect) || b.cfg.HasSeed && !m.Seeded {
		return
	}
	promise := b.ballot.Prepare(m, b.voter())
	if promise.Refused {
		b.send(from, promise)
		return
	}
	b.pledge(nil, func() { b.send(from, promise) })
}

// onPromise counts the promises for this member's ballot and proposes a history once it has a quorum.
func (b *founding) onPromise(from id.PeerID, m *wire.Promise) {
	if !b.historyID.IsZero() || b.try == nil {
		return
	}
	if m.Refused {
		b.refused(m.Ballot, m.Promised)
		return
	}
	e := b.try.Promise(from, m, func(voters []wire.Member) wire.Ancestry {
		if b.cfg.HasSeed {
			return b.r.seeding.state.Ancestry
		}
		return wire.Ancestry{HistoryID: b.newHistoryID(), Founders: voters, Policy: b.foundingPolicy(b.try.Expect)}
	})
	if e == nil {
		return
	}
	mine, try := b.ballot.Accept(e), b.try
	b.askVoters(try, e)
	b.bind()
	b.pledge(try, func() {
		if b.try == try {
			b.onAccepted(b.cfg.Self, mine)
		}
	})
}

// onRejected abandons this member's ballot in favor of a higher ballot.
func (b *founding) refused(mine, other wire.Ballot) {
	if b.try != nil && b.try.Ballot == mine {
		b.tries = max(b.tries, min(other.Round, mine.Round+roundJumpMost))
		b.try = nil
	}
}

// maxRoundJump limits how far another member can advance the round number, so that no peer can exhaust the numbers.
const roundJumpMost = 1 << 20

// onAccept votes for the history that another member proposes.
func (b *founding) onAccept(from id.PeerID, m *wire.Accept) {
	if b.r.leaving.asked || !b.mayVote(m.Expect) || !validAncestry(&m.Value) {
		return
	}
	vote := b.ballot.Accept(m)
	if vote.Refused {
		b.send(from, vote)
		return
	}
	b.bind()
	b.pledge(nil, func() { b.send(from, vote) })
}

// onAccepted counts the votes for this member's proposal and starts the history once it has a quorum.
func (b *founding) onAccepted(from id.PeerID, m *wire.Accepted) {
	if !b.historyID.IsZero() || b.try == nil {
		return
	}
	if m.Refused {
		b.refused(m.Ballot, m.Promised)
		return
	}
	if !b.try.Accepted(from, m) {
		return
	}
	ancestry := b.try.Value
	for _, who := range b.bonded() {
		if h := b.peers[who].hello; h != nil && h.HistoryID.IsZero() {
			b.send(who, &wire.Founded{Value: ancestry})
		}
	}
	b.onFounded(b.cfg.Self, &wire.Founded{Value: ancestry})
	if b.rn != nil {
		b.rn.Campaign()
	}
}

// onFounded starts the history if this member is one of its initial voters. Other members join it later.
func (b *founding) onFounded(from id.PeerID, m *wire.Founded) {
	o := &m.Value
	if !b.historyID.IsZero() {
		b.r.forking.hearBeginning(from, o)
		return
	}
	if !validAncestry(o) || b.isGone(o.HistoryID) || b.r.leaving.asked {
		return
	}
	mine := func(f wire.Member) bool { return f.ID == b.self && f.Peer == b.cfg.Self }
	if !slices.ContainsFunc(o.Founders, mine) {
		return
	}
	if o.Seeded() {
		b.r.seeding.start(*o)
	} else {
		b.r.start(*o)
	}
	b.r.hellos.announce()
}

// validAncestry reports whether o describes a valid start of a history.
func validAncestry(o *wire.Ancestry) bool { return o.Policy.Valid() && validFounding(o) }

// validInitialVoters is like validAncestry but ignores the policy.
func validFounding(o *wire.Ancestry) bool {
	if o.HistoryID.IsZero() || len(o.Founders) == 0 {
		return false
	}
	seen := make(map[uint64]bool)
	for _, f := range o.Founders {
		if !validMember(f.ID) || seen[f.ID] {
			return false
		}
		seen[f.ID] = true
	}
	return true
}

// A vote is binding: a member that voted for a history proposes that history in every later ballot. If all of its
// initial voters are dead, the history can never start, and the vote is released; package genesis explains why that is
// safe. An initial voter is dead if its node restarted without its log, if it sent a Farewell, or if its process is
// known to have exited. Neither silence nor a mere change of member ID is proof.
//
// A seeded history is different. It has a single initial voter and accepts no commands until a bootstrap quorum has
// joined it; see seed.go. While that many members are unjoined, it therefore holds no data that the others lack. The
// vote is released if the initial voter is silent, or if it is connected but does not start the history, for example
// because it lost the seed in a restart. If the history starts after all, it merges with the next one.

// seededVoteTimeout is how long a vote for a seeded history stays binding while its initial voter is not seen in a
// history.
const seededSilence = 5 * time.Second

// voteState tracks the history that this member voted for.
type binding struct {
	of   wire.HistoryID
	at   time.Duration   // time of the first vote for it
	over map[uint64]bool // member IDs of the initial voters that are dead
	seen time.Duration   // last time an initial voter was reachable (and in a history, if the history is seeded)
}

// recordVote records that this member has just voted.
func (b *founding) bind() {
	if g := b.ballot.Value.HistoryID; g != b.bound.of {
		b.bound = binding{of: g, at: b.now}
	}
	b.statusChanged()
}

// markDead records that an initial voter is dead.
func (b *founding) founderOver(member uint64) {
	if b.bound.over == nil {
		b.bound.over = make(map[uint64]bool)
	}
	b.bound.over[member] = true
}

// releaseVote releases the vote if no initial voter is left to start the history. It reports whether it did.
func (b *founding) releaseVote() bool {
	v := &b.ballot.Value
	if b.ballot.Voted == (wire.Ballot{}) {
		return false
	}
	lost := max(b.bound.at, b.bound.seen, b.r.bootstrap.unjoinedSince) + seededSilence
	for i := range v.Founders {
		f := &v.Founders[i]
		p := b.peers[f.Peer]
		switch {
		case p != nil && p.up && p.hello != nil && p.hello.Nonce == f.Nonce && !(v.Seeded() && p.hello.HistoryID.IsZero()):
			b.bound.seen = b.now
		case v.Seeded() && b.now >= lost:
			b.founderOver(f.ID)
		case b.over[f.Nonce] && !f.Durable:
			b.founderOver(f.ID)
		case f.Peer == b.cfg.Self && f.Nonce != b.cfg.BootNonce:
			b.founderOver(f.ID)
		// The bond must be newer than the vote, because an older bond may lead to an earlier run of the voter's node.
		case p != nil && p.up && p.since > b.bound.at && p.hello != nil && p.hello.Nonce != f.Nonce:
			b.founderOver(f.ID)
		}
	}
	if slices.ContainsFunc(v.Founders, func(f wire.Member) bool { return !b.bound.over[f.ID] }) {
		return false
	}
	if b.try != nil && b.try.Value.HistoryID == v.HistoryID {
		b.try = nil
	}
	b.ballot.Release()
	b.statusChanged()
	return true
}

// onFarewell handles a Farewell that arrives while this member is unjoined.
func (b *founding) founderFarewell(from id.PeerID, m *wire.Farewell) {
	for _, f := range b.ballot.Value.Founders {
		if f.ID == m.Member && f.Peer == from {
			b.founderOver(f.ID)
		}
	}
}

// sendFarewell notifies all peers that this member is stopping permanently.
func (b *founding) sayFarewell() {
	if b.fatal != nil || !b.r.leaving.goes() || b.rn == nil && b.ballot.Promised == (wire.Ballot{}) {
		return
	}
	for _, who := range b.bonded() {
		b.send(who, &wire.Farewell{HistoryID: b.historyID, Member: b.self})
	}
}

// whyBound returns a status reason that names the initial voters that keep the vote binding, or an empty string.
func (b *founding) whyBound() string {
	if b.ballot.Voted == (wire.Ballot{}) {
		return ""
	}
	var lost []string
	for _, f := range b.ballot.Value.Founders {
		if f.Peer != b.cfg.Self && !b.bondedWith(f.Peer) && !b.bound.over[f.ID] {
			lost = append(lost, b.cfg.PeerName(f.Peer))
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return fmt.Sprintf("this member has voted for a history that may have been bootstrapped on %s, which is unreachable; "+
		"restart that node or, if it is permanently lost, leave the group on this node and join it again", strings.Join(lost, " and "))
}
