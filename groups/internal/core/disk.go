package core

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// Log writes are asynchronous (see AsyncStorageWrites in raft). Until a batch is durable, the member sends no message
// that depends on it: it neither acknowledges the entries nor reveals its vote.
//
// The entries that raft applies are durable locally, but the commit index may not be, because the log writes it with
// the next batch that needs a sync. A restarted member may therefore have a commit index below what it had applied, and
// may start with an older configuration. This is safe. The engine proposes a configuration change only after the
// previous change is applied, and the batch that holds an entry also holds the commit index of that moment. So a log
// that contains a change records the previous change as committed, a member is at most one change behind its log, and
// the quorums of configurations that differ by one change overlap.
//
// One liveness problem remains: a member that forgets a change of the voters may wait forever for a previous voter. Such a
// change is therefore synced immediately (see commitChange), and other members report their commit index in their
// hellos. See also voterChange.

// disk tracks the log writes that are not durable yet and the work that is waiting for them.
type disk struct {
	*env
	stall                // lack of progress of the local disk
	lastSeq uint64       // sequence number of the last batch that needs confirmation, or zero
	waiters []syncWaiter // oldest first
	// guardedFormat is the format in the guard of the log, or zero; see formatguard.go.
	guardedFormat uint8

	timed     stall  // age of the write that is being timed; one write is timed at a time
	timedSeq  uint64 // its sequence number
	isStalled bool   // the stall has exceeded its limit
}

// syncWaiter is the work to do once all log batches up to seq are durable.
type syncWaiter struct {
	seq       uint64
	callbacks []func()
	responses []*raftpb.Message // raft's responses to the batch
	late      []*raftpb.Message // raft's responses to later batches that needed no write
	drop      []uint64          // snapshots that the log needs until then
}

// submit writes a batch to the log. It returns the sequence number to wait for, or zero if the batch is already
// durable. ok is false if the engine cannot continue.
func (d *disk) submit(b logstore.Batch) (seq uint64, ok bool) {
	seq, safe, err := d.log.Submit(b)
	switch {
	case err != nil:
		d.abort(fmt.Errorf("core: write the log: %w", err))
		return 0, false
	case safe:
		return 0, true
	}
	if d.since == 0 {
		d.restart(d.now)
	}
	if d.timed.since == 0 {
		d.timed.restart(d.now)
		d.timedSeq = seq
	}
	d.lastSeq = seq
	return seq, true
}

// afterSync runs do once batch seq is durable, or immediately if seq is zero. The callback is dropped if the member
// leaves its history first.
func (d *disk) afterSync(seq uint64, do func()) {
	if seq == 0 {
		do()
		return
	}
	d.waiters = append(d.waiters, syncWaiter{seq: seq, callbacks: []func(){do}})
}

// afterPendingSyncs is afterSync for all batches so far.
func (d *disk) afterPendingSyncs(do func()) {
	if d.since == 0 {
		do()
		return
	}
	d.afterSync(d.lastSeq, do)
}

// lastWaiter returns the newest waiter that matches, or nil.
func (d *disk) lastWaiter(match func(*syncWaiter) bool) *syncWaiter {
	for i := len(d.waiters) - 1; i >= 0; i-- {
		if match(&d.waiters[i]) {
			return &d.waiters[i]
		}
	}
	return nil
}

// pendingCallback returns the newest waiter that has callbacks, or nil.
func (d *disk) pendingCallback() *syncWaiter {
	return d.lastWaiter(func(x *syncWaiter) bool { return len(x.callbacks) > 0 })
}

// holdResponses holds raft's responses until batch seq is durable. If it already is, they are queued behind the
// responses to earlier batches, or returned for immediate delivery if there are none.
func (d *disk) holdResponses(seq uint64, responses []*raftpb.Message) (now []*raftpb.Message) {
	if len(responses) == 0 {
		return nil
	}
	if seq != 0 {
		d.waiters = append(d.waiters, syncWaiter{seq: seq, responses: responses})
		return nil
	}
	x := d.lastWaiter(func(x *syncWaiter) bool { return len(x.responses) > 0 })
	if x == nil {
		return responses
	}
	if d.stalled() {
		x.late = nil // they would accumulate, and the newest responses supersede them
	}
	x.late = append(x.late, responses...)
	return nil
}

// leaveHistory drops the callbacks and responses that belong to the current history.
func (d *disk) leaveHistory() {
	for i := range d.waiters {
		d.waiters[i] = syncWaiter{seq: d.waiters[i].seq, drop: d.waiters[i].drop}
	}
}

// onSynced runs the waiters of all batches up to seq. It passes raft's responses to respond.
func (d *disk) onSynced(seq uint64, respond func([]*raftpb.Message)) {
	n := 0
	for ; n < len(d.waiters) && d.waiters[n].seq <= seq; n++ {
		d.out.Drop = append(d.out.Drop, d.waiters[n].drop...)
		todo := d.waiters[n].callbacks
		d.waiters[n].callbacks = nil
		for _, do := range todo {
			do()
		}
		respond(d.waiters[n].responses) // empty if a callback has left the history
		respond(d.waiters[n].late)
	}
	rest := copy(d.waiters, d.waiters[n:])
	clear(d.waiters[rest:])
	d.waiters = d.waiters[:rest]
}

func (d *disk) idle() bool { return d.since == 0 && len(d.waiters) == 0 }

// stalled reports whether the local disk has confirmed no write for so long that the group must proceed without it.
func (d *disk) stalled() bool { return d.isStalled && !d.cfg.Bugs.IgnoreStalledDisks }

// timedAge returns the age of the write that is being timed, without the time for which the process was paused.
func (d *disk) timedAge() time.Duration { return min(d.now-d.timed.since, d.timed.duration(&d.cfg)) }

// latency estimates how long a write takes, including a write that is in flight. It is zero on a fast disk.
func (d *disk) latency() time.Duration {
	latency := max(d.cfg.Syncs.Latency(d.now), d.timedAge())
	if latency < wire.MinDelay {
		return 0
	}
	return min(latency, maxSyncLatency)
}

// tick counts the ticks for which the disk has confirmed no write.
func (d *disk) tick() {
	if d.since == 0 {
		return
	}
	d.ticks++
	d.timed.ticks++
	if !d.isStalled && d.exceeded(&d.cfg, d.cfg.Syncs.Latency(d.now)) {
		d.isStalled = true
		d.statusChanged()
	}
}

// Persisted implements Engine. It releases the responses and callbacks that were waiting for the log.
func (r *Replica) Persisted(now time.Duration, seq uint64, err error) {
	r.advance(now)
	if r.halted() {
		return
	}
	if err != nil {
		r.abort(fmt.Errorf("core: write the log: %w", err))
		return
	}
	d := &r.disk
	if d.stalled() {
		r.statusChanged()
	}
	d.isStalled = false
	d.restart(r.now)
	if seq >= d.lastSeq {
		d.stall = stall{}
	}
	// The timed write is durable, so the timing continues with the newest pending write, if there is one.
	if d.timed.since != 0 && seq >= d.timedSeq {
		r.cfg.Syncs.observe(r.now, d.timedAge())
		d.timed, d.timedSeq = d.stall, d.lastSeq
	}
	r.guard(func() { d.onSynced(seq, r.respond) })
}
