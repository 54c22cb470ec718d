package core

import (
	"testing"
	"time"
)

// A member that shuts down waits until a spare has its vote.
func TestShutdownWaitsForSpare(t *testing.T) {
	t.Parallel()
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
	n.eng.Shutdown(c.now)
	n.flush()
	if n.left {
		t.Error("the shutdown finished immediately")
	}
	if !c.runUntil(time.Second, func() bool { return n.left }) {
		t.Error("the shutdown did not finish within a second")
	}
	if n.eng.isVoter() {
		t.Error("the member is still a voter after its shutdown")
	}
}
