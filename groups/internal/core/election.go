package core

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/member"
)

const (
	campaignSteps   = 10 // turns that fit into an election timeout, see takeTurns
	reluctantFactor = 3  // a member that would rather not lead holds back for so many times as long
)

// electing is how voters choose a leader. The raft library counts votes; this part says when a member stands.
//
// Example: b leads a, c and d, and its process dies.
//
//	a, c, d    see the connection close, and forget b; else they would wait for an election timeout
//	a -> c, d  MsgPreVote  a has the lowest id, so it is first; c is next, a tenth of the election timeout later
//	c, d -> a  MsgPreVoteResp
//	a -> c, d  MsgVote     in the next term
//	c, d -> a  MsgVoteResp
//	a          log         the first entry of its term; with that all before it is committed
//
// If a lacks an entry that c and d have, they refuse, and c stands when it is its turn. The turns go on for one
// election timeout. After that a voter stands when it has heard no leader for one to two election timeouts, drawn at
// random.
type electing struct {
	part
	campaign campaigning              // the turns of this member, the zero value if it has none
	hearing  hearing                  // of the leader; the driver keeps it while the group rests
	losers   map[uint64]time.Duration // voters that have lost the leader, and when they last asked for votes, see lostLeader
	able     bool                     // there is a leader, or the voters that are here can elect one; see tickAble
	owed     time.Duration            // ticks that the library has yet to get, see tickLibrary
}

// tick advances the library's clock.
func (e *electing) tick() {
	if e.r.rounds.paused() {
		return
	}
	e.tickSilence()
	e.tickAble()
	e.tickCampaign()
	// The library has no election timeout for those who do not vote, so they would believe in their last leader for
	// ever.
	if e.lead != 0 && !e.isVoter() && e.now-max(e.heardLead, e.r.leadAt) >= 2*e.leaderTimeout() {
		e.rn.ForgetLeader()
	}
	e.leadAlone()
	e.tickLibrary()
}

// tickLibrary advances the library's clock. The library counts up to the member's own election timeout; where the
// leader needs a longer one its ticks are fewer.
func (e *electing) tickLibrary() {
	if need := e.leaderTimeout(); need > e.cfg.ElectionTimeout {
		if e.owed += e.cfg.ElectionTimeout; e.owed < need {
			return
		}
		e.owed -= need
	} else {
		e.owed = 0
	}
	e.rn.Tick()
}

// The library stands for election after a silence of one to two election timeouts, drawn at random. That is for the
// case that no member knows better. The voters that are left take turns instead, a moment apart, so that they do not
// stand in each other's way, when
//
//   - the leader's connection was seen to close;
//   - the leader is silent for longer than its link explains, see tickSilence;
//   - there is no leader, and voters are a majority again, see tickAble;
//   - one that has asked for votes lacks entries, see lostLeader;
//   - an election has just failed.

// campaigning is a series of candidacies.
type campaigning struct {
	at    time.Duration // of the next, zero if there is none
	every time.Duration // from one to the next
	end   time.Duration // none after that
}

func (c *campaigning) idle() bool { return c.at == 0 }

// leaderGone reacts to the leader's connection closing: that is no proof, but there is no point in waiting. Members
// that still hear the leader refuse their votes, and then nothing has changed.
func (e *electing) leaderGone() {
	gone := e.lead
	e.rn.ForgetLeader()
	e.takeTurns(gone, 0)
}

// turn returns how long a turn takes. Turns within one tick would be no turns.
func (e *electing) turn() time.Duration { return max(e.cfg.ElectionTimeout/campaignSteps, e.cfg.Tick) }

// takeTurns plans candidacies for one election timeout after a pause of so many turns, this member's first when those
// before it had theirs. They are repeated since others may have noticed later that the leader is gone.
func (e *electing) takeTurns(gone uint64, pause int) {
	if !e.isVoter() {
		return
	}
	type turn struct {
		hesitant int
		id       uint64
	}
	var turns []turn
	for _, row := range e.table.All() {
		if row.Voter && row.ID != gone && (row.ID == e.self || e.bondedWith(row.Peer)) {
			t := turn{id: row.ID}
			if e.preference(row) != member.Normal {
				t.hesitant = 1
			}
			turns = append(turns, t)
		}
	}
	slices.SortFunc(turns, func(a, b turn) int {
		return cmp.Or(cmp.Compare(a.hesitant, b.hesitant), cmp.Compare(a.id, b.id))
	})
	step := e.turn()
	mine := slices.IndexFunc(turns, func(t turn) bool { return t.id == e.self })
	begin := e.now
	if e.r.leases.promised() {
		begin = e.r.leases.promise.until
		if !e.cfg.Bugs.NoLeaseMargin {
			begin += e.cfg.Tick // the others are bound for about as long
		}
	}
	e.campaign = campaigning{
		at:    begin + time.Duration(pause+mine)*step,
		every: time.Duration(len(turns)) * step,
		end:   begin + e.cfg.ElectionTimeout,
	}
}

// tickAble has voters take turns that were no majority for some time, or have restarted, and are one now. If there is a
// leader after all, it makes itself heard within a heartbeat, for which they wait.
func (e *electing) tickAble() {
	before := e.able
	e.able = e.lead != 0 || e.view().Able()
	if e.able && !before && e.lead == 0 && e.campaign.idle() {
		e.takeTurns(0, int(e.leaderBeat()/e.turn())+1)
	}
}

// tickCampaign stands for election if it is this member's turn.
func (e *electing) tickCampaign() {
	c := &e.campaign
	if c.at == 0 || e.now < c.at {
		return
	}
	if c.at = e.now + c.every; c.at > c.end {
		*c = campaigning{}
	}
	if e.lead == 0 && e.role != raft.StateLeader && e.isVoter() && !e.r.leases.promised() {
		e.rn.Campaign()
	}
}

// holdBack reports whether a member keeps its candidacy to itself: one whose disk is stalled, and, for some time, one
// that would rather not lead. That goes for an observer as well: one that votes has saved the group, and may be the
// only one with the whole log.
func (e *electing) holdBack() bool {
	return e.r.disk.stalled() || e.cfg.Preference != Normal && e.now < e.r.leadAt+reluctantFactor*e.cfg.ElectionTimeout
}

// leadAlone saves a group whose only voter has restarted the wait for a leader that cannot be.
func (e *electing) leadAlone() {
	if !e.resumed {
		return
	}
	if e.lead != 0 {
		e.resumed = false
		return
	}
	if e.isVoter() && len(e.conf.Voters) == 1 && len(e.conf.VotersOutgoing) == 0 && e.handed >= e.commits && !e.r.leases.promised() {
		e.resumed = false
		e.rn.Campaign()
	}
}

// tickEnded gives up a leader whose process has ended. It may seem to lead again for a moment, while what it had sent
// before arrives.
func (e *electing) tickEnded() {
	if len(e.over) == 0 || e.rn == nil || !e.follows() {
		return
	}
	if row := e.table.Get(e.lead); row != nil && e.over[row.Nonce] {
		e.leaderGone()
	}
}

// A follower gives up a silent leader after the election timeout at the latest, see tickCampaign. That is long enough
// for a slow link and a busy machine. Where the driver knows the link, see Config.RTT, the follower waits for the sum
// of these, if that is less:
//
//   - one second, or two heartbeats if that is longer;
//   - twice the time by which the leader was late lately: a busy machine or link is late again;
//   - four round trips: a packet that is lost is sent again after one, and once more after two.
//
// Silence is counted in the member's own ticks. A member that was paused takes what came meanwhile before its next
// tick.
//
// Safety depends on none of this. A follower that is wrong asks for votes before it changes its term, and the others
// refuse while they hear the leader. It takes a majority that is wrong to replace a leader that is there.

const (
	silenceLeast = time.Second
	silenceTrips = 4
	lateHalf     = 300 // ticks after which half of the lateness is forgotten
)

// hearing is what a follower knows of when its leader is heard. Times are in ticks.
type hearing struct {
	leader, term uint64 // heard last
	ticks        int    // since then
	late         int    // by how much the longest silence lately was longer than a heartbeat
	age          int    // since late changed
}

func (h *hearing) tick() {
	h.ticks++
	if h.age++; h.age >= lateHalf {
		h.late, h.age = h.late/2, 0
	}
}

// heard notes a message of a leader that makes itself heard every beat ticks.
func (h *hearing) heard(leader, term uint64, beat int) {
	late := h.ticks - beat - 1 // a tick may fall between any two heartbeats
	if late > h.late && leader == h.leader && term == h.term {
		h.late, h.age = late, 0
	}
	h.leader, h.term, h.ticks = leader, term, 0
}

// hearLeader notes a message that only the leader of a term sends.
func (e *electing) hearLeader(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if h := &e.hearing; m.GetTerm() >= e.term && (h.ticks > 0 || h.leader != m.GetFrom() || h.term != m.GetTerm()) {
			h.heard(m.GetFrom(), m.GetTerm(), int(e.leaderBeat()/e.cfg.Tick))
		}
	}
}

// silent returns for how long the leader has not been heard.
func (e *electing) silent() time.Duration { return time.Duration(e.hearing.ticks) * e.cfg.Tick }

// tickSilence gives the leader up if it is silent for too long.
func (e *electing) tickSilence() {
	if e.isLeader() {
		return
	}
	e.hearing.tick()
	if e.cfg.RTT == nil || e.lead == 0 || e.silent() <= silenceLeast || !e.isVoter() {
		return
	}
	trip := e.cfg.RTT(e.leaderPeer())
	wait := max(silenceLeast, 2*e.leaderBeat()) + 2*time.Duration(e.hearing.late)*e.cfg.Tick + silenceTrips*trip
	if trip == 0 || e.silent() <= min(wait, e.leaderTimeout()) {
		return
	}
	e.leaderGone()
	e.campaign.at += e.cfg.Tick // the others count the same silence, and their ticks come up to one later
}

// A member that hears the leader refuses its vote to others, which protects the leader from those that do not. It must
// not protect one that is cut off from a majority: the leader itself sees that only after an election timeout or two.
// So a voter that asks for votes counts as one that has lost the leader. If those that are left may be no majority,
// this member forgets the leader and judges the candidate by its log alone. If it is wrong, the members that it did not
// count still refuse, or one change of leader was too many.

// lostLeader notes who asks for votes, and forgets a leader that may have no majority if the candidate could take over.
// If the candidate lacks entries that this member has, and this member does not hear a leader either, it stands itself
// when it is its turn: no other member may have them.
func (e *electing) lostLeader(m *raftpb.Message) {
	if t := m.GetType(); t != raftpb.MsgPreVote && t != raftpb.MsgVote || m.GetTerm() <= e.term || e.isLeader() {
		return
	}
	if !e.holdsNoMoreThan(m) && e.campaign.idle() && (e.lead == 0 || e.silent() >= e.leaderTimeout()) {
		e.leaderGone()
		return
	}
	if e.lead == 0 {
		return
	}
	if e.losers == nil {
		e.losers = make(map[uint64]time.Duration)
	}
	e.losers[m.GetFrom()] = e.now
	if e.doubtsLeader() && e.holdsNoMoreThan(m) {
		e.rn.ForgetLeader()
	}
}

// doubtsLeader reports whether the leader may have no majority, as far as this member sees.
func (e *electing) doubtsLeader() bool {
	maps.DeleteFunc(e.losers, func(_ uint64, at time.Duration) bool { return e.now-at >= e.leaderTimeout() })
	if len(e.losers) == 0 {
		return false
	}
	with := 0
	for _, v := range e.conf.Voters {
		who, _ := e.peerOf(v)
		if _, lost := e.losers[v]; v == e.self || v == e.lead || !lost && e.bondedWith(who) {
			with++
		}
	}
	return with <= len(e.conf.Voters)/2
}

// holdsNoMoreThan reports whether the log of a candidate has all that this member's has.
func (e *electing) holdsNoMoreThan(m *raftpb.Message) bool {
	last, err := e.log.LastIndex()
	if err != nil {
		return false
	}
	term, err := e.log.Term(last)
	return err == nil && (m.GetLogTerm() > term || m.GetLogTerm() == term && m.GetIndex() >= last)
}
