package core

import (
	"cmp"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

const (
	// wallPrecision is the assumed error of the estimate of a peer's wall clock, which lags by the latency of its hello.
	wallPrecision = time.Second
	// wallPollInterval is how often the leader asks for the wall clocks that differ from its own.
	wallPollInterval = time.Minute
	// missingWallWait is how long a new leader with a provisional time delays commands, so that more voters can
	// connect or join.
	missingWallWait = 3 * time.Second
	// idleStampInterval is the age of the latest stamp at which the leader of a durable group appends a stamp without
	// commands. Otherwise a restart could not distinguish a long idle period from a long downtime.
	idleStampInterval = 6 * time.Hour

	advanceTimeout       = 5 * time.Second
	advanceRetryInterval = 300 * time.Millisecond
)

// timekeeper relates the group time to the wall clocks of the voters, which it learns from their hellos. It acts only on
// the leader, except for requests, and is reset in each term.
//
// A running time only slews toward the wall clocks. If no member knows the time, the leader starts from the latest time in
// the log, and jumps to the time that a quorum of the wall clocks has reached, if that jump is plausible. A jump expires
// data and cannot be undone, whereas a time that is behind only delays expiry.
//
// If the result does not agree with a quorum of the wall clocks, the time is provisional: the leader jumps as soon as a
// jump becomes plausible, for example because another voter connects or NTP corrects a clock. The first command ends
// that, because a later jump would expire its leases and data early. From then on only a RequestTime makes the time jump.
//
// While the log has no time, nothing depends on it, so it follows a quorum of the wall clocks in both directions.
type timekeeper struct {
	component
	provisional bool
	polledAt    time.Duration // time of the last poll of the wall clocks
	token       clock.Time    // latest fencing token of this term; see token.go
}

// walls summarizes the wall clocks of the voters, and reports whether every voter has sent a hello.
func (k *timekeeper) walls() (w clock.Walls, complete bool) {
	walls, heard := make([]clock.Time, 0, 8), 0
	for _, voter := range k.conf.GetVoters() {
		wall, ok := k.wallOf(voter)
		if ok {
			heard++
		}
		if wall != 0 {
			walls = append(walls, wall)
		}
	}
	voters := len(k.conf.GetVoters())
	return clock.Summarize(walls, genesis.Quorum(voters)), heard == voters
}

// wallOf estimates the wall clock of a member. heard is false if the member has sent no hello on its current bond. The
// time is zero if it is unknown.
func (k *timekeeper) wallOf(member uint64) (wall clock.Time, heard bool) {
	if member == k.self {
		return k.clocks.Wall, true
	}
	row := k.table.Get(member)
	if row == nil {
		return 0, false
	}
	p := k.peers[row.Peer]
	if !p.introduced() {
		return 0, false
	}
	if p.hello.Wall == 0 {
		return 0, true
	}
	wall = min(p.hello.Wall+clock.Time(max(k.clocks.Monotonic-p.helloAt, 0)), clock.MaxTime)
	if wall.Near(k.clocks.Wall, wallPrecision) {
		return k.clocks.Wall, true
	}
	return wall, true
}

// lead updates the leader's clock and returns the group time, which is zero if it is unknown. The tail of the log must be
// known.
func (k *timekeeper) lead() clock.Time {
	last, mono := k.r.leader.Time, k.clocks.Monotonic
	if last == 0 && k.clock.Running() { // nothing in the log depends on the time yet
		k.followWalls()
	}
	if k.provisional || !k.clock.Running() {
		k.jumpIfPlausible(last)
	}
	target := clock.Reading{Monotonic: mono}
	if k.clock.SlewDue(mono) {
		w, _ := k.walls()
		target.Wall = w.Nearest(k.clock.LeaderTime(mono))
	}
	return k.clock.Lead(target, last, k.term)
}

// followWalls sets the clock to the wall clocks if a quorum of them agree on another time.
func (k *timekeeper) followWalls() {
	if w, _ := k.walls(); w.Agreeing > 0 && !w.AgreeWith(k.timeNow()) {
		k.clock.Reset(k.clocks.Monotonic, w.Low)
	}
}

// jumpIfPlausible advances a stopped or provisional clock to the wall clocks. last is the latest time in the log.
func (k *timekeeper) jumpIfPlausible(last clock.Time) {
	w, complete := k.walls()
	now := max(k.clock.LeaderTime(k.clocks.Monotonic), last)
	gap := time.Duration(w.Low - now)
	// The time only jumps forward, because it must not fall behind the stamps in the log.
	jump := gap > 0 && (last == 0 || k.plausible(w, gap)) // a log without a time has nothing that could expire
	unconfirmed := gap > 0 && !jump
	// A voter that has not been heard yet may still confirm or contradict the leader's clock.
	if unconfirmed && complete && k.plausibleAlone(w, gap) {
		jump = true
		k.out.Events = append(k.out.Events, Event{Kind: EventDowntime, From: k.historyID, Reason: humanize.Duration(gap)})
	}
	if jump {
		now = w.Low
		k.clock.Jump(k.clocks.Monotonic, now)
	}
	k.provisional = k.clocks.Wall != 0 && !w.AgreeWith(now) // without a wall clock, there is no correction to wait for
}

// plausible reports whether a gap between the group time and the wall clocks can be taken for a downtime.
func (k *timekeeper) plausible(w clock.Walls, gap time.Duration) bool {
	switch {
	case gap <= clock.MaxUnconfirmedJump:
		return true
	case gap > clock.MaxConfirmedJump || k.cfg.TimeWasBehind:
		return false // if the time was behind before the restart, the gap is no downtime, and a jump would expire recent data
	default:
		// A single clock may be wrong, so a second clock or NTP must confirm it. NTP confirms only this node's clock.
		return w.Agreeing > 1 || (w.AgreeWith(k.clocks.Wall) && k.ntpSynchronized())
	}
}

// ntpSynchronized calls Config.ClockSynchronized.
func (k *timekeeper) ntpSynchronized() bool {
	return k.cfg.ClockSynchronized != nil && k.cfg.ClockSynchronized()
}

// plausibleAlone reports whether a gap can be taken for a downtime because no second clock can confirm it: the leader is
// the only voter, or the others run a release that sends no wall clock. w must cover all voters.
func (k *timekeeper) plausibleAlone(w clock.Walls, gap time.Duration) bool {
	limit := cmp.Or(time.Duration(k.cfg.MaxDowntimeMinutes)*time.Minute, clock.MaxSingleVoterJump)
	mayBeDowntime := gap <= limit && !k.cfg.TimeWasBehind // as in plausible
	// The first voter of a seeded history is not alone for long, because the members that it awaits have clocks too.
	return w.Agreeing == 1 && mayBeDowntime && !k.awaitingMembers()
}

// stampCommands returns the time for the next commands, which makes a provisional time final. ok is false if the commands
// must wait for the wall clocks of more voters.
func (k *timekeeper) stampCommands() (at clock.Time, ok bool) {
	at = k.lead()
	if k.provisional {
		w, complete := k.walls()
		undecided := !complete || w.Agreeing == 0 // another hello may still allow a jump
		// The wait is limited so that a missing voter does not stop the commands, unless there is no time to stamp them with.
		if undecided && (at == 0 || k.now-k.r.leader.since < missingWallWait) {
			return 0, false
		}
	}
	k.provisional = false
	return at, true
}

// tick does the leader's periodic work.
func (k *timekeeper) tick() {
	if k.now-max(k.polledAt, k.r.leader.since) >= wallPollInterval {
		k.polledAt = k.now
		k.pollWalls()
	}
	last := k.r.leader.Time
	if last == 0 || k.provisional {
		return // a stamp would record a time that the wall clocks may still correct
	}
	// Only a log on disk outlives a restart of all members, after which the stamp is needed.
	if k.timeNow()-last >= clock.Time(idleStampInterval) && k.table.Durable() && k.mayStamp() {
		k.proposeStamp()
	}
}

// pollWalls asks the voters whose wall clock seems to differ for a new hello, because the last one may have been delayed.
func (k *timekeeper) pollWalls() {
	for _, voter := range k.conf.GetVoters() {
		if wall, _ := k.wallOf(voter); wall != 0 && wall != k.clocks.Wall {
			k.r.hellos.sendHello(k.table.Get(voter).Peer, true)
		}
	}
}

// mayStamp reports whether this member is the leader and may append a stamp without commands.
func (k *timekeeper) mayStamp() bool { return k.r.policies.mayChange() && !k.awaitingMembers() }

// proposeStamp appends an entry that has the current time and no commands.
func (k *timekeeper) proposeStamp() {
	l := &k.r.leader
	// A stamp within the resolution of the previous one would record nothing new.
	if at := k.lead(); at >= l.Time+clock.Resolution && k.rn.Propose(calls.AppendStamp(nil, at)) {
		l.Appended(at, 0, 0, nil)
	}
}

// onAdvanceTime makes the group time jump to the wall clocks, and stores the new time in the log. The requester retries.
func (k *timekeeper) onAdvanceTime(m *wire.AdvanceTime) {
	if w, _ := k.walls(); k.mayStamp() && w.AgreeWith(m.To) { // the requester's clock alone must not move the time
		k.clock.Jump(k.clocks.Monotonic, w.Low)
		k.proposeStamp()
	}
}

// process takes the next step of a RequestTime.
func (k *timekeeper) process(q *Request) (a Response, done bool) {
	fail := func(f Failure, text string) (Response, bool) {
		return Response{Request: q, Outcome: q.outcome(f), Failure: text}, true
	}
	leader, reachable := k.reachableLeader()
	switch {
	case q.sent && k.time >= q.wall-clock.Time(clock.Tolerance):
		return Response{Request: q}, true
	case q.canceled:
		return fail(FailedCanceled, "the request was canceled")
	case k.fenced():
		return fail(FailedFenced, "the group no longer accepts commands")
	case k.now-q.since >= k.r.durableTimeout(advanceTimeout) && k.r.online():
		return fail(FailedOffline, "the leader has not advanced the time; compare the clocks of the voters")
	case k.now-q.since >= k.r.durableTimeout(advanceTimeout):
		return fail(FailedOffline, k.r.reporter.offlineText())
	case !reachable || !k.r.online() || !k.clock.Running():
		return Response{}, false // the checks below need a leader and the current group time
	case k.now-q.lastAttempt < advanceRetryInterval:
		return Response{}, false
	}
	if !q.sent {
		if k.timeNow().Near(k.clocks.Wall, clock.Tolerance) {
			return Response{Request: q}, true
		}
		if obstacle := k.whyNotAdvance(); obstacle != "" {
			return fail(FailedClosed, obstacle)
		}
		q.sent, q.wall = true, k.clocks.Wall
	}
	q.lastAttempt = k.now
	m := &wire.AdvanceTime{HistoryID: k.historyID, To: k.clocks.Wall}
	if k.isLeader() {
		k.onAdvanceTime(m)
	} else {
		k.send(leader, m)
	}
	return Response{}, false
}

// whyNotAdvance explains why the group time cannot advance to this member's wall clock, or returns an empty string.
func (k *timekeeper) whyNotAdvance() string {
	w, _ := k.walls()
	switch ahead := time.Duration(k.timeNow() - k.clocks.Wall); {
	case !w.AgreeWith(k.clocks.Wall):
		return "the clocks of a quorum of the voters do not agree with this node's clock; correct the clocks first"
	case ahead > 0:
		return fmt.Sprintf("the group's time is %s ahead of the clocks, and cannot be set back", humanize.Duration(ahead))
	default:
		return ""
	}
}
