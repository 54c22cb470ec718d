package core

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/member"
)

// probeLifetime is how long the responses to a probe count as evidence. It leaves the slowest working disks time to store the entry.
const probeLifetime = 2 * maxSyncLatency

// probe is the leader's check of the members before a change of the voters.
type probe struct {
	intent    member.Op // the change
	startedAt time.Duration
	sentAt    time.Duration // time of the latest hellos
	version   uint64        // the hello that a member must acknowledge; any other message may have been sent before the probe
	entry     uint64        // raft index of the entry that a member must store, or zero
}

// confirmed probes the members and reports whether op is still the right change. A member counts as healthy only if it
// has responded to the probe. Failures are detected late, and a change of voters that relies on dead members could make
// the next failure a permanent quorum loss.
func (c *confChanger) confirmed(op member.Op) bool {
	if op.Kind == member.Remove && !c.table.Get(op.Member.ID).Voter {
		return true // the removal of a learner does not affect the quorum
	}
	if c.probe.intent == op {
		again, ok := member.Plan(c.probedStates(), c.voterLimit())
		stillPlanned := ok && again == op // with only the members that have responded
		// The delivery of the probe's entry shows that the leader's own disk works too.
		if stillPlanned && c.delivered >= c.probe.entry && !c.awaitsReplacement() {
			c.probe = probe{}
			return true
		}
		if c.now-c.probe.sentAt < planInterval+c.groupLatency() {
			return false
		}
	} else {
		started := c.startProbe(op)
		if !started {
			return false
		}
	}
	c.probe.sentAt = c.now
	for _, peerID := range c.bonded() {
		c.r.hellos.sendHello(peerID, true)
	}
	return false
}

// awaitsReplacement reports whether the removal of a healthy voter must wait for a learner that may be about to catch up. A new leader
// does not know the logs of the learners yet, and would leave the group with fewer voters than necessary.
func (c *confChanger) awaitsReplacement() bool {
	op := c.probe.intent
	// The wait is limited, so that a learner that stays behind does not block the removal.
	return op.Kind == member.Remove && c.now-c.probe.startedAt < planInterval+c.groupLatency() &&
		member.ReplacementPending(c.r.monitor.states(0), op.Member.ID)
}

// Intent returns the change for which this leader is probing the members, or the zero value.
func (r *Replica) Intent() member.Op { return r.confChanger.probe.intent }

// startProbe replaces the probe. In a group on disk, it appends an empty entry unless op lowers the quorum, because a member
// whose disk hangs still responds to a hello. It returns false if raft rejects that entry.
func (c *confChanger) startProbe(op member.Op) bool {
	next := probe{intent: op, startedAt: c.now}
	lowersQuorum := op.Kind != member.Promote && c.table.Voters()%2 == 0
	if c.table.Durable() && !lowersQuorum {
		last, err := c.log.LastIndex()
		appended := err == nil && c.rn.Propose(nil)
		if !appended {
			return false
		}
		next.entry = last + 1
	}
	next.version = c.r.hellos.nextVersion()
	c.probe = next
	return true
}

// expireProbe discards a probe whose responses are too old to rely on.
func (c *confChanger) expireProbe() {
	if c.probe != (probe{}) && c.now-c.probe.startedAt >= c.r.durableTimeout(probeLifetime) {
		c.probe = probe{}
	}
}

// probedStates returns the states of the members, of which only those that have responded to the probes are healthy.
func (c *confChanger) probedStates() []member.State {
	states, progress := c.r.monitor.states(c.probe.sentAt), c.rn.Status().Progress
	for i := range states {
		s := &states[i]
		// The entry tests the member's disk, and the hello shows that the member was alive after the probe started.
		s.Healthy = s.Healthy && progress[s.ID].Match >= c.probe.entry && c.peers[c.table.Get(s.ID).Peer].ackedVersion >= c.probe.version
	}
	return states
}

// onAcknowledged plans again when a member has stored the entry that probes the disks.
func (c *confChanger) onAcknowledged(m *raftpb.Message) {
	if c.probe.entry != 0 && m.GetType() == raftpb.MsgAppResp && m.GetIndex() == c.probe.entry {
		c.schedulePlan()
	}
}
