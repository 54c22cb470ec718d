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

// campaignPatience is how long a try to found a history may take, and about how long the next one waits.
const campaignPatience = time.Second

// founding is the vote on the first history, so that members that expect each other found one and not several. It is a
// ballot of Paxos, see package genesis. What a member has promised it keeps in its record, if it has a durable log. All
// but tries is dropped when the member is in a history.
//
// Example: a, b and c are new and expect three members. b has the lowest rank (testdata/example_founding.txt).
//
//	b -> a, c  Prepare    ballot 1 of b: who votes, and has any of you voted before?
//	a, c -> b  Promise    no, and no more in lower ballots
//	b -> a, c  Accept     this history, with b and c as voters: c's promise came first, and two of three are enough
//	a, c -> b  Accepted   from now on a and c propose no other history
//	b -> a, c  Founded    b and c begin the history, and b is elected
//	a -> b     Join       a joins it like any later member
//
// If a step is lost b begins a higher ballot after one to two seconds, unless the next in rank has. If Founded is lost,
// c gets it again when it says hello. If b dies after Accept, the next one to try learns of the vote from the promises
// and proposes the same history.
type founding struct {
	part
	tries   uint64            // round of the last ballot of this member
	ballot  genesis.Ballot    // what it has promised, and voted for
	bound   binding           // by the vote in ballot
	try     *genesis.Campaign // this member's ballot, nil if none is under way
	nextTry time.Duration     // not before
}

// reset forgets all but the number of tries.
func (b *founding) reset() { *b = founding{part: b.part, tries: b.tries} }

// begin begins a ballot, unless one is under way.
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
	// No peer hears of the ballot before it is safe, so that no later life uses its number again.
	b.pledge(try, func() {
		if b.try == try {
			b.askVoters(try, m)
			b.onPromise(b.cfg.Self, mine)
		}
	})
}

// expected returns how many members a founding counts on: as many as any member expects that is here and in no history.
// Members that were started with different numbers so found one history as long as they see each other.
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

// foundingPolicy is what this member writes into the log of a history that it founds, which counts on so many members.
func (b *founding) foundingPolicy(expect int) Policy {
	p := b.r.bootstrap.wanted
	p.Expect = expect
	return p
}

// askVoters sends a step of a ballot to all that may vote. A founder that needs no other vote asks for none: a vote
// binds the voter to what it voted for, and a founder that left before the voter had joined would keep it from ever
// founding anything else.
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

// mayVote reports whether this member can take part in another's founding, which counts on so many members. Where this
// one expects more it does not: they might found another history.
func (b *founding) mayVote(expect int) bool {
	return genesis.Quorum(expect) >= max(2, genesis.Quorum(b.r.bootstrap.wanted.Expect)) && b.historyID.IsZero() && b.cfg.Preference != Observer && !b.r.bootstrap.heldBack()
}

// pledge does what follows from a change of the ballot, once a durable member will remember it. try is the member's
// own, nil if another one asked.
func (b *founding) pledge(try *genesis.Campaign, do func()) {
	if try != nil && try.Alone() || b.cfg.Bugs.ForgetBallot {
		do() // there is no promise to another member
		return
	}
	b.r.keepRecord(func() {
		if b.historyID.IsZero() {
			do()
		}
	})
}

// onPrepare promises to take part in the ballot of another member, if there was no higher one.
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

// onPromise counts who takes part in this member's ballot, and proposes a history once that is a majority.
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

// refused gives up a ballot in favour of a higher one.
func (b *founding) refused(mine, other wire.Ballot) {
	if b.try != nil && b.try.Ballot == mine {
		b.tries = max(b.tries, min(other.Round, mine.Round+roundJumpMost))
		b.try = nil
	}
}

// roundJumpMost bounds what a member believes of another's rounds, so that none can use up all numbers.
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

// onAccepted counts the votes for this member's history, and founds it once they are a majority.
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

// onFounded begins as a founder. Others join when they hear of the history.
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

// validAncestry reports whether a history can begin like this.
func validAncestry(o *wire.Ancestry) bool { return o.Policy.Valid() && validFounding(o) }

// validFounding is validAncestry without the policy.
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

// A vote binds: a member that voted for a history proposes that one in each later ballot. If the lives of all of its
// founders have ended it can never begin, and the vote is released; see package genesis for why that is sound. A life
// has ended when its node came back in another one, without its log, when it said farewell, or when its process is
// known to have ended. Silence proves nothing, nor does a member that merely changed its id.
//
// It is otherwise with a history that begins with a state: it has one founder, and takes no command before as many
// members joined it as a founding takes, see seed.go. So while that many members are in no history it holds nothing
// that others lack, and the vote for it is released when the founder is silent, or is there and does not begin it: it
// may have lost the state when it was restarted. If the history begins after all it merges with the next one.

// seededSilence is for how long the founder of such a history must not have been seen in it.
const seededSilence = 5 * time.Second

// binding is what this member knows of the history that it voted for.
type binding struct {
	of   wire.HistoryID
	at   time.Duration   // of the first vote for it
	over map[uint64]bool // founders, by member, whose lives are over
	seen time.Duration   // last moment at which a founder was reachable; for a history that begins with a state: in that or another one
}

// bind notes that this member has just voted.
func (b *founding) bind() {
	if g := b.ballot.Value.HistoryID; g != b.bound.of {
		b.bound = binding{of: g, at: b.now}
	}
	b.statusChanged()
}

// founderOver notes that the life of a founder has ended.
func (b *founding) founderOver(member uint64) {
	if b.bound.over == nil {
		b.bound.over = make(map[uint64]bool)
	}
	b.bound.over[member] = true
}

// releaseVote releases the vote if no founder is left that could begin what it is for. It reports whether it did.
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
		// The bond must be younger than the vote: an older one may be with a life before that of the founder.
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

// founderFarewell hears of the end of a life while this member is in no history.
func (b *founding) founderFarewell(from id.PeerID, m *wire.Farewell) {
	for _, f := range b.ballot.Value.Founders {
		if f.ID == m.Member && f.Peer == from {
			b.founderOver(f.ID)
		}
	}
}

// sayFarewell tells the others, when this engine ends for good, that its life has ended.
func (b *founding) sayFarewell() {
	if b.fatal != nil || !b.r.leaving.goes() || b.rn == nil && b.ballot.Promised == (wire.Ballot{}) {
		return
	}
	for _, who := range b.bonded() {
		b.send(who, &wire.Farewell{HistoryID: b.historyID, Member: b.self})
	}
}

// whyBound says which founders keep a vote from being released; empty if nothing does.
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
