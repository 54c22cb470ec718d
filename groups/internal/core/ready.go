package core

import "time"

// maxPromotionWait limits how long a new member is not ready for lack of a vote. The leader may never promote it, for example if only
// this member cannot reach a voter. The limit covers the detection of a failure and the default VolatileRemoval.
const maxPromotionWait = 30 * time.Second

// AwaitsVote reports whether this member is online, but the next member of a rolling restart must not stop until it votes.
func (s *Status) AwaitsVote(now time.Duration) bool { return s.Online && now < s.VoteDeadline }

// promotionWait computes Status.VoteDeadline. A member waits only once, so that the failure of a voter does not take all spares out of service.
type promotionWait struct {
	deadline time.Duration
	over     bool
}

// update returns the deadline for the status of an online member, or zero.
func (w *promotionWait) update(r *Replica, s *Status) time.Duration {
	switch {
	case w.over || r.cfg.Bugs.ReadyWithoutVote || !needsVote(&r.cfg, s):
		*w = promotionWait{over: true}
	case w.deadline == 0:
		w.deadline = r.now + r.changeTimeout(maxPromotionWait)
	}
	return w.deadline
}

// needsVote reports whether this member should get a vote before another member stops: the group has too few voters to tolerate a
// failure, or lacks a voter in memory, which does not return. A missing voter on disk counts only if the group tolerates no further failure.
func needsVote(cfg *Config, s *Status) bool {
	if s.Role != RoleLearner || cfg.Preference == Observer {
		return false // it already has a vote, or will not get one
	}
	reachable, replacesDurable := 0, false
	vacancy := s.Voters < min(minTolerantVoters, s.Policy.MaxVoters)
	for _, m := range s.Members {
		switch {
		case !m.Voter:
		case m.Durable && !cfg.Durable && !cfg.VoteInMemory:
			return false // the leader gives no vote to a member in memory beside voters on disk
		case m.Reachable:
			reachable++
		case m.Durable:
			replacesDurable = cfg.Durable
		default:
			vacancy = true
		}
	}
	nextFailureLosesQuorum := reachable-1 <= s.Voters/2
	return vacancy || (replacesDurable && nextFailureLosesQuorum)
}
