package core

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

const (
	turnsPerTimeout  = 10 // turns per election timeout; see scheduleCampaigns
	lateTicksPerTick = 4  // see campaignSchedule.tick
	maxBackoffTerms  = 5  // see awaitsVotes
	reluctantFactor  = 3  // multiplies the delays of a member that prefers not to lead
	electionWrites   = 3  // consecutive writes until a new leader serves: for a pre-vote, a vote and a commit

	// crashLoopTimeouts is the number of election timeouts within which even a reluctant voter campaigns: its delay, plus raft's
	// randomized timeout of up to two.
	crashLoopTimeouts = reluctantFactor + 2
)

// election decides when this member campaigns. Raft counts the votes.
//
// Example: b leads a, c and d, and its process crashes.
//
//	a, c, d    see the connection close and forget b without waiting for an election timeout
//	a -> c, d  MsgPreVote  a has the lowest ID and goes first; c follows a tenth of the election timeout later
//	c, d -> a  MsgPreVoteResp
//	a -> c, d  MsgVote     in the next term
//	c, d -> a  MsgVoteResp
//	a          log         the first entry of its term, which also commits all earlier entries
//
// If a lacks an entry that c and d have, they reject it, and c campaigns in its turn. The turns continue for one
// election timeout. After that, raft's randomized timeout applies: a voter campaigns after one to two election timeouts
// without a leader. On a slow link, the turns and the timeout grow with the round-trip time. On slow disks, they pause
// while the votes are being written; see awaitsVotes.
type election struct {
	component
	// schedule holds this member's planned campaigns, or the zero value if there are none.
	schedule campaignSchedule
	// contact tracks messages from the leader. The driver maintains it while the group is quiescent.
	contact leaderContact
	// candidates maps the voters that have lost the leader to the time of their last vote request. See onVoteRequest.
	candidates map[uint64]time.Duration
	// electable reports whether there is a leader or the connected voters can elect one. See tickElectable.
	electable bool
	// tickCredit accumulates time toward the next raft tick. See tickRaft.
	tickCredit time.Duration
	// sinceHeartbeat describes the ticks since this member last sent heartbeats to all members.
	sinceHeartbeat heartbeatTimer
	// yieldUntil is the time until which this member does not become a candidate. See yieldTo.
	yieldUntil time.Duration
	// vote describes the election in progress, or is the zero value if this term has had a leader.
	vote voteWait
	// briefTerms counts the consecutive leaders that were lost soon after their election.
	briefTerms int
}

// voteWait keeps a member from starting another election while the votes of the current term may still arrive.
type voteWait struct {
	terms    int           // consecutive terms without a leader
	since    time.Duration // start of the latest of them
	rejected bool          // a voter has rejected this member in that term
}

// awaitsVotes reports whether the current election may still succeed. A vote counts only once it is durable, so the wait allows
// for the slowest disk, unless the first election has turned out to be split. Each further election gets twice as much time, which
// covers the members that announce no delays.
func (e *election) awaitsVotes() bool {
	v := &e.vote
	firstWasSplit := v.terms == 1 && v.rejected
	if v.terms == 0 || firstWasSplit || e.cfg.Bugs.HastyElections {
		return false
	}
	backoff := e.cfg.ElectionTimeout / turnsPerTimeout * (1<<min(v.terms, maxBackoffTerms) - 2)
	return e.now < v.since+backoff+delayFactor*e.r.voterSync()
}

// onVoteResponse records m if it rejects this member's request for a vote.
func (e *election) onVoteResponse(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgVoteResp && m.GetReject() && m.GetTerm() == e.term {
		e.vote.rejected = true
	}
}

// tick checks the election timers and advances raft's clock.
func (e *election) tick() {
	// A new leader would change the logs that a recovery round compares, and a new campaign would void the votes in flight.
	if e.r.rounds.paused() || e.awaitsVotes() {
		return
	}
	e.tickSilence()
	e.tickElectable()
	e.tickCampaign()
	// Raft has no election timeout for learners, so they would keep their last leader forever.
	if e.lead != 0 && !e.isVoter() && e.now-max(e.lastLeaderContact, e.r.leaderChangedAt) >= 2*e.timeout() {
		e.rn.ForgetLeader()
	}
	e.campaignIfSoleVoter()
	e.tickRaft()
}

// timeout returns leaderTimeout, or the time for which retransmissions can delay heartbeats if that is longer. It also
// limits an election, a leadership transfer, and the leader's wait for responses from a quorum.
func (e *election) timeout() time.Duration {
	var latency, write time.Duration
	switch {
	case !e.following():
		latency = e.voterLatency()
		if sync := e.r.quorumSync(); sync > 0 && e.rn.BasicStatus().LeadTransferee != 0 {
			write = delayFactor * sync // the successor must store the whole log
		}
	case !e.cfg.FixedElectionTimeout:
		latency = e.latency(e.leaderPeer())
	}
	return max(e.leaderTimeout(), 2*e.leaderHeartbeat()+timeouts.Response.For(latency)) + write
}

// tickRaft advances raft's clock. Raft counts ticks up to this member's own election timeout, so ticks are skipped if
// the leader's heartbeat interval or a slow link requires a longer timeout.
func (e *election) tickRaft() {
	defer e.tickHeartbeats()
	if need := e.timeout(); need > e.cfg.ElectionTimeout {
		e.tickCredit += e.cfg.ElectionTimeout
		if e.tickCredit < need {
			e.sinceHeartbeat.skipped = true
			return
		}
		e.tickCredit -= need
	} else {
		e.tickCredit = 0
	}
	e.rn.Tick()
}

type heartbeatTimer struct {
	ticks   int
	skipped bool // raft has not seen all of the ticks
}

// tickHeartbeats sends a leader's heartbeats if skipped ticks have delayed them. Followers on fast links rely on their
// interval.
func (e *election) tickHeartbeats() {
	t := &e.sinceHeartbeat
	t.ticks++
	if !e.isLeader() {
		*t = heartbeatTimer{}
	} else if t.skipped && t.ticks >= int(e.cfg.Heartbeat/e.cfg.Tick) {
		t.ticks = 0
		e.rn.SendHeartbeats()
	}
}

// Raft campaigns after a random timeout of one to two election timeouts. That is only the fallback. In the following
// cases the remaining voters campaign in turns, a short time apart, to avoid split votes:
//
//   - the connection to the leader was closed;
//   - the leader has been silent for longer than its link explains (see tickSilence);
//   - there is no leader and the voters have regained a quorum (see tickElectable);
//   - a candidate lacks entries (see onVoteRequest);
//   - an election has just failed.

// campaignSchedule is a series of planned campaigns.
type campaignSchedule struct {
	next     time.Duration // time of the next campaign; zero if there is none
	interval time.Duration // interval between campaigns
	end      time.Duration // no campaign starts after this time
	checked  time.Duration // time at which the schedule was made, or of the latest tick since then
}

func (c *campaignSchedule) idle() bool { return c.next == 0 }

// tick reports whether a campaign is due, and then schedules the next one. interval is the normal time between ticks.
func (c *campaignSchedule) tick(now, interval time.Duration) (due bool) {
	if c.idle() {
		return false
	}
	// An overloaded node loses ticks, and its messages are as late. If that time counted, all turns would be due at once,
	// and each campaign would cancel the previous one before its votes arrived. An election needs several messages per
	// member, each of which waits as long as a tick does, so a late tick counts only as a fraction of a tick.
	if gap := now - c.checked; gap > 2*interval {
		lost := gap - interval/lateTicksPerTick
		c.next, c.end = c.next+lost, c.end+lost
	}
	c.checked = now
	if now < c.next {
		return false
	}
	c.next = now + c.interval
	if c.next > c.end {
		*c = campaignSchedule{}
	}
	return true
}

// onLeaderLost forgets the leader and schedules campaigns, for example after the leader's connection closed. That does
// not prove that the leader is down, but campaigning is harmless: members that still hear from the leader reject the
// pre-vote.
func (e *election) onLeaderLost() {
	gone := e.lead
	e.rn.ForgetLeader()
	e.scheduleCampaigns(gone, 0)
}

// turnLength returns the duration of a turn. It is at least one tick, because turns within a tick would coincide. It
// covers a pre-vote and the delivery of the vote requests.
func (e *election) turnLength() time.Duration {
	return max(e.cfg.ElectionTimeout/turnsPerTimeout, e.cfg.Tick, timeouts.ElectionTurn.For(e.voterLatency()))
}

// compareTurns orders voters by their turns. Those that want to lead come first.
func (e *election) compareTurns(a, b *member.Row) int {
	rank := func(row *member.Row) int {
		if e.preference(row) == member.Normal {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.ID, b.ID))
}

// yieldTo gives the sender of a vote request time to win, if it has passed the pre-vote or has an earlier turn. On a slow
// link, voters lose the leader at different times, so their pre-votes can cross. If both succeeded, the vote would split.
func (e *election) yieldTo(m *raftpb.Message) {
	other, self := e.table.Get(m.GetFrom()), e.table.Get(e.self)
	if other == nil || self == nil {
		return // a member that is not in the table has no turn
	}
	goesFirst := m.GetType() == raftpb.MsgVote || e.compareTurns(other, self) < 0
	if e.candidateUpToDate(m) && goesFirst { // yielding to a candidate that lacks entries would only delay the election
		e.yieldUntil = e.now + timeouts.ElectionTurn.For(e.latency(other.Peer))
	}
}

// withholds reports whether m is a granted pre-vote that must not reach raft, because this member yields.
func (e *election) withholds(m *raftpb.Message) bool {
	return e.now < e.yieldUntil && m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject()
}

// onTermEnded records for how long this member has known the leader that it has just lost.
func (e *election) onTermEnded(lasted time.Duration) {
	e.briefTerms++
	if lasted >= reluctantFactor*e.cfg.ElectionTimeout {
		e.briefTerms = 0
	}
}

// distrusts reports whether m is the pre-vote request of a member that has only just connected, while the other voters can elect
// a leader themselves. A member in a crash loop could otherwise win every pre-vote. The rule applies only on slow disks, where a
// failed election is expensive, and after several leaders have failed in a row.
func (e *election) distrusts(from id.PeerID, m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgPreVote {
		return false
	}
	probation := electionWrites * delayFactor * e.r.voterSync()
	if e.briefTerms > 1 {
		probation += crashLoopTimeouts * e.cfg.ElectionTimeout
	}
	return e.now-e.peers[from].upSince < probation && e.r.reachesQuorum(probation)
}

// scheduleCampaigns plans this member's campaigns for one election timeout, starting after delay turns and after the
// turns of the voters that precede it. Campaigns are repeated because other voters may notice the loss of the leader
// later.
func (e *election) scheduleCampaigns(gone uint64, delay int) {
	if !e.isVoter() {
		return
	}
	var turns []*member.Row
	for _, row := range e.table.All() {
		// A turn for the lost leader or for a disconnected voter would only delay the others.
		reachable := row.ID == e.self || e.bondedWith(row.Peer)
		if row.Voter && row.ID != gone && reachable {
			turns = append(turns, row)
		}
	}
	slices.SortFunc(turns, e.compareTurns)
	step := e.turnLength()
	mine := slices.IndexFunc(turns, func(row *member.Row) bool { return row.ID == e.self })
	start := e.now
	if e.r.leases.promised() {
		start = e.r.leases.promise.until
		if !e.cfg.Bugs.NoLeaseMargin {
			start += e.cfg.Tick // the promises of the other voters expire at about the same time
		}
	}
	e.schedule = campaignSchedule{
		next:     start + time.Duration(delay+mine)*step,
		interval: time.Duration(len(turns)) * step,
		end:      start + e.cfg.ElectionTimeout + turnsPerTimeout*e.voterLatency(),
		checked:  e.now,
	}
}

// tickElectable schedules campaigns when the voters regain a quorum after a partition or a restart. They first wait for
// one heartbeat interval, in case there is a leader after all.
func (e *election) tickElectable() {
	before := e.electable
	e.electable = e.lead != 0 || e.view().CanElect()
	regained := e.electable && !before
	if regained && e.lead == 0 && e.schedule.idle() { // a new schedule would postpone the turns that are already planned
		e.scheduleCampaigns(0, int(e.leaderHeartbeat()/e.turnLength())+1)
	}
}

// tickCampaign campaigns if it is this member's turn.
func (e *election) tickCampaign() {
	due := e.schedule.tick(e.now, e.cfg.Tick)
	leaderless := e.lead == 0 && e.role != raft.StateLeader
	if due && leaderless && e.mayCampaign() {
		e.rn.Campaign()
	}
}

// mayCampaign reports whether this member may vote for itself. While its promise lasts, the previous leader may still serve reads
// from its lease, and those reads would miss the commands of a new leader.
func (e *election) mayCampaign() bool { return e.isVoter() && !e.r.leases.promised() }

// suppressCampaign reports whether this member must not send pre-vote requests. That is the case while its disk is
// stalled and, for a limited time, if it prefers not to lead. The time limit also applies to an observer, which votes
// only if it has recovered the group and may then be the only member with the whole log.
func (e *election) suppressCampaign() bool {
	// A member with a stalled disk could store neither its vote nor its entries, so its campaign would only disrupt the others.
	// A standby member is Reluctant, but must take over without a delay.
	delays := e.cfg.Preference == Observer || (e.cfg.Preference == Reluctant && !e.cfg.Standby)
	return e.r.disk.stalled() || (delays && e.now < e.r.leaderChangedAt+reluctantFactor*e.cfg.ElectionTimeout)
}

// campaignIfSoleVoter lets a restarted sole voter campaign immediately instead of waiting for a leader that cannot
// exist.
func (e *election) campaignIfSoleVoter() {
	if !e.resumed {
		return
	}
	if e.lead != 0 {
		e.resumed = false
		return
	}
	if !e.mayCampaign() || e.replaying() { // the entries that remain to be replayed may add voters
		return
	}
	if len(e.conf.Voters) == 1 && len(e.conf.VotersOutgoing) == 0 {
		e.resumed = false
		e.rn.Campaign()
	}
}

// tickExitedLeader gives up on a leader whose process has exited. The check repeats because messages still in flight
// can briefly make that member look like the leader again.
func (e *election) tickExitedLeader() {
	if len(e.exited) == 0 || !e.inHistory() || !e.following() {
		return
	}
	if row := e.table.Get(e.lead); row != nil && e.exited[row.Nonce] {
		e.onLeaderLost()
	}
}

// A follower gives up on a silent leader after election.timeout at the latest, which is long enough for a slow link
// and a busy host. If the driver knows the round-trip time (see Config.RTT), the follower instead waits for the sum of
// the following, if that is shorter:
//
//   - one second, or two heartbeat intervals if that is longer;
//   - twice the leader's recent lateness, because a busy host or link tends to be late again;
//   - four round trips, because a lost packet is retransmitted after one round trip and again after two more.
//
// Silence is counted in the member's own ticks. A member whose process was paused handles its queued messages before
// its next tick.
//
// Safety does not depend on any of this. A mistaken follower runs a pre-vote before it changes its term, and the other
// voters reject that while they hear from the leader. Replacing a live leader takes a mistaken quorum.

const (
	minSilence       = time.Second
	latenessHalfLife = 300 // half-life of the recorded lateness, in ticks
)

// leaderContact tracks when a follower hears from its leader. Durations are in ticks.
type leaderContact struct {
	leader, term uint64 // sender and term of the last message
	ticks        int    // time since that message
	lateness     int    // how far the longest recent gap exceeded the heartbeat interval
	age          int    // time since lateness last changed
}

func (c *leaderContact) tick() { c.skip(1) }

// skip counts several ticks.
func (c *leaderContact) skip(ticks int) {
	c.ticks += ticks
	c.age += ticks
	c.lateness, c.age = c.lateness>>(c.age/latenessHalfLife), c.age%latenessHalfLife
}

// record records a message from a leader. heartbeat is that leader's heartbeat interval in ticks.
func (c *leaderContact) record(leader, term uint64, heartbeat int) {
	late := c.ticks - heartbeat - 1 // a tick may fall between any two heartbeats
	// The gap before the first message of a leader or a term includes an election, so it is not a measure of the link.
	if late > c.lateness && leader == c.leader && term == c.term {
		c.lateness, c.age = late, 0
	}
	c.leader = leader
	c.term = term
	c.ticks = 0
}

// onLeaderMessage records m if it is a message that only a leader sends.
func (e *election) onLeaderMessage(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		h := &e.contact
		recorded := h.ticks == 0 && h.leader == m.GetFrom() && h.term == m.GetTerm() // one record per tick is enough
		// A deposed leader must not hide the silence of the current one.
		if m.GetTerm() >= e.term && !recorded {
			h.record(m.GetFrom(), m.GetTerm(), int(e.leaderHeartbeat()/e.cfg.Tick))
		}
	}
}

// silence returns the time since the last message from the leader.
func (e *election) silence() time.Duration { return time.Duration(e.contact.ticks) * e.cfg.Tick }

// tickSilence gives up on the leader if it has been silent for too long.
func (e *election) tickSilence() {
	if e.isLeader() {
		return
	}
	e.contact.tick()
	if e.cfg.FixedElectionTimeout || e.lead == 0 {
		return
	}
	// No wait is shorter than minSilence. A learner cannot campaign, so it gains nothing by giving up early.
	if e.silence() <= minSilence || !e.isVoter() {
		return
	}
	rtt := e.rtt(e.leaderPeer())
	wait := max(minSilence, 2*e.leaderHeartbeat()) + 2*time.Duration(e.contact.lateness)*e.cfg.Tick + timeouts.Response.For(rtt)
	if rtt == 0 || e.silence() <= min(wait, e.timeout()) { // without a round-trip time, the link may explain any silence
		return
	}
	e.onLeaderLost()
	e.schedule.next += e.cfg.Tick // the other voters measure the same silence, but may tick up to one tick later
}

// A member that hears from the leader rejects vote requests, which protects the leader from disconnected members. This
// must not protect a leader that has lost its quorum, because the leader itself notices the loss only after one or two
// election timeouts. So a voter that requests votes is assumed to have lost the leader. If the remaining voters may not
// be a quorum, this member forgets the leader and considers only the candidate's log. If the assumption is wrong, the
// other members still reject the candidate, or at worst there is one unnecessary change of leader.

// onVoteRequest records a vote request. It forgets a leader that may have lost its quorum if the candidate's log is up
// to date. If the candidate lacks entries and this member has no live leader either, this member schedules its own
// campaign, because it may be the only member with those entries.
func (e *election) onVoteRequest(m *raftpb.Message) {
	if t := m.GetType(); t != raftpb.MsgPreVote && t != raftpb.MsgVote {
		return
	}
	// Only a request for a later term challenges the current leader. That leader detects the loss of its quorum by itself.
	if m.GetTerm() <= e.term || e.isLeader() {
		return
	}
	// If each request replaced the schedule, a persistent candidate could postpone this member's turn forever.
	if !e.candidateUpToDate(m) && e.schedule.idle() && !e.hasLiveLeader() {
		e.onLeaderLost()
		return
	}
	if e.lead == 0 {
		e.yieldTo(m)
		return
	}
	if e.candidates == nil {
		e.candidates = make(map[uint64]time.Duration)
	}
	e.candidates[m.GetFrom()] = e.now
	if e.doubtsLeader() && e.candidateUpToDate(m) {
		e.rn.ForgetLeader()
	}
}

// hasLiveLeader reports whether this follower has heard from a leader within the election timeout.
func (e *election) hasLiveLeader() bool { return e.lead != 0 && e.silence() < e.timeout() }

// doubtsLeader reports whether the leader may have lost its quorum, from this member's point of view.
func (e *election) doubtsLeader() bool {
	maps.DeleteFunc(e.candidates, func(_ uint64, at time.Duration) bool { return e.now-at >= e.timeout() })
	if len(e.candidates) == 0 {
		return false
	}
	supporters := 0
	for _, v := range e.conf.Voters {
		peerID, _ := e.peerOf(v)
		_, campaigns := e.candidates[v]
		follows := !campaigns && e.bondedWith(peerID) // a disconnected voter may be down, or may have lost the leader too
		// This member still follows the leader, and the leader supports itself, so neither needs a bond to count.
		if v == e.self || v == e.lead || follows {
			supporters++
		}
	}
	return supporters <= len(e.conf.Voters)/2
}

// candidateUpToDate reports whether the candidate's log is at least as up to date as this member's log.
func (e *election) candidateUpToDate(m *raftpb.Message) bool {
	last, err := e.log.LastIndex()
	if err != nil {
		return false
	}
	term, err := e.log.Term(last)
	if err != nil {
		return false
	}
	// This is raft's rule for granting a vote: the later last term wins, and then the longer log.
	return m.GetLogTerm() > term || (m.GetLogTerm() == term && m.GetIndex() >= last)
}
