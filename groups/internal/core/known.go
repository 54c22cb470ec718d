package core

import (
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
	"github.com/mosaik-go/mosaik/status"
)

// A history with durable members outlives every connection to them, so their silence does not prove that it has ended. An
// unjoined member that has seen such a history therefore neither bootstraps the group nor votes in a bootstrap, until it has
// entered a history. A durable member stores that knowledge in its record, and announces it, so that its peers wait as well.
//
// Only an operator ends the wait: by deleting the record, by restoring a backup, or with Config.BootstrapAlone.

// knownHistory is a history with durable members that an unjoined member knows to exist.
type knownHistory struct {
	exists bool
	id     wire.HistoryID // zero if the member has learned of the history from Config.Exists
}

// observeHistory updates the known history from the hello of a peer.
func (j *joiner) observeHistory(h *wire.Hello) {
	o := j.r.conflicts.originOf(h)
	switch {
	case h.HistoryID.IsZero() || j.hasEnded(h.HistoryID) || j.isDeleted(h.HistoryID):
		// There is no history that could admit this member, so the wait would never end.
	case !o.seed.IsZero() && !o.settled:
		// A seeded history holds only its seed until a quorum has joined it, and the members may repeat its bootstrap.
	case announcesDurableHistory(h):
		j.setKnown(knownHistory{exists: true, id: h.HistoryID})
	case h.HistoryID == j.known.id && !h.Joining:
		// The durable members have left. A peer that is still joining does not know the current members, so its hello is no evidence.
		j.setKnown(knownHistory{})
	}
}

// announcesDurableHistory reports whether the history of a peer has durable members.
func announcesDurableHistory(h *wire.Hello) bool {
	return h.Condition&wire.InMemory == 0
}

// setKnown replaces the known history, and abandons this member's ballot.
func (j *joiner) setKnown(k knownHistory) {
	// Each hello repeats the same history, which must not cause another write or abandon a ballot.
	// A restored member must not wait for the history that its backup replaces.
	if k == j.known || j.startsFromBackup() || j.cfg.Bugs.ForgetHistories {
		return
	}
	j.known, j.r.bootstrapper.campaign = k, nil
	j.r.saveRecord(func() {})
	j.statusChanged()
}

// isDeleted calls Config.Deleted.
func (e *env) isDeleted(g wire.HistoryID) bool { return e.cfg.Deleted != nil && e.cfg.Deleted(g) }

// startsFromBackup reports whether an operator has restored this member, and so has declared the earlier members lost.
func (j *joiner) startsFromBackup() bool { return j.cfg.Restored && j.lastHistory.IsZero() }

// knowsHistory reports whether this member is unjoined and must wait for a history that it knows to exist.
func (j *joiner) knowsHistory() bool {
	// Config.Exists counts until the next tick moves it into j.known. A deleted history has no members left to wait for.
	known := j.cfg.Exists || (j.known.exists && !j.isDeleted(j.known.id))
	waived := j.cfg.BootstrapAlone || j.startsFromBackup() // an operator has given up that history
	// A durable member that was removed knows from its removal that the group exists, even if j.known is not set.
	mustWait := j.wasRemoved() || (known && !waived)
	return j.historyID.IsZero() && mustWait
}

// witnesses returns the bonded peers that wait for a history that they know to exist.
func (j *joiner) witnesses() []id.PeerID {
	return j.bondedIf(func(p *peer) bool { return p.introduced() && p.hello.Condition&wire.KnowsHistory != 0 })
}

// historyIsUnreachable reports whether the wait for a known history is more than the time that its members need to connect.
func (j *joiner) historyIsUnreachable() bool {
	return j.now >= max(j.unjoinedSince, j.lastHeard)+j.bootstrapDelay() && !j.hasObstacle(bootstrap.Holder)
}

// knownHistoryReason explains why a member that waits for a known history is offline.
func (j *joiner) knownHistoryReason() reason.Reason {
	if !j.historyIsUnreachable() { // the data is probably within reach, so the status must not advise giving it up
		code := status.CodeJoining
		if j.blocked {
			code = j.blockedCode()
		}
		return reason.New(code, "the group has a history on disk; waiting for one of its members"+j.whyBlocked())
	}
	history, reset := "a history on disk", "restart this process"
	switch {
	case !j.knowsHistory():
		history += " according to " + listPeers(j.witnesses(), j.cfg.PeerName)
		reset = "follow the status of each of those nodes"
	case j.cfg.Durable:
		reset = "stop this node, run " + j.cfg.Target.Command("store delete DIR GROUP --yes") + ", and start it again"
	}
	var text strings.Builder
	text.WriteString("bootstrap blocked: the group has " + history + ", and none of its members is reachable; " +
		"start a node that has the data; to give up the data and start empty instead, " + reset)
	for _, o := range j.survey.Obstacles {
		if o.Kind.Rejected() {
			text.WriteString("; " + o.Text)
		}
	}
	return reason.New(status.CodeHistoryUnreachable, text.String())
}
