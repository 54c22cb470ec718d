package core

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A snapshot that is slow to fetch and restore is fetched only once, although the group writes newer snapshots, the
// leader times out, and the connection breaks.
func TestLongFetchIsNotRestarted(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) {
		cfg.Durable, cfg.DurableRemoval = true, 10*time.Minute
		cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 5, 40, 1<<20
	}
	c.formGroup("a", "b", "c")
	for _, n := range c.nodes {
		n.eng.snapshots.persistent = true // otherwise unused newer snapshots are dropped quickly
	}
	work := func(d time.Duration) {
		for end := c.now + d; c.now < end; c.advance(time.Second) {
			c.leader().submit("x", 1, false)
		}
	}
	work(time.Minute)
	if !c.leader().status.LogCompacted {
		t.Fatal("the log was not compacted")
	}

	d := c.start("d", nil)
	var fetch *Fetch
	started := 0
	d.onFetch = func(f *Fetch) { fetch, started = f, started+1 }
	c.bondAll()
	if !c.runUntil(20*time.Second, func() bool { return fetch != nil }) {
		t.Fatal("no fetch")
	}
	const total = 60 // both seconds and bytes
	for s := range int64(2 * total) {
		work(time.Second)
		d.eng.FetchProgress(c.now, fetch.ID, min(s+1, total), total)
		d.flush()
		switch s {
		case total / 2, total + total/2: // once during the fetch and once during the restore
			c.unbond(c.leader(), d, true)
			c.advance(time.Second)
			c.bond(c.leader(), d)
		}
		if started > 1 {
			t.Fatalf("the fetch restarted after %d s", s)
		}
	}
	d.fetch(fetch)
	d.flush()
	if !c.runUntil(10*time.Second, func() bool { return d.status.Online }) {
		t.Errorf("not online: %s", d.status.Reason)
	}
	if started > 1 {
		t.Error("the fetch restarted after the snapshot was installed")
	}
}

// startFetching adds a member to an in-memory group with a compacted log. The member stores its latest fetch in fetch.
func startFetching(t *testing.T) (c *cluster, d *testNode, fetch *Fetch) {
	c = newCluster()
	c.configure = func(cfg *Config) {
		cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<10, 5, 40, 1<<20
	}
	c.formGroup("a", "b", "c")
	c.writeFor(20 * time.Second)
	d, fetch = c.start("d", nil), new(Fetch)
	d.onFetch = func(f *Fetch) { *fetch = *f }
	c.bondAll()
	if !c.runUntil(20*time.Second, func() bool { return fetch.ID != 0 }) {
		t.Fatal("no fetch")
	}
	d.eng.FetchProgress(c.now, fetch.ID, 70, 100)
	c.writeFor(2 * time.Second)
	return c, d, fetch
}

// writeFor submits one command per second.
func (c *cluster) writeFor(d time.Duration) {
	for end := c.now + d; c.now < end; c.advance(time.Second) {
		c.leader().submit("x", 1, false)
	}
}

func TestStatusShowsFetchProgress(t *testing.T) {
	t.Parallel()
	_, d, _ := startFetching(t)
	expect(t, "fetched bytes", d.status.Fetch.Done, 70)
}

// A member that was removed during its fetch is offered the same snapshot if it returns in time.
func TestInterruptedSnapshotIsRetained(t *testing.T) {
	t.Parallel()
	for outage, retained := range map[time.Duration]bool{25 * time.Second: true, 50 * time.Second: false} {
		c, d, fetch := startFetching(t)
		first := *fetch
		for _, n := range c.nodes[:3] {
			c.unbond(n, d, false)
		}
		c.writeFor(outage)
		expect(t, "members", len(c.leader().status.Members), 3)
		for _, n := range c.nodes[:3] {
			c.bond(n, d)
		}
		c.writeFor(5 * time.Second)
		if fetch.ID == first.ID || (fetch.Root == first.Root) != retained {
			t.Errorf("fetches before and after %v: %+v, %+v", outage, first, fetch)
		}
		d.fetch(fetch)
		if !c.runUntil(10*time.Second, func() bool { return d.status.Online }) {
			t.Errorf("not online: %s", d.status.Reason)
		}
	}
}

// The log exceeds its limit for a learner whose entries are in transit, but only by pinFactor.
func TestLogIsRetainedForSlowLearner(t *testing.T) {
	t.Parallel()
	c, d, fetch := startFetching(t)
	c.leader().eng.cfg.Transferring = func(peer id.PeerID) bool { return peer == d.peer }
	c.drop = func(m wire.Message) bool {
		r, ok := m.(*wire.Raft)
		return ok && r.Msg.GetType() == raftpb.MsgApp && r.Msg.GetTo() == d.eng.self
	}
	d.eng.FetchProgress(c.now, fetch.ID, 100, 100)
	d.fetch(fetch)
	installed := fetch.Index
	for _, retained := range []bool{true, false} {
		c.writeFor(100 * time.Second)
		expect(t, "entries retained", c.leader().eng.compactedIndex() <= installed, retained)
	}
}

// The leader does not wait for snapshotProgressTimeout if the acknowledgment of an installed snapshot is lost.
func TestLostSnapshotAcknowledgment(t *testing.T) {
	t.Parallel()
	c, d, fetch := startFetching(t)
	c.drop = func(m wire.Message) bool {
		r, ok := m.(*wire.Raft)
		return ok && r.Msg.GetType() == raftpb.MsgAppResp && r.Msg.GetFrom() == d.eng.self
	}
	d.eng.FetchProgress(c.now, fetch.ID, 100, 100)
	d.fetch(fetch)
	c.advance(time.Second)
	c.drop = nil
	if !c.runUntil(2*time.Second, func() bool { return d.status.Online }) {
		t.Errorf("not online: %s", d.status.Reason)
	}
}
