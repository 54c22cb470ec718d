package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// typedGroup returns a group of three with an active type, which merges with no other history.
func typedGroup(t *testing.T) *cluster {
	c := newCluster()
	c.configure = func(cfg *Config) {
		withVersion("1")(cfg)
		cfg.MayMerge = func() bool { return false }
	}
	c.formGroup("a", "b", "c")
	if !c.runUntil(10*time.Second, func() bool { return c.leader().status.Policy.Types != "" }) {
		t.Fatal("the group has no type")
	}
	return c
}

// A member of v0.15 submits no large value until the leader has added the mark. No other change of the types is accepted.
func TestLeaderAddsRequestedMark(t *testing.T) {
	t.Parallel()
	c := typedGroup(t)
	leader := c.leader()
	before := leader.status.Policy.Types
	for _, x := range []struct{ requested, want wire.Types }{
		{before.Add("2").WithLargeValues(), before},
		{before.WithLargeValues(), before.WithLargeValues()},
		{before.WithFormat10(), before.WithFormat10()},
		{before.WithLargeValues(), before.WithFormat10()},
	} {
		next := leader.status.Policy
		next.Types, next.Revision = x.requested, next.Revision+1
		leader.eng.policies.onSetPolicy(c.followers()[0].eng.cfg.Self, &wire.SetPolicy{HistoryID: leader.eng.historyID, Policy: next})
		c.advance(time.Second)
		if got := c.followers()[0].status.Policy.Types; got != x.want {
			t.Errorf("after a request for %q, the types are %q, want %q", x.requested, got, x.want)
		}
	}
}

// A marked history merges only into a marked one.
func TestLeaderAddsMarkOfRival(t *testing.T) {
	t.Parallel()
	unmarked := func(t wire.Types) wire.Types { return t }
	for _, mark := range []func(wire.Types) wire.Types{unmarked, wire.Types.WithLargeValues, wire.Types.WithFormat10} {
		c := typedGroup(t)
		leader := c.leader()
		rival := c.start("rival", nil)
		if !c.runUntil(20*time.Second, func() bool { return rival.status.Policy.Types != "" }) {
			t.Fatal("the rival has no history")
		}
		before := leader.status.Policy.Types
		rival.eng.policy.Types = mark(rival.eng.policy.Types)
		isBlocked := rival.eng.policies.mergeBlocker(before) != ""
		if isBlocked != mark(before).AllowsFormat10() {
			t.Errorf("the merge of %q into %q is blocked: %v", mark(before), before, isBlocked)
		}
		c.bond(leader, rival)
		c.advance(2 * time.Second)
		if got := leader.status.Policy.Types; got != mark(before) {
			t.Errorf("the leader's types are %q, want %q", got, mark(before))
		}
	}
}

// v0.15 applies other rules to the conflicts with a peer that omits these flags.
func TestHelloHasFlagsForPreviousRelease(t *testing.T) {
	t.Parallel()
	c := typedGroup(t)
	const want = wire.KeepsApart | wire.PrefersProtected | wire.HasUptime
	if got := c.followers()[0].eng.peers[c.leader().eng.cfg.Self].hello.Condition; got&want != want {
		t.Errorf("the hello lacks the flags %#x", want&^got)
	}
}

func TestFormat10ExcludesPreviousRelease(t *testing.T) {
	t.Parallel()
	c := typedGroup(t)
	pm, joiner := c.leader().eng.policies, c.followers()[0].eng.cfg.Self
	unmarked := pm.policy.Types
	for _, isOld := range []bool{false, true} {
		if isOld {
			pm.peers[joiner].condition &^= wire.HasFlags
		}
		for types, want := range map[wire.Types]bool{unmarked: true, unmarked.WithFormat10(): !isOld} {
			pm.policy.Types = types
			if got := pm.compatible(joiner); got != want {
				t.Errorf("with the types %q, the peer (old: %v) may join: %v", types, isOld, got)
			}
		}
	}
}

// The mark of a rival must not stop a member of v0.15, so the histories stay apart until that member is upgraded.
func TestFormat10OfRivalWaitsForPreviousRelease(t *testing.T) {
	t.Parallel()
	c := typedGroup(t)
	leader := c.leader()
	old := leader.eng.peers[c.followers()[0].eng.cfg.Self]
	rival := c.start("rival", nil)
	if !c.runUntil(20*time.Second, func() bool { return rival.status.Policy.Types != "" }) {
		t.Fatal("the rival has no history")
	}
	rival.eng.policy.Types = rival.eng.policy.Types.WithFormat10()
	c.bond(leader, rival)
	isMarked := func() bool { return leader.status.Policy.Types.AllowsFormat10() }
	if c.runUntil(2*time.Second, func() bool {
		old.condition &^= wire.HasFlags // each hello restores it
		return isMarked()
	}) {
		t.Fatal("the leader has added the mark beside a member of v0.15")
	}
	old.condition |= wire.HasFlags
	if !c.runUntil(5*time.Second, isMarked) {
		t.Error("the leader has not added the mark after the upgrade")
	}
}

// Each write that needs format 10 requests the mark, and all of these requests share one change of the policy.
func TestRequestsForFormat10ShareOneChange(t *testing.T) {
	t.Parallel()
	c := typedGroup(t)
	leader := c.leader()
	before, requests := leader.status.Policy.Revision, make(map[*Request]*testNode)
	for _, n := range c.followers() {
		requests[n.request(&Request{Kind: RequestPolicy, Update: PolicyUpdate{Parts: PartFormat10}})] = n
	}
	c.advance(5 * time.Second)
	for q, n := range requests {
		if a := n.responses[q]; a == nil || a.Failure != "" {
			t.Errorf("the response is %+v, want success", a)
		}
	}
	if got := leader.status.Policy; !got.Types.AllowsFormat10() || got.Revision != before+1 {
		t.Errorf("the policy is %+v, want the mark at revision %d", got, before+1)
	}
}
