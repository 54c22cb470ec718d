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
const ballotTimeout = time.Second

// ballotWrites is the number of consecutive writes in a ballot: the proposer's promise, the other promises, and the votes.
const ballotWrites = 3

// bootstrapper runs the vote on the first history, so that members that expect each other bootstrap only one history.
// The vote is single-decree Paxos; see package genesis. A member with a durable log stores its promises in its record.
// All fields except lastRound are cleared when the member enters a history.
//
// Example: a, b and c are new and expect three members. b has the lowest rank (testdata/example_bootstrap.txt).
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
type bootstrapper struct {
	component
	lastRound    uint64            // round of this member's last ballot
	ballot       genesis.Ballot    // this member's promise and vote
	vote         voteState         // state of the history that it voted for
	campaign     *genesis.Campaign // this member's ballot in progress, or nil
	nextCampaign time.Duration     // earliest time of the next ballot
	claim        claim
	deferred     *deferredPrepare // nil if there is none
}

// deferredPrepare is the latest Prepare that this member could not vote on. Its obstacles often end a few milliseconds after those
// of the proposer, whose next ballot would start only after a second.
type deferredPrepare struct {
	from    id.PeerID
	message *wire.Prepare
	until   time.Duration
}

// reset clears all state except lastRound.
func (b *bootstrapper) reset() { *b = bootstrapper{component: b.component, lastRound: b.lastRound} }

// startBallot starts a ballot unless one is in progress.
func (b *bootstrapper) startBallot() {
	timeout := b.responseTimeout(ballotTimeout)
	var writes time.Duration // the duration of a write may have been unknown at the start of the ballot
	if b.nextCampaign != 0 {
		writes = ballotWrites * delayFactor * b.r.groupSync()
	}
	if b.campaign != nil && b.now-b.campaign.Started < timeout+writes {
		return
	}
	// A seeded ballot proposes the history of the seed, so the seed must be written first. A claim would block the other members
	// while this member waits.
	if b.now < b.nextCampaign+writes || (b.cfg.HasSeed && !b.r.seeder.ready()) {
		b.withdrawClaim()
		return
	}
	granted := b.acquireClaim()
	if !granted {
		return
	}
	b.lastRound = max(b.lastRound, b.ballot.Promised.Round) + 1
	ballot := wire.Ballot{Round: b.lastRound, Who: b.cfg.BootNonce}
	expect := b.expected()
	b.campaign = genesis.NewCampaign(ballot, expect, b.now)
	b.nextCampaign = b.now + timeout + time.Duration(b.rng.Int64N(int64(timeout)))
	m, try := &wire.Prepare{Ballot: ballot, Expect: expect, Seeded: b.cfg.HasSeed}, b.campaign
	mine := b.ballot.HandlePrepare(m, b.selfMember())
	// Send the ballot only once it is durable, so that its number is not reused after a restart.
	b.persistBallot(try, func() {
		if b.campaign == try {
			b.sendToVoters(try, m)
			b.onPromise(b.cfg.Self, mine)
		}
	})
}

// expected returns the number of members that a bootstrap expects, which is the maximum over this member and its
// unjoined peers. Members with different settings therefore bootstrap a single history as long as they are connected.
func (b *bootstrapper) expected() int {
	n := b.r.joiner.initialPolicy.Expect
	for _, p := range b.peers {
		if p.unjoined() {
			n = max(n, p.hello.Expect)
		}
	}
	if b.ballot.Voted != (wire.Ballot{}) {
		n = max(n, b.ballot.Value.Policy.Expect)
	}
	return n
}

// initialPolicy returns the policy for a history that this member bootstraps with the given number of expected members.
func (b *bootstrapper) initialPolicy(expect int) Policy {
	p := b.r.joiner.initialPolicy
	p.Expect = expect
	return p
}

// sendToVoters sends a ballot message to all peers that may vote. A member that needs no other vote sends nothing. A
// vote binds the voter, so if the proposer left before the voter had joined, the voter could never bootstrap another
// history.
func (b *bootstrapper) sendToVoters(try *genesis.Campaign, m wire.Message) {
	if try.Alone() {
		return
	}
	for _, peerID := range b.bonded() {
		if p := b.peers[peerID]; p.unjoined() && p.hello.Preference != member.Observer {
			b.send(peerID, m)
		}
	}
}

// mayVote reports whether this member may vote in another member's ballot that expects the given number of members.
func (b *bootstrapper) mayVote(expect int) bool {
	// A vote can make this member an initial voter, so it must be free to join the history and to stay in it.
	if b.r.departure.active || !b.historyID.IsZero() || b.cfg.Preference == Observer {
		return false
	}
	// If this member expects a larger quorum, the remaining members could bootstrap a second history. A proposer that is a quorum by
	// itself needs no vote; see sendToVoters.
	if genesis.Quorum(expect) < max(2, genesis.Quorum(b.r.joiner.initialPolicy.Expect)) {
		return false
	}
	// A new history would overwrite the log that a removed member has retained, which may be the last copy of the data.
	return b.r.joiner.retained == nil && !b.r.joiner.bootstrapBlocked()
}

// persistBallot runs do once the changed ballot state is durable. try is this member's own ballot, or nil for another
// member's ballot.
func (b *bootstrapper) persistBallot(try *genesis.Campaign, do func()) {
	if (try != nil && try.Alone()) || b.cfg.Bugs.ForgetBallot {
		do() // nothing was promised to another member
		return
	}
	b.r.saveRecord(func() {
		if b.historyID.IsZero() {
			do()
		}
	})
}

// onPrepare promises to take part in another member's ballot, unless a higher ballot was promised.
func (b *bootstrapper) onPrepare(from id.PeerID, m *wire.Prepare) {
	if !b.mayVote(m.Expect) {
		b.deferred = &deferredPrepare{from, m, b.now + ballotTimeout}
		return
	}
	// A history that starts empty, or from another backup than the chosen one, would discard the data that the members have.
	if (b.cfg.HasSeed && !m.Seeded) || !b.r.joiner.mayPropose(from) {
		return
	}
	promise := b.ballot.HandlePrepare(m, b.selfMember())
	if promise.Refused {
		b.send(from, promise)
		return
	}
	b.nextCampaign = max(b.nextCampaign, b.now+b.responseTimeout(rankDelay)) // a competing ballot would abort this one
	b.persistBallot(nil, func() { b.send(from, promise) })
}

// retryPrepare handles the deferred Prepare if this member may vote now.
func (b *bootstrapper) retryPrepare() {
	if d := b.deferred; d != nil && b.now < d.until && b.bondedWith(d.from) && b.mayVote(d.message.Expect) {
		b.deferred = nil
		b.onPrepare(d.from, d.message)
	}
}

// onPromise counts the promises for this member's ballot and proposes a history once it has a quorum.
func (b *bootstrapper) onPromise(from id.PeerID, m *wire.Promise) {
	if !b.historyID.IsZero() || b.campaign == nil {
		return
	}
	if m.Refused {
		b.onRejected(m.Ballot, m.Promised)
		return
	}
	e := b.campaign.HandlePromise(from, m, func(voters []wire.Member) wire.Ancestry {
		if b.cfg.HasSeed {
			return b.r.seeder.state.Ancestry
		}
		return wire.Ancestry{HistoryID: b.newHistoryID(), Founders: voters, Policy: b.initialPolicy(b.campaign.Expect)}
	})
	if e == nil {
		return
	}
	mine, try := b.ballot.HandleAccept(e), b.campaign
	b.sendToVoters(try, e)
	b.recordVote()
	b.persistBallot(try, func() {
		if b.campaign == try {
			b.onAccepted(b.cfg.Self, mine)
		}
	})
}

// onRejected abandons this member's ballot in favor of a higher ballot.
func (b *bootstrapper) onRejected(mine, other wire.Ballot) {
	if b.campaign != nil && b.campaign.Ballot == mine {
		b.lastRound = max(b.lastRound, min(other.Round, mine.Round+maxRoundJump))
		b.campaign = nil
	}
}

// maxRoundJump limits how far another member can advance the round number, so that no peer can exhaust the numbers.
const maxRoundJump = 1 << 20

// onAccept votes for the history that another member proposes.
func (b *bootstrapper) onAccept(from id.PeerID, m *wire.Accept) {
	if !b.mayVote(m.Expect) || !validAncestry(&m.Value) {
		return
	}
	vote := b.ballot.HandleAccept(m)
	if vote.Refused {
		b.send(from, vote)
		return
	}
	b.recordVote()
	b.persistBallot(nil, func() { b.send(from, vote) })
}

// onAccepted counts the votes for this member's proposal and starts the history once it has a quorum.
func (b *bootstrapper) onAccepted(from id.PeerID, m *wire.Accepted) {
	if !b.historyID.IsZero() || b.campaign == nil {
		return
	}
	if m.Refused {
		b.onRejected(m.Ballot, m.Promised)
		return
	}
	if !b.campaign.HandleAccepted(from, m) {
		return
	}
	ancestry := b.campaign.Value
	for _, peerID := range b.bonded() {
		if b.peers[peerID].unjoined() {
			b.send(peerID, &wire.Founded{Value: ancestry})
		}
	}
	b.onFounded(b.cfg.Self, &wire.Founded{Value: ancestry})
	if b.inHistory() {
		b.rn.Campaign()
	}
}

// onFounded starts the history if this member is one of its initial voters. Other members join it later.
func (b *bootstrapper) onFounded(from id.PeerID, m *wire.Founded) {
	o := &m.Value
	if !b.historyID.IsZero() {
		b.r.forker.onAncestry(from, o)
		return
	}
	// A late message must not restart a history that has merged into another, or add a voter that is about to stop.
	if !validAncestry(o) || b.hasEnded(o.HistoryID) || b.r.departure.active {
		return
	}
	mine := func(f wire.Member) bool { return f.ID == b.self && f.Peer == b.cfg.Self }
	if !slices.ContainsFunc(o.Founders, mine) {
		return
	}
	if o.Seeded() {
		b.r.seeder.start(*o)
	} else {
		b.r.start(*o)
	}
	b.r.hellos.announce()
}

// validAncestry reports whether o describes a valid start of a history.
func validAncestry(o *wire.Ancestry) bool { return o.Policy.Valid() && validInitialVoters(o) }

// validInitialVoters is like validAncestry but ignores the policy.
func validInitialVoters(o *wire.Ancestry) bool {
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
const seededVoteTimeout = 5 * time.Second

// voteState tracks the history that this member voted for.
type voteState struct {
	history  wire.HistoryID
	at       time.Duration   // time of the first vote for it
	dead     map[uint64]bool // member IDs of the initial voters that are dead
	lastSeen time.Duration   // last time an initial voter was reachable (and in a history, if the history is seeded)
}

// recordVote records that this member has just voted.
func (b *bootstrapper) recordVote() {
	if g := b.ballot.Value.HistoryID; g != b.vote.history {
		b.vote = voteState{history: g, at: b.now}
	}
	b.statusChanged()
}

// markDead records that an initial voter is dead.
func (b *bootstrapper) markDead(member uint64) {
	if b.vote.dead == nil {
		b.vote.dead = make(map[uint64]bool)
	}
	b.vote.dead[member] = true
}

// releaseVote releases the vote if no initial voter is left to start the history. It reports whether it did.
func (b *bootstrapper) releaseVote() bool {
	v := &b.ballot.Value
	if b.ballot.Voted == (wire.Ballot{}) {
		return false
	}
	lost := max(b.vote.at, b.vote.lastSeen, b.r.joiner.unjoinedSince) + b.r.durableTimeout(seededVoteTimeout)
	for i := range v.Founders {
		f := &v.Founders[i]
		p := b.peers[f.Peer]
		sameRun := p.introduced() && p.hello.Nonce == f.Nonce // a restart without the log changes the nonce
		seedUnused := v.Seeded() && p.unjoined()              // the voter may have lost the seed, and then never starts the history
		switch {
		case sameRun && !seedUnused:
			b.vote.lastSeen = b.now
		case v.Seeded() && b.now >= lost:
			b.markDead(f.ID)
		case b.exited[f.Nonce] && !f.Durable: // a durable voter may restart with its vote
			b.markDead(f.ID)
		case f.Peer == b.cfg.Self && f.Nonce != b.cfg.BootNonce: // an earlier run of this node
			b.markDead(f.ID)
		// The bond must be newer than the vote, because an older bond may lead to an earlier run of the voter's node.
		case p.introduced() && !sameRun && p.upSince > b.vote.at:
			b.markDead(f.ID)
		}
	}
	if slices.ContainsFunc(v.Founders, func(f wire.Member) bool { return !b.vote.dead[f.ID] }) {
		return false
	}
	if b.campaign != nil && b.campaign.Value.HistoryID == v.HistoryID {
		b.campaign = nil
	}
	b.ballot.Release()
	b.statusChanged()
	return true
}

// onFarewell handles a Farewell that arrives while this member is unjoined.
func (b *bootstrapper) onFarewell(from id.PeerID, m *wire.Farewell) {
	for _, f := range b.ballot.Value.Founders {
		if f.ID == m.Member && f.Peer == from {
			b.markDead(f.ID)
		}
	}
}

// sendFarewell notifies all peers that this member is stopping permanently.
func (b *bootstrapper) sendFarewell() {
	// Peers take a Farewell as proof that this member is dead. A member that only shuts down or has failed may return with its log.
	if b.fatal != nil || !b.r.departure.isLeaving() {
		return
	}
	// No peer waits for a member that has neither joined a history nor taken part in a ballot.
	if !b.inHistory() && b.ballot.Promised == (wire.Ballot{}) {
		return
	}
	for _, peerID := range b.bonded() {
		b.send(peerID, &wire.Farewell{HistoryID: b.historyID, Member: b.self})
	}
}

// whyBound returns a status reason that names the initial voters that keep the vote binding, or an empty string.
func (b *bootstrapper) whyBound() string {
	if b.ballot.Voted == (wire.Ballot{}) {
		return ""
	}
	var lost []string
	for _, f := range b.ballot.Value.Founders {
		unreachable := f.Peer != b.cfg.Self && !b.bondedWith(f.Peer)
		if unreachable && !b.vote.dead[f.ID] {
			lost = append(lost, b.cfg.PeerName(f.Peer))
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return fmt.Sprintf("this member has voted for a history that may have been bootstrapped on %s, which is unreachable; "+
		"restart that node or, if it is permanently lost, leave the group on this node and join it again", strings.Join(lost, " and "))
}
