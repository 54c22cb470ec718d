package core

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// An empty entry that is committed together with the removal of one of two voters does not end that voter's wait.
func TestEmptyEntryDoesNotConfirmRemoval(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) { cfg.Durable = true }
	c.formGroup("a", "b")
	stays, gone := c.leader(), c.followers()[0]
	c.drop = func(m wire.Message) bool {
		switch m.(type) {
		case *wire.Left, *wire.Removed:
			return true
		}
		return false
	}
	gone.eng.RequestLeave(c.now)
	gone.flush()
	c.stepUntil(t, "the proposal of the removal", func() bool { return stays.eng.confChanger.pending })
	stays.eng.rn.Propose(nil)
	stays.flush()
	last, _ := stays.eng.log.LastIndex()
	for len(c.queue) > 0 && c.queue[0].to == gone { // without a flush, so that gone acknowledges both entries at once
		c.queue[0].receive()
		c.queue = c.queue[1:]
	}
	gone.flush()
	for _, p := range c.queue {
		p.receive()
	}
	c.queue = nil
	stays.flush()
	gone.flush()
	c.stepUntil(t, "the commit of both entries", func() bool { return gone.eng.delivered >= last })
	if gone.left || gone.status.Voters != 2 {
		t.Fatalf("before the confirmation, left=%v with %d voters", gone.left, gone.status.Voters)
	}
	c.drop = nil
	c.stepUntil(t, "the departure", func() bool { return gone.left })
}
