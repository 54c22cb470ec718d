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
	respond := func(m []*raftpb.Message) {
		for range m {
			done = append(done, "response")
		}
	}
	one := []*raftpb.Message{new(raftpb.Message)}

	d.afterSync(0, note("safe"))
	if d.holdResponses(0, one) == nil || d.pendingCallback() != nil {
		t.Error("a response was held although no write is pending")
	}
	first := write()
	d.afterSync(first, note("first"))
	second := write()
	if d.holdResponses(second, one) != nil || d.holdResponses(0, one) != nil {
		t.Error("a response was released before its write was durable")
	}
	third := write()
	d.afterSync(third, note("third"))
	d.onSynced(first, respond)
	expect(t, "after the first batch", done, []string{"safe", "first"})
	d.onSynced(third, respond)
	expect(t, "after all", done, []string{"safe", "first", "response", "response", "third"})
	if len(d.waiters) != 0 {
		t.Errorf("waiters remain: %+v", d.waiters)
	}
}

// Leaving a history drops its pending callbacks and responses, but snapshots are still deleted.
func TestDiskDropsWaitersWithHistory(t *testing.T) {
	t.Parallel()
	d := &disk{env: newEnv()}
	d.waiters = []syncWaiter{{seq: 1, drop: []uint64{7}}, {seq: 2}, {seq: 3}}
	d.afterSync(2, func() { d.leaveHistory() })
	d.afterSync(2, func() { t.Error("a callback ran after the member left its history") })
	d.holdResponses(3, []*raftpb.Message{new(raftpb.Message)})
	d.onSynced(3, func(m []*raftpb.Message) {
		if len(m) > 0 {
			t.Error("a response was released after the member left its history")
		}
	})
	expect(t, "snapshots to drop", d.out.Drop, []uint64{7})
}
