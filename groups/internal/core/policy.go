package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Settings that all members must agree on are part of the log. The founder of a history writes what it was started
// with; others take that over, whatever they were started with. A change is a control entry with the whole new policy,
// whose revision follows on that of the one before: so a change that is proposed twice, or that comes behind another
// one, has no effect, and the member that wants it proposes it again on top of the other.

// Policy is the settings that the members of a history have in common.
type Policy = wire.Policy

// MergePolicy says what happens to the commands of a history that merges into another one.
type MergePolicy = wire.MergePolicy

const (
	MergeRepropose = wire.MergeRepropose
	MergeSurface   = wire.MergeSurface
	MergeResolve   = wire.MergeResolve
)

// Resolved is one call that a MergeResolve proposes.
type Resolved struct {
	Count   int
	Payload []byte
}

// Parts says which parts of a policy are meant.
type Parts uint8

// The parts of a policy.
const (
	PartExpect Parts = 1 << iota
	PartMaxVoters
	PartMerge
	PartAvailable
)

// Wish is a policy of which only some parts are wished for.
type PolicyUpdate struct {
	Parts  Parts
	Policy Policy
}

// On returns a policy with the wish fulfilled.
func (w *PolicyUpdate) ApplyTo(p Policy) Policy {
	if w.Parts&PartExpect != 0 {
		p.Expect = w.Policy.Expect
	}
	if w.Parts&PartMaxVoters != 0 {
		p.MaxVoters = w.Policy.MaxVoters
	}
	if w.Parts&PartMerge != 0 {
		p.Merge = w.Policy.Merge
	}
	if w.Parts&PartAvailable != 0 {
		p.Available = w.Policy.Available
	}
	return p
}

// Unmet returns the parts of the wish that a policy does not fulfil.
func (w *PolicyUpdate) Diff(p Policy) (parts Parts) {
	for part := PartExpect; part <= PartAvailable; part <<= 1 {
		if one := (PolicyUpdate{w.Parts & part, w.Policy}); one.ApplyTo(p) != p {
			parts |= part
		}
	}
	return parts
}

// wanted is the policy that a member is started with.
func (c *Config) wanted() Policy {
	return Policy{Expect: c.Expect, MaxVoters: c.MaxVoters, Merge: c.Merge, Available: c.AvailabilityFirst}
}

// settings is how the settings that all members have in common change. They are in the log, and what the log says is in
// membership, so this part has no fields.
//
// Example: a user of c changes MaxVoters, and b leads.
//
//	c -> b     SetPolicy  the whole policy with the change, as revision 5
//	b          log        policy, revision 5
//	c          answers its user when that entry is committed
//
// c repeats SetPolicy every 0.3 s. If another change has become revision 5 meanwhile, c sends its own on top of that,
// as 6.
type settings struct{ part }

// configureEvery is how often a change is proposed until it is in the log.
const configureEvery = 300 * time.Millisecond

// pursue takes the next step of a change of the policy.
func (s *settings) pursue(q *Request) (a Response, done bool) {
	a = Response{Request: q}
	if s.rn != nil && s.policy.Change == q.change {
		return a, true
	}
	if q.sent && s.policy.Revision >= q.revision {
		q.sent = false // another change came first
	}
	leader, there := s.reachableLeader()
	switch {
	case q.done:
		return a, true
	case s.fenced():
		a.Outcome, a.Failure = FailedFenced, "the group takes no commands any more"
		return a, true
	case q.withdrawn:
		a.Outcome, a.Failure = q.outcome(FailedCancelled), "it was given up"
		return a, true
	case !there && s.now-max(q.since, s.r.leaderless()) >= s.cfg.Patience:
		a.Outcome, a.Failure = q.outcome(FailedOffline), s.r.describing.why()
		return a, true
	case !there || s.now-q.last < configureEvery:
		return a, false
	}
	q.last = s.now
	next := q.Update.ApplyTo(s.policy)
	next.Revision, next.Change = s.policy.Revision+1, q.change
	m := &wire.SetPolicy{HistoryID: s.historyID, Policy: next}
	q.sent, q.revision = true, next.Revision
	if s.isLeader() {
		s.onSetPolicy(s.cfg.Self, m)
	} else {
		s.send(leader, m)
	}
	return a, false
}

// outcome says how the question ended, which is not known if the change may still come to be committed.
func (q *Request) outcome(f Failure) Failure {
	if q.sent {
		return FailedUnknown
	}
	return f
}

// onSetPolicy puts a change into the log, unless one of another kind is under way there: it is asked for again.
func (s *settings) onSetPolicy(_ id.PeerID, m *wire.SetPolicy) {
	if l := &s.r.leading; !s.mayChange() || l.controlAt > s.handed || !m.Policy.Valid() || m.Policy.Revision != s.policy.Revision+1 || m.Policy.Types != s.policy.Types {
		return
	}
	s.r.leading.proposeControl(controlPolicy, wire.AppendPolicy(nil, &m.Policy))
}

// mayChange reports whether this member leads, and its history is in a state in which the policy may change.
func (s *settings) mayChange() bool {
	l := &s.r.leading
	return s.isLeader() && !l.Fresh && s.r.leading.ownTermCommitted() && !s.r.rounds.paused() && l.end.mergeState.Phase == genesis.Active
}

// commit follows a change of the policy. From the freeze of a history to its end there is none, so that all its
// members merge by the same.
func (s *settings) commit(payload []byte) error {
	p, err := decodePolicy(payload)
	if err != nil {
		return err
	}
	if !takesEffect(&s.mergeState, &s.policy, &p) {
		return nil
	}
	before := s.policy.Types
	s.policy = p
	if err := s.followTypes(before); err != nil {
		return err
	}
	if before != p.Types {
		s.r.hellos.announce()
	}
	s.r.membersChanged()
	s.r.changes.policyChanged()
	s.r.asking.policyChanged(p.Change)
	return nil
}

// takesEffect reports whether a policy in the log follows on the one in force.
func takesEffect(state *genesis.MergeState, now, next *Policy) bool {
	return state.Phase == genesis.Active && next.Revision == now.Revision+1
}

// decodePolicy reads the payload of a control entry.
func decodePolicy(payload []byte) (Policy, error) {
	p, rest, err := wire.DecodePolicy(payload)
	if err != nil || len(rest) > 0 || !p.Valid() {
		return Policy{}, errControl
	}
	return p, nil
}
