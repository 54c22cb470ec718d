package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
	"github.com/mosaik-go/mosaik/status"
)

// Obstacle is a possible reason not to bootstrap a group.
type Obstacle = bootstrap.Obstacle

// Survey holds the obstacles, and the other findings of the driver.
type Survey = bootstrap.Survey

// maxListedObstacles limits the obstacles that a status reason lists.
const maxListedObstacles = 4

// SetObstacles implements Engine.
func (r *Replica) SetObstacles(now time.Duration, s Survey) {
	r.advance(now)
	j := &r.joiner
	if slices.Equal(s.Obstacles, j.survey.Obstacles) && s.Lacking == j.survey.Lacking && s.Recent == j.survey.Recent {
		return
	}
	j.recordBlocked() // the previous obstacles may have lasted until now
	before := j.statedPreference()
	j.survey = s
	if j.statedPreference() != before {
		r.hellos.announce()
	}
	r.statusChanged()
	if !r.halted() {
		r.guard(r.bootstrapper.retryPrepare)
	}
}

// FindsNoHistory implements Engine.
func (r *Replica) FindsNoHistory() bool {
	j := &r.joiner
	if r.halted() || !j.historyID.IsZero() || !j.lastHistory.IsZero() {
		return false
	}
	e := j.evidence()
	allUnjoined := len(j.bondedIf((*peer).unjoined)) == len(j.bonded())
	startsWithData := e.Restoring || j.cfg.HasSeed
	// A seed host may be silent only because its route is late.
	return bootstrap.Judge(e).New && allUnjoined && !startsWithData && !j.hasObstacle(bootstrap.SilentSeed)
}

// hasObstacle reports whether this member is unjoined, and has an obstacle of a kind.
func (j *joiner) hasObstacle(k bootstrap.Kind) bool {
	return j.historyID.IsZero() && slices.ContainsFunc(j.survey.Obstacles, func(o Obstacle) bool { return o.Kind == k })
}

// onlyJoins reports whether this member is unjoined, and lacks both a number of members and a list of all hosts.
func (j *joiner) onlyJoins() bool { return j.hasObstacle(bootstrap.NoList) }

// hasNamesake reports whether this member is unjoined, and its store may have the group under another ID. It announces that like a
// known history, so that peers without the data do not bootstrap the group either.
func (j *joiner) hasNamesake() bool { return j.hasObstacle(bootstrap.Namesake) }

// peersThatOnlyJoin returns the bonded peers that would vote in a bootstrap if they had a number of members or a list of all hosts.
func (j *joiner) peersThatOnlyJoin() []id.PeerID {
	return j.bondedIf(func(p *peer) bool { return p.unjoined() && p.hello.Expect == 0 })
}

// statedPreference returns the preference for the hello. A member that only joins poses as an observer until it has joined, so
// that its peers do not count on its vote in a bootstrap.
func (j *joiner) statedPreference() Preference {
	if j.onlyJoins() {
		return Observer
	}
	return j.cfg.Preference
}

// verdict judges what this member knows about the group.
func (j *joiner) verdict() bootstrap.Verdict { return bootstrap.Judge(j.evidence()) }

func (j *joiner) evidence() bootstrap.Evidence {
	witnessed := len(j.witnesses()) > 0 && !j.hasNamesake() // that obstacle blocks too, and has the better advice
	// An order on any connected member counts, because that member needs the votes of the others. So does a backup.
	ordered := j.bondedIf(func(p *peer) bool { return p.unjoined() && p.hello.Flags&wire.BootstrapOrdered != 0 })
	e := bootstrap.Evidence{
		Survey: j.survey, Removed: j.wasRemoved(), Known: j.knowsHistory() || witnessed,
		Alone: j.cfg.BootstrapAlone, Restoring: j.startsFromBackup() || len(j.backupHolders()) > 0, Lost: j.silentLost || len(ordered) > 0,
		Created: j.cfg.Created, RollCall: j.cfg.NeedsRollCall, Connected: j.unjoinedVoters(), Expected: j.r.bootstrapper.expected(),
	}
	e.Obstacles = j.withoutVanished()
	return e
}

// orderEndsWait reports whether this member waits only for hosts that an operator can declare lost.
func (j *joiner) orderEndsWait() bool {
	e := j.evidence()
	e.Lost = true
	v := bootstrap.Judge(e)
	lasts := func(o Obstacle) bool { return o.Kind != bootstrap.Discovery }
	return j.verdict().Wait == bootstrap.WaitObstacles && !slices.ContainsFunc(v.Blocking, lasts)
}

// bootstrapBlocked reports whether this member must not bootstrap a group or vote in a bootstrap.
func (j *joiner) bootstrapBlocked() bool {
	// An erasure must be durable before the next history starts. After a merge, the successor has this member's commands.
	return j.erasing || j.awaitsSuccessor() || j.verdict().Wait != bootstrap.NoWait
}

// handleSilent responds to a RequestSilent or a RequestBootstrap.
func (j *joiner) handleSilent(q *Request) Response {
	if j.inHistory() {
		return Response{Request: q, Failure: "this member has just joined the group"}
	}
	// Any other reason to wait would remain, and has its own remedy.
	if why := j.r.reporter.offlineReason(); why.Code != status.CodeBootstrapBlocked || !j.orderEndsWait() {
		return Response{Request: q, Failure: "this member has no data, and a recovery does not end its wait: " + why.Text}
	}
	q.Silent = j.verdict().Blocking
	if q.Kind == RequestBootstrap {
		j.silentLost, j.removed = true, false
		j.r.hellos.announce()
		j.tickObstacles()
	}
	return Response{Request: q}
}

// wasRemoved reports whether this member's durable log was part of the group, so that it must not bootstrap a second
// history. A member in memory retains no log to protect, and BootstrapAlone means that the user accepts the risk.
func (j *joiner) wasRemoved() bool { return j.removed && j.cfg.Durable && !j.cfg.BootstrapAlone }

// recordBlocked restarts the bootstrap delay if a peer that may lead to other members blocks the bootstrap.
func (j *joiner) recordBlocked() {
	// Once such a peer connects, its members still need time to be discovered. The first round of discovery does not restart the
	// delay, because the two run concurrently.
	if slices.ContainsFunc(j.verdict().Blocking, func(o Obstacle) bool { return !o.Kind.OfMember() && o.Kind != bootstrap.Discovery }) {
		j.lastBlocked = j.now
	}
}

// tickObstacles records when obstacles last blocked the bootstrap. It also updates overdue and blocked for the status.
func (j *joiner) tickObstacles() {
	j.recordBlocked()
	overdue := j.now >= j.unjoinedSince+j.bootstrapDelay()
	if j.pendingDiscovery() != "" && !j.blocked { // each peer that connects later is asked too
		j.delayedTo = j.now - j.cfg.BootstrapDelay
		j.r.reads.Postpone(j.delayedTo)
	}
	// The members that slow discovery has just listed get one bootstrap delay to connect before they are reported.
	connecting := j.delayedTo > j.unjoinedSince && j.now < j.delayedTo+2*j.cfg.BootstrapDelay
	searching := connecting || j.pendingDiscovery() != ""
	persistent := func(o Obstacle) bool {
		if o.Kind == bootstrap.NoList {
			return !searching
		}
		// Every start waits for discovery, so that wait is no sign of a problem.
		return o.Kind != bootstrap.Discovery && !(connecting && (o.Kind == bootstrap.SilentMember || o.Kind == bootstrap.Holder))
	}
	v := j.verdict()
	// The status reports a blocked bootstrap only for waits that are not a normal part of a start.
	groupExists := v.Wait == bootstrap.WaitAdmission || (v.Wait == bootstrap.WaitHistory && j.historyIsUnreachable())
	j.setBlocked(overdue, overdue && (groupExists || slices.ContainsFunc(v.Blocking, persistent)))
}

// pendingDiscovery describes what discovery is waiting for, if that keeps this member from bootstrapping the group.
func (j *joiner) pendingDiscovery() string {
	for _, o := range j.verdict().Blocking {
		if o.Kind == bootstrap.Discovery {
			return o.Text
		}
	}
	return ""
}

func (j *joiner) setBlocked(overdue, blocked bool) {
	if overdue != j.overdue || blocked != j.blocked {
		j.overdue, j.blocked = overdue, blocked
		j.statusChanged()
	}
}

// whyBlocked lists the obstacles for a status reason, each preceded by a semicolon.
func (j *joiner) whyBlocked() string {
	var texts []string
	for _, o := range j.survey.Obstacles {
		// Obstacles are normal until the bootstrap is overdue. Unless it is blocked, the driver lists the rejected peers itself.
		if j.blocked || (j.overdue && !o.Kind.Rejected()) {
			texts = append(texts, "; "+o.Text)
		}
	}
	if more := len(texts) - maxListedObstacles; more > 1 {
		texts = append(texts[:maxListedObstacles], fmt.Sprintf("; and %d more peers", more))
	}
	return strings.Join(texts, "")
}

// blockedReason explains why obstacles block the bootstrap, and names the order that overrides them.
func (j *joiner) blockedReason() reason.Reason {
	text := "bootstrap blocked: the group may already exist" + j.whyBlocked()
	switch {
	case j.hasObstacle(bootstrap.RejectedTicket), j.hasNamesake(), j.hasObstacle(bootstrap.Holder): // they have their own remedies
	case j.orderEndsWait():
		text += "; if those hosts are permanently lost, " + j.cfg.Target.Command("recover NETWORK GROUP") + " on this host shows the plan to start without them"
		fallthrough
	default:
		text += "; groups.BootstrapAlone() bootstraps it anyway"
	}
	return reason.New(j.blockedCode(), text)
}

// onlyJoinsReason explains the wait of a member that only joins, while no connected peer has the group or can bootstrap it.
func (j *joiner) onlyJoinsReason() reason.Reason {
	if !j.blocked {
		return reason.New(status.CodeJoining, "looking for the group"+j.whyBlocked())
	}
	return reason.New(j.blockedCode(), "no reachable peer has the group"+j.whyBlocked())
}

// blockedCode returns the status code of a blocked bootstrap: the code of the first obstacle that has one.
func (j *joiner) blockedCode() status.Code {
	for _, o := range j.survey.Obstacles {
		if o.Code != "" {
			return o.Code
		}
	}
	return status.CodeBootstrapBlocked
}

// recordVanished remembers a disconnecting peer that was about to bootstrap a group in memory together with this member.
func (j *joiner) recordVanished(peerID id.PeerID, h *wire.Hello) {
	delete(j.vanished, peerID)
	// A bootstrap without the peer is harmless only for a new group in memory. If either side has had a history, knows of one or has a
	// backup, it could create a second history, so the peer remains an obstacle.
	selfIsNew := !j.inHistory() && j.lastHistory.IsZero()
	peerIsNew := h.HistoryID.IsZero() && h.Condition&(wire.KnowsHistory|wire.HasBackup) == 0
	if j.cfg.Durable || !selfIsNew || !peerIsNew {
		return
	}
	if j.vanished == nil {
		j.vanished = make(map[id.PeerID]bool)
	}
	j.vanished[peerID] = j.ranksBefore(peerID)
}

// withoutVanished returns the obstacles, except for vanished peers that the connected members outnumber. In a partition, the other
// side keeps waiting. Of two members, the one that has lost the proposer continues.
func (j *joiner) withoutVanished() []Obstacle {
	lostProposer := false
	rest := slices.DeleteFunc(slices.Clone(j.survey.Obstacles), func(o Obstacle) bool {
		before, vanished := j.vanished[o.Peer]
		lostProposer = lostProposer || before
		return vanished
	})
	// At most one side of a partition may bootstrap. Neither of two members outnumbers the other, so their ranks break the tie.
	if lost := len(j.survey.Obstacles) - len(rest); lost < j.unjoinedVoters() || (lost == 1 && lostProposer) {
		return rest
	}
	return j.survey.Obstacles
}
