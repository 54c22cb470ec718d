package core

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// Callbacks and responses run in order, once their writes are durable.
func TestDiskKeepsOrder(t *testing.T) {
	t.Parallel()
	log := newSlowLog(t)
	d := &disk{env: newEnv()}
	d.log = log
	write := func() uint64 {
		seq, ok := d.submit(logstore.Batch{Record: []byte("x")})
		if !ok || seq == 0 {
			t.Fatalf("batch %d, %v", seq, ok)
		}
		return seq
	}
	var done []string
	note := func(what string) func() { return func() { done = append(done, what) } }
	give := func(m []*raftpb.Message) {
		for range m {
			done = append(done, "response")
		}
	}
	one := []*raftpb.Message{new(raftpb.Message)}

	if d.then(0, note("safe")); d.hold(0, one) == nil || d.pledge() != nil {
		t.Error("a response was held although no write is pending")
	}
	first := write()
	d.then(first, note("first"))
	second := write()
	if d.hold(second, one) != nil || d.hold(0, one) != nil {
		t.Error("a response was released before its write was durable")
	}
	third := write()
	d.then(third, note("third"))
	d.confirmed(first, give)
	expect(t, "after the first batch", done, []string{"safe", "first"})
	d.confirmed(third, give)
	expect(t, "after all", done, []string{"safe", "first", "response", "response", "third"})
	if len(d.waiting) != 0 {
		t.Errorf("waiters remain: %+v", d.waiting)
	}
}

// Leaving a history drops its pending callbacks and responses, but snapshots are still deleted.
func TestDiskForgetsWithTheHistory(t *testing.T) {
	t.Parallel()
	d := &disk{env: newEnv()}
	d.waiting = []synced{{seq: 1, drop: []uint64{7}}, {seq: 2}, {seq: 3}}
	d.then(2, func() { d.leave() })
	d.then(2, func() { t.Error("a callback ran after the member left its history") })
	d.hold(3, []*raftpb.Message{new(raftpb.Message)})
	d.confirmed(3, func(m []*raftpb.Message) {
		if len(m) > 0 {
			t.Error("a response was released after the member left its history")
		}
	})
	expect(t, "snapshots to drop", d.out.Drop, []uint64{7})
}
