package core

import (
	"testing"
	"time"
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
