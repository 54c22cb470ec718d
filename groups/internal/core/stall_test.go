package core

import (
	"testing"
	"time"
)

// The leader probes a follower with a stalled disk after every heartbeat. The follower's held responses must not
// accumulate.
func TestStalledFollowerIsBounded(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	n := c.followers()[0]
	n.eng.log = &slowLog{Log: n.eng.log, seq: 1 << 20}
	c.leader().submit("x", 1, false)
	held := func() (messages int) {
		for _, p := range n.eng.disk.waiters {
			messages += len(p.responses) + len(p.late)
		}
		return messages
	}
	c.advance(10 * time.Second)
	if n.status.Online || n.status.DiskStalled == 0 || held() == 0 {
		t.Fatalf("the disk is not reported as stalled: %+v", n.status)
	}
	before := held()
	c.advance(10 * time.Minute)
	if after := held(); after > before+5 {
		t.Errorf("held messages = %d, up from %d ten minutes earlier", after, before)
	}
	n.eng.Persisted(c.now, 1<<21, nil)
	n.flush()
	c.advance(time.Second)
	if !n.status.Online || n.status.DiskStalled != 0 || n.index != 1 {
		t.Errorf("the disk has recovered, but the member has not: %+v", n.status)
	}
}
