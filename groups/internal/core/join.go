package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// rankDelay is the additional bootstrap delay per rank.
const rankDelay = 500 * time.Millisecond

// successorWait is how long a member whose history has ended accepts no other history than the successor.
const successorWait = 3 * time.Second

// joiner brings an unjoined member into a history. If a bonded peer has a history, the member asks to join it.
// Otherwise, after a delay for discovering peers, the unjoined member with the lowest rank bootstraps a history; see
// bootstrap.go and claim.go. Each further rank waits half a second longer, so that it takes over if that member crashes.
// obstacles.go has the reasons not to bootstrap a history, and skipdelay.go the case that needs no delay.
//
// Example: d joins the history of a, b and c, and b is the leader (testdata/example_joining.txt).
//
//	d -> b     Join       d's member ID, its nonce, and whether its log is durable
//	b          log        add d as a learner
//	b -> d     Admitted   the ancestry of the history; d starts with an empty log
//	b -> d     MsgApp     the log, or a snapshot if it was compacted; see snapshots.go
//	b          log        promote d, if the policy calls for another voter and d has caught up
//
// d repeats Join every half second until it is in a history. If Admitted is lost, the leader resends it in response to
// the next Join. If b crashes, d learns of the new leader from a or c and sends Join there.
type joiner struct {
	component
	initialPolicy Policy               // the configured policy, or the policy of the last history
	unjoinedSince time.Duration        // time at which the member started or left its last history
	listed        []id.PeerID          // peers that the catalog lists as members of the group
	lastNonces    map[id.PeerID]uint64 // last known boot nonces of listed peers that disconnected
	vanished      map[id.PeerID]bool   // those that had no history; true if they rank before this member
	successor     wire.HistoryID       // history that the last one merged into; preferred over all others
	lastHistory   wire.HistoryID       // history that this member left last, or zero
	lastRequest   *joinTarget          // target of the latest join request, or nil
	known         knownHistory         // see known.go
	retained      *retainedLog         // see retained.go; nil if there is none

	survey      Survey        // as passed to SetObstacles
	lastHeard   time.Duration // last time at which a bonded peer had a history
	lastBlocked time.Duration // last time a peer that may lead to members blocked the bootstrap
	lastNotDue  time.Duration // last time at which the bootstrap was not due

	// delayedTo is when the bootstrap delay would have started in order to end with the first round of discovery. The
	// timeout of calls and reads counts from then, so that slow discovery does not make them fail.
	delayedTo time.Duration

	removed  bool // this member was removed from a history
	erasing  bool // the erasure of the retained log is not durable yet
	overdue  bool // the bootstrap delay has expired
	blocked  bool // the bootstrap is overdue because of obstacles
	disputed bool // connected members have had different backups since this member started

	silentLost bool // an operator has declared the absent hosts lost
}

// joinTarget identifies a join request.
type joinTarget struct {
	history wire.HistoryID
	leader  id.PeerID
	member  uint64 // member ID used in the request
}

// tick takes the next step toward joining or bootstrapping a history.
func (j *joiner) tick() {
	if j.r.departure.active {
		j.r.bootstrapper.withdrawClaim()
		return
	}
	if j.cfg.Exists {
		j.cfg.Exists = false
		j.setKnown(knownHistory{exists: true, id: j.known.id})
	}
	if j.r.bootstrapper.releaseVote() {
		j.r.saveRecord(func() {})
	}
	step := j.next()
	if step != stepBootstrap {
		j.lastNotDue = j.now
		j.r.bootstrapper.withdrawClaim()
	}
	switch step {
	case stepJoin:
		if j.now == j.r.hellos.lastRetry {
			j.joinBest()
		}
	case stepBootstrap:
		if j.retained != nil { // only with Config.BootstrapAlone
			j.eraseRetained()
		} else if j.awaitsLowerRank() {
			j.r.bootstrapper.withdrawClaim()
		} else {
			j.r.bootstrapper.startBallot()
		}
	}
}

// awaitsLowerRank reports whether a due bootstrap must wait for a member of lower rank. On a slow link, the news of its
// history could cross this member's. Its bootstrap delay may have started only now, so the wait includes that delay.
func (j *joiner) awaitsLowerRank() bool {
	wait := time.Duration(j.position()) * j.responseTimeout(0)
	return wait > 0 && j.now < j.lastNotDue+j.bootstrapDelay()+wait
}

// onEntered forgets the earlier histories when the member enters a history.
func (j *joiner) onEntered() {
	j.removed, j.silentLost = false, false
	j.cfg.Exists, j.cfg.Created = false, false
	j.known, j.vanished = knownHistory{}, nil
}

// joinStep is the next action of an unjoined member.
type joinStep uint8

const (
	stepWait      joinStep = iota
	stepJoin               // join the history of a peer
	stepBootstrap          // bootstrap a new history
)

// next returns the action that is due.
func (j *joiner) next() joinStep {
	voters := 1     // unjoined potential voters, including this member
	silent := false // a newly bonded peer has not sent its hello yet
	for _, peerID := range j.bonded() {
		p := j.peers[peerID]
		h := p.hello
		if !p.introduced() {
			// The peer may have a history. Unless the member needs a roll call, the wait is limited, so that a peer that never
			// responds cannot prevent the bootstrap.
			silent = silent || j.cfg.NeedsRollCall || !j.responseOverdue(peerID, p.upSince, j.cfg.BootstrapDelay)
			continue
		}
		if j.inObsoleteHistory(h) {
			continue
		}
		if !h.HistoryID.IsZero() {
			j.lastHeard = j.now
			j.setBlocked(false, false)
			return stepJoin
		}
		if h.Preference != member.Observer {
			voters++
		}
	}
	j.tickObstacles()
	lacksQuorum := voters < genesis.Quorum(j.r.bootstrapper.expected())
	if silent || lacksQuorum || !j.mayBootstrap() {
		return stepWait
	}
	wait, since := j.bootstrapDelay(), max(j.unjoinedSince, j.lastBlocked)
	peerMissing := j.listedPeerMissing()
	switch {
	case peerMissing && j.removed:
		// The history that removed this member exists, and the missing peer may have it, so this wait has no limit.
		return stepWait
	case (peerMissing || voters < j.r.bootstrapper.expected()) && j.now < since+2*wait:
		// A listed peer may have a history, and an expected member should vote, so they get a second bootstrap delay.
		return stepWait
	case j.now < since+wait:
		return stepWait
	case j.now < since+wait+time.Duration(j.position())*rankDelay: // the members of lower rank go first
		return stepWait
	}
	return stepBootstrap
}

// mayBootstrap reports whether this member may propose a history, given enough time and votes. The proposer becomes a
// voter, and after a restore the history must start from the chosen backup.
func (j *joiner) mayBootstrap() bool {
	return j.cfg.Preference != Observer && !j.bootstrapBlocked() && j.mayPropose(j.cfg.Self)
}

// inObsoleteHistory reports whether a peer is still in a history that has merged into another, or that this member's backup replaces.
// Such a peer can neither admit this member nor vote in a bootstrap.
func (j *joiner) inObsoleteHistory(h *wire.Hello) bool {
	return j.hasEnded(h.HistoryID) || j.supersedes(h)
}

// position returns the number of unjoined potential voters that rank before this member.
func (j *joiner) position() (before int) {
	for _, peerID := range j.bonded() {
		h := j.peers[peerID].hello
		if h == nil || j.inObsoleteHistory(h) || h.Preference == member.Observer {
			continue // this peer will not propose a history, so waiting for it would only delay the bootstrap
		}
		if j.ranksBefore(peerID) {
			before++
		}
	}
	return before
}

// ranksBefore reports whether a peer that has sent a hello has a lower rank than this member.
func (j *joiner) ranksBefore(peerID id.PeerID) bool {
	selfReluctant, me := j.rank(j.cfg.Self, uint8(j.cfg.Preference))
	reluctant, hash := j.rank(peerID, j.peers[peerID].hello.Preference)
	return compareRank(reluctant, hash, selfReluctant, me) < 0
}

// bootstrapDelay returns how long this member looks for a history before it bootstraps one, if it has the lowest rank.
func (j *joiner) bootstrapDelay() time.Duration {
	if j.cfg.Preference == Reluctant && !j.cfg.Standby {
		return j.cfg.BootstrapDelay * reluctantFactor
	}
	return j.cfg.BootstrapDelay
}

// listedPeerMissing reports whether the catalog lists a peer that has not sent a hello yet and so may have a history.
func (j *joiner) listedPeerMissing() bool {
	for _, peerID := range j.listed {
		if p := j.peers[peerID]; peerID != j.cfg.Self && !p.introduced() {
			return true
		}
	}
	return false
}

// rank returns the sort key of a member that could bootstrap a history. Members that want to lead come first, and ties
// are broken by a hash that differs between groups.
func (j *joiner) rank(p id.PeerID, preference uint8) (reluctant bool, hash id.ID) {
	return preference != member.Normal, j.cfg.Group.Derive([]byte("founder"), p[:])
}

func compareRank(aReluctant bool, a id.ID, bReluctant bool, b id.ID) int {
	if aReluctant != bReluctant {
		if bReluctant {
			return -1
		}
		return 1
	}
	return cmp.Compare(a.Compare(b), 0)
}

// joinBest sends a join request to the leader of the best history among the bonded peers. tick repeats the request
// until it is granted.
func (j *joiner) joinBest() {
	if best := j.best(); best != nil {
		j.sendJoin(best.HistoryID, best.Leader)
	}
}

// onHistorySeen sends a join request if the best history or its leader has changed since the last request.
func (j *joiner) onHistorySeen() {
	if best := j.best(); best != nil && (j.lastRequest == nil || *j.lastRequest != joinTarget{best.HistoryID, best.Leader, j.self}) {
		j.sendJoin(best.HistoryID, best.Leader)
	}
}

// best returns a peer's hello for the best history that this member can join now, or nil.
func (j *joiner) best() (best *wire.Hello) {
	if j.r.departure.active || j.r.disk.stalled() {
		return nil // the group would add a member that is about to stop, or that cannot store entries
	}
	successor := j.mergedInto(j.successor)
	joinable, _ := j.r.conflicts.joinable()
	for _, peerID := range j.bonded() {
		h := j.peers[peerID].hello
		switch {
		case h == nil || h.HistoryID.IsZero() || j.hasEnded(h.HistoryID): // the peer has no history to join
			continue
		case h.Leader.IsZero() || !j.bondedWith(h.Leader): // only the leader admits members, and requests are not relayed
			continue
		case h.Condition&wire.Yielded != 0: // the history serves no calls, and further voters could make it stop the other one
			continue
		case j.canApply(h.Types.Last()) != nil: // this program is too old for the history's commands
			continue
		case !joinable(h): // the history is in conflict with another, and this member has no reason to prefer it
			continue
		case j.lacksBackup(h) || !j.replacesRetained(h): // joining would erase data that the history does not have
			continue
		}
		if h.HistoryID == successor {
			return h
		}
		if best == nil || likelierToSurvive(h, best) {
			best = h
		}
	}
	if j.awaitsSuccessor() {
		return nil
	}
	return best
}

// likelierToSurvive reports whether the history in a is more likely to survive a merge than the history in b. A member of the losing
// history would have to join again, and a frozen history has already started to merge into another.
func likelierToSurvive(a, b *wire.Hello) bool {
	if a.Frozen != b.Frozen {
		return b.Frozen
	}
	return keyOf(a).Outranks(keyOf(b))
}

// awaitsSuccessor reports whether this member waits for a bond to the leader of the successor. Any other history lacks
// the member's session and its acknowledged commands.
func (j *joiner) awaitsSuccessor() bool {
	return !j.successor.IsZero() && j.now < j.unjoinedSince+j.r.changeTimeout(successorWait)
}

// sendJoin asks the leader of history g to add this member.
func (j *joiner) sendJoin(g wire.HistoryID, leader id.PeerID) {
	me := j.selfMember()
	j.lastRequest = &joinTarget{g, leader, me.ID}
	j.send(leader, &wire.Join{HistoryID: g, Member: me.ID, Nonce: me.Nonce, Preference: me.Preference, Durable: me.Durable})
}

// onAdmitted enters an existing history with an empty log, which the leader then fills.
func (j *joiner) onAdmitted(from id.PeerID, m *wire.Admitted) {
	if !j.historyID.IsZero() || m.Member != j.self {
		return // the message is a duplicate, or responds to a request under an earlier ID
	}
	if j.erasing {
		return // the new history's snapshots could have the same names as those that are being erased
	}
	if !validAncestry(&m.Ancestry) || j.hasEnded(m.Ancestry.HistoryID) {
		return
	}
	if slices.ContainsFunc(m.Ancestry.Founders, func(f wire.Member) bool { return f.ID == j.self }) {
		return // an initial voter enters through onFounded
	}
	if !j.peers[from].announcesHistory(m.Ancestry.HistoryID) {
		return // the sender has not announced this history
	}
	if j.retained != nil {
		j.eraseRetained() // the leader repeats the message
		return
	}
	j.r.start(m.Ancestry)
	j.r.hellos.announce()
}

// onRemoved handles the notice that this member was removed. Usually, any member of the same history may send it, because all
// members that this member knows may be gone.
func (j *joiner) onRemoved(from id.PeerID, m *wire.Removed) {
	if m.Member != j.self {
		return
	}
	p := j.peers[from]
	if m.HistoryID.IsZero() || !p.announcesHistory(m.HistoryID) {
		return // only a member of a history knows whom it has removed
	}
	switch {
	case j.historyID.IsZero():
		// This member was added and removed before it was notified, so it must retry under a new ID.
		j.self = j.newID()
		j.r.hellos.announce()
		j.joinBest()
	case m.HistoryID != j.historyID:
	case p.hello.Leader != from && j.r.voterChange.needsLeaderConfirmation():
		// The last voter may need this member's vote until it has synced the removal, and only that voter knows when it has.
	case j.r.departure.active:
		j.r.departure.confirm()
	case j.r.stores.mayOutliveLog(p):
		j.r.merger.onRemovedWithWrites(false)
	default:
		j.r.rejoin()
	}
}
