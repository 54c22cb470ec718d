package core

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A leader with a lease serves strong reads locally. A quorum has promised not to vote for another leader for some
// time, so no other leader exists, and the leader knows all committed entries (Gray and Cheriton 1989; Ongaro,
// Consensus: Bridging Theory and Practice, §6.4.1). The promise is independent of the election timeout, which members
// shorten when they detect a failed leader. Members keep their promises whether or not they have leases enabled
// themselves.
//
// Safety: the leader sends its request at time a on its own clock. A member promises at a later time b and casts no
// vote until its own clock passes b + leaseDuration. The leader uses the lease only before a + leaseDuration -
// LeaseError. As long as the two clocks drift by at most LeaseError over leaseDuration, the lease has expired by the
// time the member may vote. Another leader needs the vote of such a member, because the quorums of configurations that
// differ by one change overlap. Three cases need extra care:
//
//   - Leadership transfer: the successor is elected immediately, and members drop their promise because the leader has
//     consented. The leader uses no lease from its consent until the end of its term, because the successor may act on
//     the consent late.
//   - Restart: a member with a durable log remains a voter, so it must keep its promise. Before its first promise it
//     records that it makes promises, and after a restart it casts no vote for leaseDuration. A volatile member comes
//     back without a vote.
//   - Suspended host: the leader's lease clock keeps running. A member's clock may stop, which only extends its
//     promise.

const (
	leaseDuration      = 500 * time.Millisecond
	leaseRenewInterval = 100 * time.Millisecond // interval between the leader's renewals
)

// MinLeaseError is the smallest Config.LeaseError that is safe while a time service slews the clocks. chronyd changes
// their rate by up to a twelfth, and Linux allows a tenth.
const MinLeaseError = leaseDuration / 5

// Lease lets the leader's driver serve strong reads without the engine. A read that starts before Until on
// Config.LeaseClock is served once Index is applied. The driver must read the clock after the read has started. The
// zero value means no lease.
type Lease struct {
	Until time.Duration
	Index uint64 // raft index, including the offset
}

// leases implements both sides of the lease protocol.
//
// Example: b leads a and c (testdata/example_leases.txt).
//
//	b -> a, c  Lease    at 10.0 s on b's clock: do not vote for another leader for half a second
//	a -> b     Leased   promised as of 10.0 s; a and b are a quorum
//	b          serves strong reads locally until 10.5 s minus LeaseError
//	b -> a, c  Lease    at 10.1 s, and so on
//
// If the responses are lost, the lease expires and reads need a round of heartbeats again. If b crashes, a does not
// vote for another leader until its half second has passed.
type leases struct {
	component
	promise promise     // this member's promise to the leader
	held    leaderLease // zero unless this member is the leader
}

// leaderLease is the leader's side of the lease.
type leaderLease struct {
	lastRequest      time.Duration            // time of the last request
	lastRequestClock time.Duration            // the same time on Config.LeaseClock
	granted          map[uint64]time.Duration // per member, Config.LeaseClock time of the last granted request
	transferring     bool                     // the leader has sent MsgTimeoutNow in this term
}

// promise is a member's promise not to vote for another leader.
type promise struct {
	until    time.Duration // expiry of the promise
	recorded bool          // a record stating that this member makes promises was submitted
	durable  bool          // that record is durable
}

// resume honors a promise that may have been made before a restart.
func (p *promise) resume(now time.Duration) {
	if p.recorded {
		p.until, p.durable = now+leaseDuration, true
	}
}

// promised reports whether a promise prevents this member from voting and campaigning.
func (ls *leases) promised() bool { return ls.now < ls.promise.until && !ls.cfg.Bugs.BreakPromises }

// onLease grants the leader's request, unless this member has just voted for another candidate.
func (ls *leases) onLease(from id.PeerID, m *wire.Lease) {
	if !ls.r.syncRaft() { // raft may have voted in a later term since the last Flush
		return
	}
	fromLeader := ls.following() && from == ls.leaderPeer() && m.Term == ls.term
	if !fromLeader {
		return
	}
	// A member pauses for a recovery only while it has no promise, and a new promise would let the leader serve reads after the fork.
	// If other voters have lost the leader, a promise would block their election.
	if ls.r.rounds.paused() || ls.r.election.doubtsLeader() {
		return
	}
	p := &ls.promise
	if !p.recorded {
		p.recorded = true
		ls.r.saveRecord(func() { ls.promise.durable = true })
	}
	if p.durable {
		p.until = ls.now + leaseDuration
		ls.send(from, &wire.Leased{HistoryID: ls.historyID, Term: m.Term, At: m.At})
	}
}

// transferContext is the context that raft sets in vote requests during a leadership transfer.
var transferContext = []byte("CampaignTransfer")

// forbidden reports whether m must be withheld from raft because it could make this member break its promise.
func (ls *leases) forbidden(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgTimeoutNow:
		// The current leader consents to a transfer, and has given up its lease.
		if m.GetFrom() == ls.lead && m.GetTerm() == ls.term {
			ls.promise.until = 0
		}
		return false
	case raftpb.MsgVote:
		if m.GetTerm() > ls.term && bytes.Equal(m.Context, transferContext) {
			// the previous term's leader consented, and it is the holder of the promise or a successor
			ls.promise.until = 0
		}
		return ls.promised()
	case raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return ls.promised()
	default:
		return false
	}
}

// renew requests a new lease from all voters if a renewal is due.
func (ls *leases) renew() {
	h := &ls.held
	if ls.cfg.LeaseClock == nil || len(ls.conf.Voters) < 2 {
		return // leases are disabled, or there is no other voter to ask
	}
	if h.transferring {
		return // the leader may not use a lease for the rest of its term, and new promises would only delay an election
	}
	if h.lastRequest > 0 && ls.now-h.lastRequest < leaseRenewInterval {
		return
	}
	h.lastRequest, h.lastRequestClock = ls.now, ls.cfg.LeaseClock()
	for _, row := range ls.table.All() {
		if row.Voter && row.ID != ls.self {
			ls.send(row.Peer, &wire.Lease{HistoryID: ls.historyID, Term: ls.term, At: uint64(h.lastRequestClock)})
		}
	}
}

// onLeased records a member's promise.
func (ls *leases) onLeased(from id.PeerID, m *wire.Leased) {
	h := &ls.held
	// A promise holds only for the term of its request. A time that this leader has not sent yet would extend the lease beyond it.
	if !ls.isLeader() || m.Term != ls.term || m.At > uint64(h.lastRequestClock) {
		return
	}
	for _, row := range ls.table.ByPeer(from) {
		if h.granted == nil {
			h.granted = make(map[uint64]time.Duration)
		}
		h.granted[row.ID] = max(h.granted[row.ID], time.Duration(m.At))
	}
}

// current returns the leader's lease, or the zero value if it has none.
func (ls *leases) current() Lease {
	h := &ls.held
	switch {
	// The driver uses the lease without the engine, so a member that has stepped down or halted must withdraw it.
	case len(h.granted) == 0 || !ls.isLeader() || ls.halted():
		return Lease{}
	case h.transferring: // the successor can be elected in spite of the promises
		return Lease{}
	case ls.muted || ls.r.rounds.paused(): // a recovery is in progress, and its fork may accept commands that this leader does not see
		return Lease{}
	case ls.suspended(): // the history serves no strong reads
		return Lease{}
	case !ls.r.leader.ownTermCommitted(): // the commit index may lack commands that an earlier leader has acknowledged
		return Lease{}
	}
	at := min(h.quorumTime(ls.self, ls.conf.Voters), h.quorumTime(ls.self, ls.conf.VotersOutgoing))
	if at == 0 || at == math.MaxInt64 {
		return Lease{} // no quorum has promised, or this member is the only voter, so no request dates the lease
	}
	return Lease{Until: at + leaseDuration - ls.cfg.LeaseError, Index: ls.r.offset + ls.commitIndex}
}

// quorumTime returns the latest time t such that a quorum of voters has granted a request sent at or after t. It
// returns zero if there is no such quorum, and the maximum duration if voters is empty.
func (l *leaderLease) quorumTime(self uint64, voters []uint64) time.Duration {
	if len(voters) == 0 {
		return math.MaxInt64
	}
	at := make([]time.Duration, 0, 8)
	for _, v := range voters {
		if v == self {
			at = append(at, math.MaxInt64)
		} else {
			at = append(at, l.granted[v])
		}
	}
	slices.SortFunc(at, func(a, b time.Duration) int { return cmp.Compare(b, a) })
	return at[len(at)/2]
}
