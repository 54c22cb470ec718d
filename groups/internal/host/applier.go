package host

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// applyTask is a unit of work for the applier: a reset of the state machine, a batch of commands or a function call.
type applyTask struct {
	reset      bool                 // reset the state machine instead of applying run
	finalState *transfer.FinalState // for a reset: if not nil, captures the state before the reset
	epoch      uint64               // see applyQueue.epoch
	run        core.Apply
	fetched    *transfer.Prepared // the snapshot that run installs, if any
	call       *applierCall       // if not nil, replaces run
}

// Limits of the applier.
const (
	MaxApplyBatch      = 512       // commands applied while the state machine's lock is held
	maxUnreportedBytes = 256 << 10 // bytes applied before the engine is woken for a progress report
)

// applyQueue holds the tasks for the applier and tracks its progress. The queue is bounded by the engine, which counts
// delivered entries until they are reported as applied.
//
// Group.mu guards all fields and must be held to call the methods.
type applyQueue struct {
	tasks []applyTask // in execution order
	spare []applyTask // empty slice that becomes tasks after the next dequeue

	applying bool // whether an applier is running or about to start
	closed   bool // whether the state machine must not be called anymore
	eager    bool // report progress immediately, because the member is offline or leaving

	epoch           uint64 // incremented each time the engine enters a new history
	applied         uint64 // raft index of the last applied entry in the current history
	reported        uint64 // value of applied that was last reported to the engine
	unreportedBytes int    // bytes applied since that report
}

// add appends tasks to the queue. It discards them if the queue is closed.
func (q *applyQueue) add(next ...applyTask) {
	if !q.closed {
		q.tasks = append(q.tasks, next...)
	}
}

// claim reports whether the caller must run an applier. It returns false if an applier is already running or the queue
// is empty.
func (q *applyQueue) claim() bool {
	if q.applying || q.closed || len(q.tasks) == 0 {
		return false
	}
	q.applying = true
	return true
}

// dequeue removes and returns all tasks. done is the result of the previous call, or nil, and its memory is reused. If
// the queue is empty, dequeue returns nil and the caller stops being the applier.
func (q *applyQueue) dequeue(done []applyTask) []applyTask {
	if done != nil {
		q.spare = done[:0]
	}
	if q.closed || len(q.tasks) == 0 {
		q.applying = false
		return nil
	}
	next := q.tasks
	q.tasks, q.spare = q.spare, nil
	return next
}

// markApplied records that all entries up to a raft index are applied. It ignores earlier epochs.
func (q *applyQueue) markApplied(epoch, index uint64) {
	if epoch == q.epoch {
		q.applied = index
	}
}

// reportDue reports whether the engine needs the applied index immediately. Otherwise the engine receives it with the
// next event, or with the next tick at the latest.
func (q *applyQueue) reportDue() bool {
	return q.applied != q.reported && (q.eager || q.unreportedBytes >= maxUnreportedBytes)
}

// markReported returns the applied raft index, which the caller must pass to the engine.
func (q *applyQueue) markReported() uint64 {
	q.reported, q.unreportedBytes = q.applied, 0
	return q.applied
}

// nextEpoch records that the engine has entered a new history, in which raft indices restart. It returns the new epoch.
func (q *applyQueue) nextEpoch() (epoch uint64) {
	q.epoch++
	q.applied, q.reported = 0, 0
	return q.epoch
}

// close discards all pending and future tasks.
func (q *applyQueue) close() {
	q.closed, q.tasks = true, nil
}

// applier is the part of a group that calls the state machine. Its methods run on the applier goroutine; see the
// package comment.
type applier struct {
	*Group

	history *wire.Ancestry // last value passed to SetHistory; nil before the first call
	marks   []*mark        // marks that are not reached yet

	batchSize int           // see Pacer.BatchSize; zero means MaxApplyBatch
	overhead  time.Duration // result of the latest call of Apply
}

// run executes tasks until the queue is empty. It returns true if the caller must become the loop to report progress to
// the engine.
func (a *applier) run() (again bool) {
	var done []applyTask
	for {
		a.mu.Lock()
		next := a.applyQueue.dequeue(done)
		if next == nil {
			again = a.applyQueue.reportDue() && a.mailbox.claim()
			if again {
				a.mailbox.in.wake = true
			}
			a.mu.Unlock()
			return again
		}
		a.mu.Unlock()
		if a.cfg.FlushesState {
			next = joinRuns(next)
		}
		for i := range next {
			if !a.execute(&next[i]) {
				break
			}
		}
		clear(next)
		done = next
	}
}

// execute runs one task. It returns false if the group has failed.
func (a *applier) execute(task *applyTask) bool {
	if task.call != nil {
		task.call.run(a.Group)
		return true
	}
	if !task.reset {
		if in := task.run.Ancestry; in != a.history {
			if err := a.supervisor.guard(func() { a.machine.SetHistory(in) }); err != nil {
				a.supervisor.fail(err)
				return false
			}
			a.history = in
		}
		if task.run.ReleaseState {
			if err := a.snapshots.ReleaseState(); err != nil {
				a.supervisor.fail(err)
				return false
			}
		}
		if task.run.Install != nil && !a.install(task.run.Install, task.fetched) {
			return false
		}
		return a.applyRun(&task.run, task.epoch)
	}
	if task.finalState != nil {
		task.finalState.Capture()
	}
	if err := a.supervisor.guard(a.machine.Reset); err != nil {
		a.supervisor.fail(err)
		return false
	}
	a.Progress.reset()
	if a.State().Online { // already caught up with the new history
		a.publishReset()
	}
	return true
}

// applyRun applies a batch and completes its local calls. It splits the batch so that queries can run in between. It
// returns false if the group has failed.
func (a *applier) applyRun(run *core.Apply, epoch uint64) bool {
	items := run.Items
	for len(items) > 0 {
		n, commands, bytes, limit := 0, 0, 0, MaxApplyBatch
		for n < len(items) {
			// A mark needs the state at exactly its index, so it ends the batch.
			if n > 0 && (commands+items[n].Count > limit || a.marked(items[n].First)) {
				break
			}
			// Only a call with a deadline shortens its batch. A bulk load that got its results earlier would keep the queue full.
			if c := items[n].Call; c != nil && c.Host.(*Call).entry.Timeout > 0 {
				limit = cmp.Or(a.batchSize, MaxApplyBatch)
			}
			commands += items[n].Count
			bytes += len(items[n].Payload)
			n++
		}
		if !a.applyPart(items[:n], run.Term, commands, bytes) {
			return false
		}
		items = items[n:]
	}
	if run.Marker != nil {
		a.snapshots.Take(run.Marker)
	}
	if run.Hash != nil {
		a.snapshots.Hash(run.Hash)
	}
	run.Release()
	a.Progress.markApplied(epoch, run.RaftIndex)
	a.mu.Lock()
	a.applyQueue.markApplied(epoch, run.RaftIndex)
	a.mu.Unlock()
	return true
}

// applyPart applies items that have the given number of commands and bytes. It returns false if the group has failed.
func (a *applier) applyPart(part []core.Item, term uint64, commands, bytes int) bool {
	var start time.Time
	if a.Tracer.hasLocal() {
		start = time.Now()
	}
	before, failed := a.svc.now(), false
	panics.Handle(func() { a.overhead = a.machine.Apply(part, term) }, func(p *panics.Panic) {
		failed = true
		failure := a.cfg.PanicError(p.Value, p.Stack)
		applied, count, user := a.locatePanic(failure, part)
		if !a.recordApplied(applied, count, bytes, user, start, before) {
			p.Log(a.log, "the state machine panicked after the group had stopped")
		}
		a.supervisor.fail(failure)
		if p.Exited() { // run will not reach the dequeue that ends the role
			a.mu.Lock()
			a.applyQueue.applying = false
			a.mu.Unlock()
		}
	})
	last := &part[len(part)-1]
	user := last.First + core.Index(last.Count) - 1
	if failed || !a.recordApplied(part, commands, bytes, user, start, before) {
		return false
	}
	a.reachMarks(user)
	return true
}

// recordApplied advances the applied index to user, and completes the local calls among the items. Apply began at the
// monotonic time before, and at the wall clock time start if calls are traced. It returns false if the group has stopped.
func (a *applier) recordApplied(part []core.Item, commands, bytes int, user core.Index, start time.Time, before time.Duration) bool {
	now := a.svc.now()
	if !start.IsZero() {
		traceApplied(part, start)
	}
	local := false
	for i := range part {
		local = local || part[i].Call != nil
	}
	a.mu.Lock()
	if a.applyQueue.closed {
		a.mu.Unlock()
		return false // the group stopped during Apply, so no caller is waiting
	}
	a.applyQueue.unreportedBytes += bytes
	a.advanceWindowLocked(part, commands, now, now-before)
	a.mu.Unlock()

	a.svc.node.Memory.Add(bytes + commands*entryMemory)
	a.snapshots.ReleasePreReset()
	a.Progress.advance(user)
	a.metrics.countApplied(commands, user)
	if local {
		a.publishReset() // callers must be able to read their own writes
		a.completeApplied(part, now)
	}
	return true
}

// advanceWindowLocked removes the local calls among the applied items from the window, and admits further calls.
func (a *applier) advanceWindowLocked(items []core.Item, commands int, now, took time.Duration) {
	w := &a.mailbox.window
	w.now = now
	w.applied(items, commands, took)
	if !a.cfg.AppliesBatches {
		a.batchSize = w.pacer.BatchSize((took-a.overhead)/time.Duration(max(commands, 1)), MaxApplyBatch)
	}
	a.admitQueuedLocked()
}

// completeApplied completes the local calls among the applied items.
func (a *applier) completeApplied(items []core.Item, now time.Duration) {
	for i := range items {
		if items[i].Call == nil {
			continue
		}
		c := items[i].Call.Host.(*Call)
		a.metrics.countSuccess(now - c.Since)
		if c.Rejected != nil {
			c.complete(0, FailedRejected, c.Rejected)
		} else {
			c.complete(items[i].First, 0, nil)
		}
	}
}

// locatePanic finds the command at which the state machine panicked and records it in failure. It returns the items
// that were applied completely, the number of applied commands, and the index of the last applied command. The last two
// results include a partly applied item.
func (a *applier) locatePanic(failure error, items []core.Item) (before []core.Item, commands int, user core.Index) {
	at := a.machine.LocatePanic(failure, items)
	n := 0
	for n < len(items) && items[n].First+core.Index(items[n].Count) <= at {
		commands += items[n].Count
		n++
	}
	if n < len(items) && items[n].First < at {
		commands += int(at - items[n].First)
	}
	return items[:n], commands, at - 1
}

// install replaces the state with a snapshot that was fetched or that a previous run saved. It returns false if the
// group has failed.
func (a *applier) install(in *core.Install, fetched *transfer.Prepared) bool {
	var err error
	if in.Saved != 0 || fetched.Staged() {
		a.supervisor.restoreCall.Set(CallRestoreSaved, in.UserIndex)
		defer a.supervisor.restoreCall.Done()
	}
	if in.Saved != 0 {
		err = a.snapshots.Restore(in.UserIndex)
	} else if err = a.snapshots.Install(fetched, in.UserIndex); err == nil {
		a.metrics.installed.Inc()
	}
	if err != nil {
		a.supervisor.fail(err)
		return false
	}
	a.Progress.advance(in.UserIndex)
	a.metrics.committed.Set(int64(in.UserIndex))
	a.reachMarks(in.UserIndex)
	return true
}

// applierCall is a function that the applier calls between two batches of commands.
type applierCall struct {
	do      func()
	err     error         // set if do panicked
	claimed atomic.Bool   // set by the applier to run do, or by the caller to abandon it
	done    chan struct{} // closed after do has returned
}

// run calls do unless the caller has stopped waiting.
func (c *applierCall) run(g *Group) {
	if c.claimed.CompareAndSwap(false, true) {
		c.err = g.supervisor.guard(c.do)
		close(c.done)
	}
}

// RunOnApplier calls do on the applier, between two batches of commands, and waits for it to return. If ctx is done or
// the group stops first, do is not called.
func (g *Group) RunOnApplier(ctx context.Context, do func()) error {
	b := &applierCall{do: do, done: make(chan struct{})}
	g.mu.Lock()
	if g.mailbox.closed {
		cause := g.closedErrorLocked()
		g.mu.Unlock()
		return cause
	}
	g.applyQueue.add(applyTask{call: b})
	g.roles.startApplierLocked()
	g.mu.Unlock()
	var cause error
	select {
	case <-b.done:
		return b.err
	case <-ctx.Done():
		cause = context.Cause(ctx)
	case <-g.done:
		cause = g.Err()
	}
	if b.claimed.CompareAndSwap(false, true) {
		return cause
	}
	<-b.done
	return b.err
}
