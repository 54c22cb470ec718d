package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// applyTask is a unit of work for the applier: a reset of the state machine, a batch of commands or a function call.
type order struct {
	reset   bool
	keep    *transfer.FinalState // for a reset: if not nil, captures the state before the reset
	epoch   uint64
	run     core.Apply
	fetched *transfer.Prepared // the snapshot that run installs, if any
	between *between           // if not nil, replaces run
}

// Limits of the applier.
const (
	applyChunk = 512       // commands applied while the state machine's lock is held
	backlogMax = 256 << 10 // bytes applied before the engine is woken for a progress report
)

// applyQueue holds the tasks for the applier and tracks its progress. The queue is bounded by the engine, which counts
// delivered entries until they are reported as applied.
//
// Group.mu guards all fields and must be held to call the methods.
type orders struct {
	queue []order // in execution order
	spare []order // empty slice that becomes tasks after the next dequeue

	applying bool // whether an applier is running or about to start
	closed   bool // whether the state machine must not be called anymore

	epoch    uint64 // incremented each time the engine enters a new history
	applied  uint64 // raft index of the last applied entry in the current history
	reported uint64 // value of applied that was last reported to the engine
	backlog  int    // bytes applied since that report
	eager    bool   // report progress immediately, because the member is offline or leaving
}

// add appends tasks to the queue. It discards them if the queue is closed.
func (o *orders) add(next ...order) {
	if !o.closed {
		o.queue = append(o.queue, next...)
	}
}

// claim reports whether the caller must run an applier. It returns false if an applier is already running or the queue
// is empty.
func (o *orders) claim() bool {
	if o.applying || o.closed || len(o.queue) == 0 {
		return false
	}
	o.applying = true
	return true
}

// dequeue removes and returns all tasks. done is the result of the previous call, or nil, and its memory is reused. If
// the queue is empty, dequeue returns nil and the caller stops being the applier.
func (o *orders) take(done []order) []order {
	if done != nil {
		o.spare = done[:0]
	}
	if o.closed || len(o.queue) == 0 {
		o.applying = false
		return nil
	}
	next := o.queue
	o.queue, o.spare = o.spare, nil
	return next
}

// markApplied records that all entries up to a raft index are applied. It ignores earlier epochs.
func (o *orders) passed(epoch, index uint64) {
	if epoch == o.epoch {
		o.applied = index
	}
}

// reportDue reports whether the engine needs the applied index immediately. Otherwise the engine receives it with the
// next event, or with the next tick at the latest.
func (o *orders) due() bool {
	return o.applied != o.reported && (o.eager || o.backlog >= backlogMax)
}

// markReported returns the applied raft index, which the caller must pass to the engine.
func (o *orders) report() uint64 {
	o.reported, o.backlog = o.applied, 0
	return o.applied
}

// nextEpoch records that the engine has entered a new history, in which raft indices restart. It returns the new epoch.
func (o *orders) begin() (epoch uint64) {
	o.epoch++
	o.applied, o.reported = 0, 0
	return o.epoch
}

// close discards all pending and future tasks.
func (o *orders) end() {
	o.closed, o.queue = true, nil
}

// applier is the part of a group that calls the state machine. Its methods run on the applier goroutine; see the
// package comment.
type applier struct {
	*Group

	entered *wire.Ancestry // last value passed to SetHistory; nil before the first call
}

// run executes tasks until the queue is empty. It returns true if the caller must become the loop to report progress to
// the engine.
func (a *applier) run() (again bool) {
	var done []order
	for {
		a.mu.Lock()
		next := a.orders.take(done)
		if next == nil {
			if again = a.orders.due() && a.mail.claim(); again {
				a.mail.in.wake = true
			}
			a.mu.Unlock()
			return again
		}
		a.mu.Unlock()
		for i := range next {
			if !a.carryOut(&next[i]) {
				break
			}
		}
		clear(next)
		done = next
	}
}

// execute runs one task. It returns false if the group has failed.
func (a *applier) carryOut(o *order) bool {
	if o.between != nil {
		o.between.run(a.Group)
		return true
	}
	if !o.reset {
		if in := o.run.Ancestry; in != a.entered {
			if err := a.contain(func() { a.machine.Enter(in) }); err != nil {
				a.failStateMachine(err)
				return false
			}
			a.entered = in
		}
		if o.run.Install != nil && !a.install(o.run.Install, o.fetched) {
			return false
		}
		return a.applyRun(&o.run, o.epoch)
	}
	if o.keep != nil {
		o.keep.Take()
	}
	if err := a.contain(a.machine.Reset); err != nil {
		a.failStateMachine(err)
		return false
	}
	a.progress.restart()
	if a.State().Online { // already caught up with the new history
		a.present()
	}
	return true
}

// applyRun applies a batch and completes its local calls. It splits the batch so that queries can run in between. It
// returns false if the group has failed.
func (a *applier) applyRun(run *core.Apply, epoch uint64) bool {
	items := run.Items
	for len(items) > 0 {
		n, commands, bytes := 0, 0, 0
		for n < len(items) && (n == 0 || commands+items[n].Count <= applyChunk) {
			commands += items[n].Count
			bytes += len(items[n].Payload)
			n++
		}
		piece := items[:n]
		items = items[n:]
		user := piece[n-1].First + core.Index(piece[n-1].Count) - 1
		var began time.Time
		if a.traced.Load() > 0 {
			began = time.Now()
		}
		failure := a.contain(func() { a.machine.Apply(piece, run.Term) })
		if !began.IsZero() {
			applied(piece, began)
		}
		if failure != nil {
			piece, commands, user = a.blame(failure, piece)
		}
		local := false
		for i := range piece {
			local = local || piece[i].Call != nil
		}
		a.mu.Lock()
		if a.orders.closed {
			a.mu.Unlock()
			return false // the group stopped during Apply, so no caller is waiting
		}
		a.orders.backlog += bytes
		if local {
			for i := range piece {
				if c := piece[i].Call; c != nil {
					a.mail.window.release(c.Host.(*Call))
				}
			}
			a.mail.window.moved = a.svc.now()
			a.letInLocked()
		}
		a.mu.Unlock()

		a.progress.advance(user)
		a.meter.applied(commands, user)
		if local {
			a.present() // callers must be able to read their own writes
			a.settleApplied(piece)
		}
		if failure != nil {
			a.failStateMachine(failure)
			return false
		}
	}
	if run.Marker != nil {
		a.snapshots.Take(run.Marker)
	}
	run.Release()
	a.progress.passed(epoch, run.RaftIndex)
	a.mu.Lock()
	a.orders.passed(epoch, run.RaftIndex)
	a.mu.Unlock()
	return true
}

// completeApplied completes the local calls among the applied items.
func (a *applier) settleApplied(items []core.Item) {
	now := a.svc.now()
	for i := range items {
		if items[i].Call == nil {
			continue
		}
		c := items[i].Call.Host.(*Call)
		a.meter.done(now - c.Since)
		if c.Rejected != nil {
			c.settle(0, Rejected, c.Rejected)
		} else {
			c.settle(items[i].First, 0, nil)
		}
	}
}

// locatePanic finds the command at which the state machine panicked and records it in failure. It returns the items
// that were applied completely, the number of applied commands, and the index of the last applied command. The last two
// results include a partly applied item.
func (a *applier) blame(failure error, items []core.Item) (before []core.Item, commands int, user core.Index) {
	at := a.machine.Blame(failure, items)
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
	if in.Saved != 0 {
		a.reading.Set(Remembering, in.UserIndex)
		err = a.snapshots.Restore(in.UserIndex)
		a.reading.Done()
	} else if err = a.snapshots.Install(fetched, in.UserIndex); err == nil {
		a.meter.installed.Inc()
	}
	if err != nil {
		a.failStateMachine(err)
		return false
	}
	a.progress.advance(in.UserIndex)
	a.meter.committed.Set(int64(in.UserIndex))
	return true
}

// applierCall is a function that the applier calls between two batches of commands.
type between struct {
	do      func()
	err     error // set if do panicked
	claimed atomic.Bool
	done    chan struct{}
}

// run calls do unless the caller has stopped waiting.
func (b *between) run(g *Group) {
	if b.claimed.CompareAndSwap(false, true) {
		b.err = g.contain(b.do)
		close(b.done)
	}
}

// RunOnApplier calls do on the applier, between two batches of commands, and waits for it to return. If ctx is done or
// the group stops first, do is not called.
func (g *Group) Between(ctx context.Context, do func()) error {
	b := &between{do: do, done: make(chan struct{})}
	g.mu.Lock()
	if g.mail.closed {
		cause := g.endLocked()
		g.mu.Unlock()
		return cause
	}
	g.orders.add(order{between: b})
	g.startApplierLocked()
	g.mu.Unlock()
	var cause error
	select {
	case <-b.done:
		return b.err
	case <-ctx.Done():
		cause = context.Cause(ctx)
	case <-g.over:
		cause = g.End()
	}
	if b.claimed.CompareAndSwap(false, true) {
		return cause
	}
	<-b.done
	return b.err
}
