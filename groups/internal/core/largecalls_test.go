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

// A leader of v0.15 merges a marked history only into a marked one.
func TestLeaderAddsMarkOfRival(t *testing.T) {
	t.Parallel()
	for _, marked := range []bool{false, true} {
		c := typedGroup(t)
		leader := c.leader()
		rival := c.start("rival", nil)
		if !c.runUntil(20*time.Second, func() bool { return rival.status.Policy.Types != "" }) {
			t.Fatal("the rival has no history")
		}
		if marked {
			rival.eng.policy.Types = rival.eng.policy.Types.WithLargeValues()
		}
		c.bond(leader, rival)
		c.advance(2 * time.Second)
		if got := leader.status.Policy.Types.AllowsLargeValues(); got != marked {
			t.Errorf("the rival's mark is %v, and the leader's is %v", marked, got)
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
