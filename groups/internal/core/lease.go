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

// A leader with a lease answers strong reads by itself: a majority has promised to vote for no other leader for some
// time, so there is none, and the leader knows all that is committed (Gray and Cheriton 1989; Ongaro, Consensus:
// Bridging Theory and Practice, §6.4.1). The promise is a rule of its own and not the election timeout, which members
// cut short when they see that a leader is gone. Members keep it whether they were started with leases or not.
//
// Safety. The leader asks at a, by its own clock. A member promises at b, which is later, and casts no vote before its
// own clock has passed b + leaseTime. The leader uses the lease before a + leaseTime - LeaseError. So as long as the
// two clocks differ by no more than LeaseError in how long leaseTime is, the lease is over when the member may vote.
// Another leader needs such a member's vote, since majorities of configurations one change apart overlap. Three cases
// need more than that:
//
//   - Leadership that is handed over: the successor is elected at once, with the leader's consent, for which members
//     break the promise. The leader uses no lease from the moment on at which it consents until the end of its term, as
//     the successor may act on that late.
//   - Restarts: a member with a durable log keeps its vote, so it must keep its promise. It writes down that it makes
//     promises before the first, and when it starts again casts no vote for leaseTime. Other members come back without
//     a vote.
//   - Suspended machines: the leader's clock runs on meanwhile. The clock of a member may stop; then it keeps the
//     promise for longer.

const (
	leaseTime  = 500 * time.Millisecond
	leaseEvery = 100 * time.Millisecond // the leader asks for the next one
)

// MinLeaseError is the least Config.LeaseError that holds while a time service corrects the clocks. chronyd lets them
// run up to a twelfth too fast or too slow, and Linux a tenth.
const MinLeaseError = leaseTime / 5

// Lease lets the driver of a leader answer strong reads without the engine: a read that begins before Until, by
// Config.LeaseClock, is served once Index is applied. The driver reads the clock after the read has begun. The zero
// value is no lease.
type Lease struct {
	Until time.Duration
	Index uint64 // raft index, with offset
}

// leases is what members promise their leader, and what a leader makes of it.
//
// Example: b leads a and c (testdata/example_leases.txt).
//
//	b -> a, c  Lease    at 10.0 s by b's clock: vote for no other leader for half a second
//	a -> b     Leased   promised, as of 10.0 s; with b itself that is a majority
//	b          answers strong reads by itself until 10.5 s, less LeaseError
//	b -> a, c  Lease    at 10.1 s, and so on
//
// If the answers are lost the lease ends, and reads take a round of heartbeats again. If b dies, a votes for no other
// leader before its half second is over.
type leases struct {
	part
	promise promise // of this member
	held    held    // by this member while it leads, else the zero value
}

// held is what a leader knows of its lease.
type held struct {
	asked   time.Duration            // when the leader last asked
	at      time.Duration            // the same, by Config.LeaseClock
	got     map[uint64]time.Duration // when each member that has promised was asked, by Config.LeaseClock
	consent bool                     // the leader has told another member to take over
}

// promise is a member's promise to vote for no other leader.
type promise struct {
	until    time.Duration // this member votes for no other leader
	recorded bool          // the log says that this member makes promises, or will when it is safe
	safe     bool          // the log has it
}

// resume keeps the promises of an earlier life.
func (p *promise) resume(now time.Duration) {
	if p.recorded {
		p.until, p.safe = now+leaseTime, true
	}
}

// promised reports whether this member may neither vote nor stand for election.
func (s *leases) promised() bool { return s.now < s.promise.until && !s.cfg.Bugs.BreakPromises }

// onLease promises what the leader asks for, unless this member has just voted for another one.
func (s *leases) onLease(from id.PeerID, m *wire.Lease) {
	if !s.r.upToDate() || !s.follows() || from != s.leaderPeer() || m.Term != s.term || s.r.rounds.paused() || s.r.electing.doubtsLeader() {
		return
	}
	p := &s.promise
	if !p.recorded {
		p.recorded = true
		s.r.keepRecord(func() { s.promise.safe = true })
	}
	if p.safe {
		p.until = s.now + leaseTime
		s.send(from, &wire.Leased{HistoryID: s.historyID, Term: m.Term, At: m.At})
	}
}

// transferContext is what the library puts into the requests for votes of a member that was told to take over.
var transferContext = []byte("CampaignTransfer")

// forbidden reports whether the library must not have a message since it could make this member break its promise.
func (s *leases) forbidden(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgTimeoutNow:
		if m.GetFrom() == s.lead && m.GetTerm() == s.term {
			s.promise.until = 0
		}
		return false
	case raftpb.MsgVote:
		if m.GetTerm() > s.term && bytes.Equal(m.Context, transferContext) {
			s.promise.until = 0 // the leader of the term before has consented, which is the one that has the promise, or a later one
		}
		return s.promised()
	case raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return s.promised()
	default:
		return false
	}
}

// ask asks all members for the next lease, if it is time.
func (s *leases) ask() {
	h := &s.held
	if s.cfg.LeaseClock == nil || h.consent || len(s.conf.Voters) < 2 || h.asked > 0 && s.now-h.asked < leaseEvery {
		return
	}
	h.asked, h.at = s.now, s.cfg.LeaseClock()
	for _, row := range s.table.All() {
		if row.Voter && row.ID != s.self {
			s.send(row.Peer, &wire.Lease{HistoryID: s.historyID, Term: s.term, At: uint64(h.at)})
		}
	}
}

// onLeased notes the promise of a member.
func (s *leases) onLeased(from id.PeerID, m *wire.Leased) {
	h := &s.held
	if !s.isLeader() || m.Term != s.term || m.At > uint64(h.at) {
		return
	}
	for _, row := range s.table.ByPeer(from) {
		if h.got == nil {
			h.got = make(map[uint64]time.Duration)
		}
		h.got[row.ID] = max(h.got[row.ID], time.Duration(m.At))
	}
}

// current returns the current that this member has as the leader.
func (s *leases) current() Lease {
	h := &s.held
	if len(h.got) == 0 || !s.isLeader() || h.consent || s.fatal != nil || s.r.ended || s.mute || s.r.rounds.paused() || s.fledgling() || !s.r.leading.ownTermCommitted() {
		return Lease{}
	}
	at := min(h.majority(s.self, s.conf.Voters), h.majority(s.self, s.conf.VotersOutgoing))
	if at == 0 || at == math.MaxInt64 {
		return Lease{}
	}
	return Lease{Until: at + leaseTime - s.cfg.LeaseError, Index: s.r.offset + s.commits}
}

// majority returns the latest time such that a majority of the voters has promised what it was asked for then or later.
// It is zero if no majority has, and the maximum if there are no voters.
func (h *held) majority(self uint64, voters []uint64) time.Duration {
	if len(voters) == 0 {
		return math.MaxInt64
	}
	at := make([]time.Duration, 0, 8)
	for _, v := range voters {
		if v == self {
			at = append(at, math.MaxInt64)
		} else {
			at = append(at, h.got[v])
		}
	}
	slices.SortFunc(at, func(a, b time.Duration) int { return cmp.Compare(b, a) })
	return at[len(at)/2]
}
