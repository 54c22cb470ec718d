package member

import "testing"

// An observer that has recovered a group keeps its vote only until another member can vote.
func TestVotingObserverIsDemoted(t *testing.T) {
	t.Parallel()
	observer := State{ID: 1, Voter: true, Observer: true, Leader: true}
	newcomer := State{ID: 2, Healthy: true, CaughtUp: true}
	if op, ok := Plan([]State{observer}, 5); ok {
		t.Errorf("only member: planned %+v, want no change", op)
	}
	if op, ok := Plan([]State{observer, newcomer}, 5); !ok || op.Kind != Promote || op.Member.ID != 2 {
		t.Errorf("with a learner: planned %+v, %v, want its promotion", op, ok)
	}
	newcomer.Voter, newcomer.Leader = true, true
	observer.Leader, observer.Healthy = false, true
	all := []State{observer, newcomer}
	if Stable(all, 5) {
		t.Error("a membership with a voting observer is reported as stable")
	}
	if op, ok := Plan(all, 5); !ok || op.Kind != Demote || op.Member.ID != 1 {
		t.Errorf("with another leader: planned %+v, %v, want the observer's demotion", op, ok)
	}
}
