package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A member that shuts down waits until a spare has its vote, unless the leader's release does not support that.
func TestShutdownWaitsForSpare(t *testing.T) {
	t.Parallel()
	for _, old := range []bool{false, true} {
		c := newCluster()
		c.configure = func(cfg *Config) { cfg.Durable = true }
		c.formGroup("a", "b", "c", "d")
		c.advance(time.Second) // let all members learn who votes
		var n *testNode
		for _, f := range c.followers() {
			if f.eng.isVoter() {
				n = f
			}
		}
		if old {
			n.eng.peers[c.leader().peer].condition = wire.ForLevel(0, &wire.Hello{Condition: wire.ConditionPresent}).(*wire.Hello).Condition
		}
		n.eng.Shutdown(c.now)
		n.flush()
		if n.left != old {
			t.Errorf("old leader = %v: shutdown finished immediately = %v", old, n.left)
		}
		if !c.runUntil(time.Second, func() bool { return n.left }) {
			t.Errorf("old leader = %v: shutdown did not finish within a second", old)
		}
		if !old && n.eng.isVoter() {
			t.Error("the member is still a voter after its shutdown")
		}
	}
}
