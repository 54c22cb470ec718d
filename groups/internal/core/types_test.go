package core

import (
	"errors"
	"testing"
	"time"
)

// withVersion configures a program version that can decode the commands of all earlier versions.
func withVersion(version string) func(*Config) {
	return func(c *Config) {
		c.Type = version
		c.Covers = func(reader, writer string) error {
			if reader < writer {
				return errors.New(reader + " is older than " + writer)
			}
			return nil
		}
	}
}

// A member whose program is too old does not join, even if it learns of the group from a new member that does not know
// the active type yet.
func TestOldProgramDoesNotJoin(t *testing.T) {
	t.Parallel()
	c := newCluster()
	a := c.start("a", withVersion("2"))
	if !c.runUntil(10*time.Second, func() bool { return c.converged(1) && a.status.Policy.Types.Last() == "2" }) {
		t.Fatal("no group")
	}
	old := c.start("old", withVersion("1"))
	c.bond(a, old)
	c.advance(5 * time.Second)
	for _, name := range []string{"b", "c", "d"} {
		n := c.start(name, withVersion("2"))
		c.bond(n, old)
		c.bond(n, a)
		c.advance(5 * time.Second)
	}
	if old.fatal != nil || len(a.status.Members) != 4 {
		t.Errorf("%d members; error of the outdated member: %v", len(a.status.Members), old.fatal)
	}
}

// A new type is not activated while a member is away whose program is too old or unknown to the leader, because it
// could not apply the commands on its return. Removing that member unblocks the type.
func TestAbsentMemberBlocksNewType(t *testing.T) {
	t.Parallel()
	for _, met := range []bool{true, false} {
		c := newCluster()
		c.start("a", withVersion("2"))
		c.start("b", withVersion("2"))
		old := c.start("old", withVersion("1"))
		c.bondAll()
		activeType := func() string { return c.leader().status.Policy.Types.Last() }
		if !c.runUntil(20*time.Second, func() bool { return c.converged(3) && activeType() == "1" }) {
			t.Fatal("no group with the oldest type active")
		}
		c.crash(old, false)
		if !c.runUntil(9*time.Second, func() bool { return c.leader() != nil }) {
			t.Fatal("no leader")
		}
		if !met {
			delete(c.leader().eng.peers, old.peer)
		}
		for len(c.leader().status.Members) == 3 {
			if activeType() != "1" {
				t.Fatalf("met %v: the new type was activated", met)
			}
			c.advance(testTick)
		}
		if !c.runUntil(5*time.Second, func() bool { return activeType() == "2" }) {
			t.Errorf("met %v: the old type is still active after the removal", met)
		}
	}
}
