package member

import (
	"context"
	"errors"
	"sync/atomic"
	"weak"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Watch implements engine.Handle.
func (c *replicaView) Watch(ctx context.Context, from groups.Index, yield func(*engine.Event) bool) {
	c.watch(ctx, replica.KeyFilter{}, from, yield)
}

// WatchKeys implements engine.Handle.
func (c *replicaView) WatchKeys(ctx context.Context, key any, prefix bool, from groups.Index, yield func(*engine.Event) bool) {
	for c.Types.KeysUnknown() {
		committed := c.group.When().Committed()
		c.Types.AdoptSchema(new(c.Schema()))
		if c.Types.KeysUnknown() && !awaitChange(ctx, committed, false) {
			return
		}
	}
	if filter, ok := c.Types.EncodeFilter(key, prefix); ok {
		c.watch(ctx, filter, from, yield)
	}
}

// watch is WatchKeys with an encoded filter.
func (c *replicaView) watch(ctx context.Context, filter replica.KeyFilter, from groups.Index, yield func(*engine.Event) bool) {
	var reached bool
	err := c.runQuery(ctx, queryFunc(func(m *stateMachine) { reached = from != 0 && m.data.Reaches(uint64(from)) }), groups.Weak)
	// A replica that is catching up lacks elements, and would deliver old changes as if they were new.
	if err == nil && (!reached || engine.WantsReady(ctx)) {
		err = c.group.When().Online(ctx)
	}
	if err == nil {
		err = c.ConfirmSchema(ctx)
	}
	if errors.Is(err, fault.ErrTypeMismatch) {
		c.Local.WarnWatchEnded(err)
	}
	if err != nil {
		return
	}
	caughtUp := func(groups.Index) bool { return true }
	if engine.WantsReady(ctx) {
		yield, caughtUp = c.Coder.AddReady(yield)
	}
	c.streamChanges(ctx, filter, from, c.Coder.EventsOf(yield), caughtUp)
}

// Resume implements Handle.
func (c *replicaView) Resume() groups.Index {
	at := exchange.ResumeWithReset // returned if the handle is closed
	c.state.read(func(m *stateMachine) { at = groups.Index(m.data.History().Position(m.data.Applied().Version)) })
	return at
}

// streamChanges calls yield with the matching changes after a version, until yield returns false, ctx is done or the handle is
// closed. Before it waits for further changes, it calls CaughtUp with the position that it has reached, and stops if that
// returns false.
func (c *replicaView) streamChanges(ctx context.Context, filter replica.KeyFilter, from groups.Index, yield func(*replica.Schema, *replica.Change, groups.Index) bool, caughtUp func(groups.Index) bool) {
	n := &c.instance.metrics
	n.watchers.Add(1)
	defer n.watchers.Add(-1)
	watcher := &keyWatcher{filter: filter}
	defer watcher.unsubscribe()
	backlog := catchUp{total: &c.instance.catchUpBytes}
	defer backlog.end()
	var last, none weak.Pointer[stateMachine] // last is from the previous iteration, and must not keep a replaced state in memory
	for {
		committed := c.group.When().Committed()
		current := none
		var scan *rowScan
		var changes []replica.Change
		var schema replica.Schema
		var history *replica.History
		var ahead bool
		var applied uint64
		c.state.inspect(func(m *stateMachine) {
			m.changesMu.RLock()
			defer m.changesMu.RUnlock()
			var ok bool
			current = weak.Make(m)
			schema = *m.data.Schema()
			history = m.data.History()
			applied = m.data.Applied().Version
			if filter.IsZero() {
				changes, ok = m.data.ChangesAfter(uint64(from))
			} else {
				changes, ok = watcher.subscribe(ctx, m).ChangesAfter(m.data, uint64(from))
			}
			ahead = ok && !m.data.Reaches(uint64(from))
			fromStart := last == none && from == 0
			replaced := last != none && last != current // the node has installed a snapshot
			if !ok || fromStart || replaced {
				scan = m.scan(filter)
			}
		})
		switch {
		case current == none:
			return
		case scan != nil:
			if from != 0 {
				n.resets.Inc()
			}
			end := groups.Index(history.Position(applied))
			more := c.yieldSnapshot(scan, applied, from, end, func(x *replica.Change, resume groups.Index) bool {
				backlog.listed(x)
				return yield(&schema, x, resume)
			})
			if !more {
				return
			}
			if scan.interrupted {
				from = exchange.ResumeWithReset
				continue
			}
			from = end
		default:
			backlog.fetched(changes)
			if from == 0 && len(changes) > 0 {
				from = exchange.ResumeWithReset // resuming from zero would deliver the elements without a Reset
			}
			for i := range changes {
				if i == len(changes)-1 || changes[i+1].Version != changes[i].Version {
					from = groups.Index(history.Position(changes[i].Version))
				}
				if !yield(&schema, &changes[i], from) {
					return
				}
			}
		}
		last = current
		var more bool
		if filter.IsZero() {
			more = caughtUp(from) && awaitChange(ctx, committed, ahead)
		} else {
			if !ahead && history != nil {
				from = groups.Index(history.Position(applied)) // skips the changes of other keys
			}
			more = caughtUp(from) && watcher.wait(ctx, committed)
		}
		if !more {
			return
		}
	}
}

// caughtUpBytes is the size of a watcher's backlog at which the usual retention of changes suffices.
const caughtUpBytes = 1 << 20

// catchUp makes the replica retain the changes that are made while a watcher receives the elements. A watcher whose listing outlasts
// the retained changes would otherwise be reset again and again, however fast it is.
type catchUp struct {
	total *atomic.Int64
	bytes int64
}

// listed allows for one change of an element that the watcher receives, so a watcher that is faster than the writers catches up.
func (u *catchUp) listed(element *replica.Change) {
	size := 2 * int64(element.Size()) // a change holds the old value and the new one
	u.bytes += size
	u.total.Add(size)
}

// fetched ends the catch-up once the watcher's backlog is small.
func (u *catchUp) fetched(changes []replica.Change) {
	size := 0
	for i := 0; u.bytes > 0 && i < len(changes); i++ {
		size += changes[i].Size()
	}
	if size < caughtUpBytes {
		u.end()
	}
}

func (u *catchUp) end() {
	if u.bytes > 0 {
		u.total.Add(-u.bytes)
		u.bytes = 0
	}
}

// awaitChange waits until there may be new changes. It returns false if the loop must exit. If the loop is ahead of the
// local replica, the wait is limited to engine.PollInterval, because the group may switch to a history without the loop's
// changes, and that switch commits nothing.
func awaitChange(ctx context.Context, committed groups.Watch, ahead bool) bool {
	wait, cancel := ctx, func() {}
	if ahead {
		wait, cancel = context.WithTimeout(ctx, engine.PollInterval)
	}
	defer cancel()
	_, err := committed.Changed(wait)
	return err == nil || (ahead && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded))
}

// yieldSnapshot yields the current elements, preceded by a Reset if the loop has seen earlier changes. end is the position
// of their version.
func (c *replicaView) yieldSnapshot(scan *rowScan, version uint64, from, end groups.Index, yield func(*replica.Change, groups.Index) bool) bool {
	// one element is held back, because the last has a different Resume
	next, now := replica.Change{Kind: exchange.ChangeReset, Version: version}, c.Now()
	for x := range scan.rows {
		if x.Expires != 0 && x.Expires <= now {
			continue
		}
		if (next.Kind != exchange.ChangeReset || from != 0) && !yield(&next, exchange.ResumeWithReset) {
			return false
		}
		next, next.Version = x, version
	}
	return scan.interrupted || (next.Kind == exchange.ChangeReset && from == 0) || yield(&next, end)
}

func serveWatch(ctx context.Context, m *member, x *exchange.Watch, flush func() error) (err error) {
	if !x.Filter.IsZero() && m.Kind != engine.KindMap {
		return fault.NotApplied(errors.New("only the keys of a map can be watched"))
	}
	if err := m.runQuery(ctx, queryFunc(func(*stateMachine) {}), consistencyOf(!x.Sync)); err != nil {
		return err
	}
	size := 0
	sent := x.From
	finished := false
	send := func() bool {
		err = flush()
		clear(x.Changes)
		x.Schema = replica.Schema{} // a chunk without changes needs no schema
		x.Changes, size = x.Changes[:0], 0
		return err == nil
	}
	x.Changes = nil
	m.streamChanges(ctx, x.Filter, x.From, func(s *replica.Schema, change *replica.Change, resume groups.Index) bool {
		x.Schema = *s
		x.Changes = append(x.Changes, exchange.WatchedChange{Change: *change, Resume: resume})
		x.CaughtUp = false
		if change.Kind == exchange.ChangeReset {
			sent = exchange.ResumeWithReset // the end of the elements must be reported, even at the same position
		}
		size += len(change.Key) + len(change.Priority) + len(change.OldPriority) + len(change.New.Data) + len(change.Old.Data)
		return (len(x.Changes) < exchange.MaxChunkChanges && size < exchange.MaxChunkBytes) || send()
	}, func(position groups.Index) bool {
		x.CaughtUp, x.Reached = true, position
		if (len(x.Changes) > 0 || position != sent) && !send() {
			return false
		}
		sent, finished = position, !x.Follow
		return !finished
	})
	if err == nil && !finished {
		err = fault.NotApplied(groups.ErrClosed) // or ctx is done, and the client has gone
	}
	return err
}

func serveExport(ctx context.Context, m *member, x *exchange.Export, flush func() error) error {
	switch {
	case x.Started:
		return fault.NotApplied(errors.New("the export is incomplete, because the client has lost the member that was sending it"))
	case !x.Stale:
		if err := m.Strong(ctx); err != nil {
			return err
		}
	}
	if x.Ephemeral {
		ctx = clientopt.WithEphemeralExport(ctx)
	}
	w := &exportWriter{x: x, flush: flush}
	x.Data = nil
	err := m.Export(ctx, w)
	if err == nil {
		err = w.send()
	}
	x.Data = nil
	if errors.Is(err, fault.ErrStopped) {
		return fault.ErrStopped
	}
	return err
}

// exportWriter collects the output of an export into chunks.
type exportWriter struct {
	x     *exchange.Export
	flush func() error
}

func (w *exportWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		part := p[n:min(len(p), n+exchange.MaxChunkBytes-len(w.x.Data))]
		w.x.Data, n = append(w.x.Data, part...), n+len(part)
		if len(w.x.Data) == exchange.MaxChunkBytes {
			err = w.send()
		}
	}
	return n, err
}

func (w *exportWriter) send() error {
	err := w.flush()
	w.x.Data = w.x.Data[:0]
	return err
}
