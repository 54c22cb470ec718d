package core

import (
	"testing"
	"time"
)

// A member whose log has grown during a fetch keeps its state.
func TestObsoleteFetchKeepsState(t *testing.T) {
	t.Parallel()
	for _, grown := range []bool{false, true} {
		c := newCluster()
		n := c.start("a", func(*Config) {})
		c.stepUntil(t, "the group", func() bool { return c.converged(1) })
		last, _ := n.eng.log.LastIndex()
		if grown {
			n.submit("x", 1, false)
			c.settle()
		}
		f := &n.eng.fetcher
		f.id, f.lastAtOffer = 1, last
		f.releaseState()
		if n.eng.fetcher.released == grown || (f.id == 0) != grown {
			t.Errorf("grown = %v: released = %v, and the fetch has the ID %d", grown, n.eng.fetcher.released, f.id)
		}
	}
}

func TestStoppedEngineKeepsState(t *testing.T) {
	t.Parallel()
	c := newCluster()
	n := c.start("a", func(*Config) {})
	c.stepUntil(t, "the group", func() bool { return c.converged(1) })
	f := &n.eng.fetcher
	f.lastAtOffer, _ = n.eng.log.LastIndex()
	f.id = 1
	n.eng.Stop(c.now)
	n.eng.HandleRequest(c.now, &Request{Kind: RequestRelease})
	if f.released {
		t.Error("the state was released after Stop")
	}
}

func TestFullMemoryDropsSnapshots(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		unused, silent   time.Duration
		persistent, kept bool
	}{
		"in use":  {unused: time.Second, silent: 14 * time.Second, kept: true},
		"unused":  {unused: 2 * time.Second},
		"stalled": {silent: 15 * time.Second},
		"on disk": {unused: time.Minute, silent: time.Minute, persistent: true, kept: true},
	} {
		e := newEnv()
		s := &snapshots{env: e, persistent: c.persistent, all: []*snapshot{{written: true, isAgreed: true, lastUsed: e.now - c.unused}}}
		sender := snapshotSender{component{membership: &membership{env: e}}, map[uint64]*sentSnapshot{1: {progressAt: e.now - c.silent}}}
		s.dropUnused(sender.stalled())
		if (len(s.all) == 1) != c.kept {
			t.Errorf("%s: %d snapshots remain", name, len(s.all))
		}
	}
}
