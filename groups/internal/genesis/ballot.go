package genesis

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Unjoined members bootstrap a history with single-decree Paxos (Lamport, Paxos Made Simple). The value is the ancestry
// of the history, and its initial voters are the members that promised. For n expected members, the quorum is Q =
// floor(n/2)+1. As long as at most 2Q-1 member incarnations take part, any two quorums intersect, so no second history
// can be bootstrapped. With n = 1, a member bootstraps alone.

// A vote may be released once all initial voters of its value are dead. A value has Q initial voters, and only they can
// start the history. If at most 2Q-1 incarnations take part and Q of them are dead, the rest are fewer than a quorum
// and cannot bootstrap anything, whether or not they remember their votes. If more incarnations take part, the
// guarantee does not hold anyway. Without the release, members that remember the vote would forever propose a history
// that can never start.

// Quorum returns the number of votes that a bootstrap with the given number of expected members requires.
func Quorum(expect int) int { return expect/2 + 1 }

// Ballot is the Paxos acceptor state of an unjoined member. The zero value has neither promised nor voted. A durable
// member must persist its Ballot.
type Ballot struct {
	Promised wire.Ballot   // highest ballot promised
	Voted    wire.Ballot   // last ballot voted in
	Value    wire.Ancestry // value of that vote
}

// HandlePrepare returns the response to a Prepare. self is the row that this member would have as an initial voter.
func (b *Ballot) HandlePrepare(m *wire.Prepare, self wire.Member) *wire.Promise {
	if m.Ballot.Less(b.Promised) {
		return &wire.Promise{Ballot: m.Ballot, Refused: true, Promised: b.Promised}
	}
	b.Promised = m.Ballot
	return &wire.Promise{Ballot: m.Ballot, Voter: self, Voted: b.Voted, Value: b.Value}
}

// HandleAccept returns the response to an Accept.
func (b *Ballot) HandleAccept(m *wire.Accept) *wire.Accepted {
	if m.Ballot.Less(b.Promised) {
		return &wire.Accepted{Ballot: m.Ballot, Refused: true, Promised: b.Promised}
	}
	b.Promised = m.Ballot
	b.Voted = m.Ballot
	b.Value = m.Value
	return &wire.Accepted{Ballot: m.Ballot}
}

// Campaign is the Paxos proposer state for one attempt to bootstrap a history.
type Campaign struct {
	Ballot  wire.Ballot
	Expect  int           // number of expected members
	Started time.Duration // engine time at which the attempt started
	Value   wire.Ancestry // proposed value; zero until a quorum has promised

	quorum   int
	promises map[id.PeerID]*wire.Promise
	votes    map[id.PeerID]bool
}

// Release discards the vote. This is safe once all initial voters of its value are dead; see the top of this file.
func (b *Ballot) Release() { b.Voted, b.Value = wire.Ballot{}, wire.Ancestry{} }

// NewCampaign starts an attempt. The member must not have used the ballot before.
func NewCampaign(ballot wire.Ballot, expect int, now time.Duration) *Campaign {
	return &Campaign{
		Ballot: ballot, Expect: expect, Started: now, quorum: Quorum(expect),
		promises: make(map[id.PeerID]*wire.Promise), votes: make(map[id.PeerID]bool),
	}
}

// Alone reports whether the proposer's own vote is a quorum.
func (c *Campaign) Alone() bool { return c.quorum == 1 }

// HandlePromise records a promise. It returns the Accept to send when a quorum has promised, and nil otherwise. The
// proposed value is the value of the highest earlier vote. If there was no vote, newValue creates it from the members
// that promised.
func (c *Campaign) HandlePromise(from id.PeerID, m *wire.Promise, newValue func(voters []wire.Member) wire.Ancestry) *wire.Accept {
	if m.Ballot != c.Ballot || m.Refused || !c.Value.HistoryID.IsZero() || m.Voter.ID == 0 || m.Voter.Peer != from {
		return nil
	}
	c.promises[from] = m
	if len(c.promises) < c.quorum {
		return nil
	}
	var highest wire.Ballot
	var voters []wire.Member
	for _, p := range c.promises {
		voters = append(voters, p.Voter)
		if highest.Less(p.Voted) && !p.Value.HistoryID.IsZero() {
			highest, c.Value = p.Voted, p.Value
		}
	}
	if c.Value.HistoryID.IsZero() {
		slices.SortFunc(voters, func(a, b wire.Member) int { return a.Peer.Compare(b.Peer) })
		c.Value = newValue(voters)
	}
	return &wire.Accept{Ballot: c.Ballot, Expect: c.Expect, Value: c.Value}
}

// HandleAccepted records a vote and reports whether the value is chosen.
func (c *Campaign) HandleAccepted(from id.PeerID, m *wire.Accepted) bool {
	if m.Ballot != c.Ballot || m.Refused || c.Value.HistoryID.IsZero() {
		return false
	}
	c.votes[from] = true
	return len(c.votes) >= c.quorum
}
