package core

import "github.com/mosaik-go/mosaik/groups/internal/wire"

// rollout decides whether the driver must write states in a form that v0.15 reads. That form loses time zones and the sharing of
// pointers, so it is used only while a member may run that release.
//
// A member that is down could run any release. A member therefore keeps what it has concluded while it knew all members, and the driver
// stores that. Members also notify each other, because one that joins during an outage cannot know all of them. The log is of no use here,
// because v0.15 stops at an entry that it does not know.
type rollout struct {
	complete bool // no member runs v0.15
	portable bool // see Status.PortableStates
}

// isOld reports whether a peer, which may be nil, ran v0.15 when it sent its last hello.
func (p *peer) isOld() bool { return p.hasSentHello() && !p.announces(wire.HasFlags) }

// updateRollout maintains r.rollout. It does nothing unless Config.TracksRollout is set.
func (r *Replica) updateRollout() {
	if !r.cfg.TracksRollout || r.halted() {
		return
	}
	hasOld, knowsAll := r.memberReleases()
	says := func(p *peer) bool { return p.announcesHistory(r.historyID) && p.hello.Flags&wire.RolledOut != 0 }
	next := r.rollout
	if r.inHistory() {
		// The members of a log that is being replayed may be incomplete.
		next.complete = !hasOld && (next.complete || (knowsAll && r.online()) || len(r.bondedIf(says)) > 0)
		next.portable = !next.complete
	} else { // only the first snapshot of a new history is written now
		next.portable = hasOld
	}
	if next == r.rollout {
		return
	}
	completes := next.complete && !r.rollout.complete
	r.rollout = next
	r.statusChanged()
	if completes {
		r.hellos.announce()
	}
}

// memberReleases reports whether a member or a peer that may join runs v0.15, and whether the releases of all members are known.
func (r *Replica) memberReleases() (hasOld, knowsAll bool) {
	for _, p := range r.peers {
		hasOld = hasOld || (p.isUp() && p.isOld())
	}
	if !r.inHistory() {
		return hasOld, false
	}
	knowsAll = true
	for _, row := range r.table.All() {
		p := r.peers[row.Peer]
		if row.Peer != r.cfg.Self {
			hasOld, knowsAll = hasOld || p.isOld(), knowsAll && p.hasSentHello()
		}
	}
	return hasOld, knowsAll
}
