package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// order is something for the applier to do: put the machine back to its beginning, or apply a run.
type order struct {
	reset   bool
	keep    *transfer.FinalState // for a reset: takes the state first
	epoch   uint64
	run     core.Apply
	fetched *transfer.Prepared // for a run that installs a snapshot
	between *between           // instead of a run
}

// Limits of the applier.
const (
	applyChunk = 512       // commands applied under one hold of the machine's lock
	backlogMax = 256 << 10 // bytes applied before the engine is woken to hear of it
)

// orders is what waits for the machine, and how far the machine has come. The engine bounds it: what it hands out it
// counts until it is told that it is applied.
//
// Group.mu guards all of it, and is held while a method is called.
type orders struct {
	queue []order // in the order in which they are carried out
	spare []order // empty, the next queue

	applying bool // a goroutine is the applier, or has been asked to be
	closed   bool // the machine is not called any more

	epoch    uint64 // counts the histories that the engine has been part of
	applied  uint64 // raft index of the present history up to which the machine has applied
	reported uint64 // what of it the engine knows
	backlog  int    // bytes applied since the engine was last told
	eager    bool   // the engine waits for progress: it is offline, or the member leaves
}

// add puts orders behind those that wait.
func (o *orders) add(next ...order) {
	if !o.closed {
		o.queue = append(o.queue, next...)
	}
}

// claim makes the caller's side responsible for an applier. It returns false if there is one already, and if nothing
// waits.
func (o *orders) claim() bool {
	if o.applying || o.closed || len(o.queue) == 0 {
		return false
	}
	o.applying = true
	return true
}

// take returns what waits, and takes back the orders that it returned before, if any, for their memory. If nothing waits
// it returns nil, and the caller is the applier no more.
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

// passed notes that all up to a raft index of a history is applied.
func (o *orders) passed(epoch, index uint64) {
	if epoch == o.epoch {
		o.applied = index
	}
}

// due reports whether the engine must hear at once of what was applied. Otherwise it hears of it with whatever comes
// next, at the latest with the next tick.
func (o *orders) due() bool {
	return o.applied != o.reported && (o.eager || o.backlog >= backlogMax)
}

// report returns the raft index up to which the machine has applied. The caller tells the engine.
func (o *orders) report() uint64 {
	o.reported, o.backlog = o.applied, 0
	return o.applied
}

// begin notes that the engine is in another history, whose raft indices start again, and returns the number of that.
func (o *orders) begin() (epoch uint64) {
	o.epoch++
	o.applied, o.reported = 0, 0
	return o.epoch
}

// end drops what waits, and has nothing carried out any more.
func (o *orders) end() {
	o.closed, o.queue = true, nil
}

// applier is the part of a group that calls the machine. All its methods run on the goroutine that is the applier, see
// the package comment.
type applier struct {
	*Group

	entered *wire.Ancestry // the history that the machine knows to be in, nil before the first
}

// run carries out what waits. It returns true if the caller is to be the loop, which tells the engine.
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

// carryOut does one order. It returns false if the group failed.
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
	if a.State().Online { // in the new history, and there was nothing to wait for
		a.present()
	}
	return true
}

// applyRun applies one run in pieces, so that queries get their turn, and settles the calls in it. It returns false if
// the group failed.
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
			return false // it took so long that no caller waits any more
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
			a.present() // callers see what their own commands did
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

// settleApplied answers the calls among items that were applied.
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

// blame adds to the panic of the machine at which of the items' commands it was. It returns the items before that, which
// were applied, and how many commands were, up to which index: more than those of the items if one was applied in part.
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

// install replaces the machine by one that was fetched, or that an earlier life has saved. It returns false if the group
// failed.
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

// between is something to do between two runs of commands.
type between struct {
	do      func()
	err     error // the panic of do
	claimed atomic.Bool
	done    chan struct{}
}

// run calls do, unless no caller waits for it any more.
func (b *between) run(g *Group) {
	if b.claimed.CompareAndSwap(false, true) {
		b.err = g.contain(b.do)
		close(b.done)
	}
}

// Between has the applier call do between two runs of commands, and returns when it has. If ctx or the group ends
// before, do is not called.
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
