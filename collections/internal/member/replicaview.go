package member

import (
	"cmp"
	"context"
	"io"
	"iter"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// replicaView implements the reads that a [member] and a [txn] share. It sees the state machine that its state inspects.
type replicaView struct {
	*engine.Collection
	// state provides the state machine: the local replica, or the copy of a transaction.
	state    inspector
	instance *instance
	// indexed has the types of the collection. It is not used by a proxy.
	indexed *indexedTypes
	group   *groups.Group[replica.Command, coding.Query, *exchange.Reply]
	// pendingQuota holds the value of the Quota option until it is stored in the collection, and nil afterwards.
	pendingQuota *atomic.Pointer[int64]
	// closing is done once the handle or its node starts to close.
	closing      context.Context
	startClosing context.CancelFunc
	// closingSkipsReplay is closing with grouphealth.SkipReplay.
	closingSkipsReplay context.Context
}

// inspector provides a state machine.
type inspector interface {
	// read calls f with the state machine, unless the handle is closed. f must not modify it. It waits for the replay of the
	// node's store after a restart, and for the first synchronization of a new replica.
	read(f func(*stateMachine))
	// inspect is like read, but waits for neither. It is for opening and closing a handle, for background work, and for
	// the steps of calls that must end with their context.
	inspect(f func(*stateMachine))
}

// runQuery runs a query on the local state machine.
func (c *replicaView) runQuery(ctx context.Context, q coding.Query, consistency groups.Consistency) error {
	_, err := c.group.Query(ctx, q, consistency)
	return err
}

// awaitReplay waits for the replay of the node's store.
func (c *replicaView) awaitReplay(ctx context.Context) error {
	return c.runQuery(ctx, queryFunc(func(*stateMachine) {}), groups.Weak)
}

// awaitFirstSync keeps the first reads of a new replica from reporting existing data as missing. It does not wait once the handle
// starts to close.
func (c *replicaView) awaitFirstSync(ctx context.Context) error {
	if c.instance.mayRead.Load() || c.closing.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.closing, cancel)()
	switch err := bridge.Groups.AwaitFirstSync(ctx, c.group); {
	case err == nil:
		c.instance.mayRead.Store(true)
	case c.closing.Err() == nil:
		return fault.AsNotApplied(err)
	}
	return nil
}

// awaitState waits until read would not wait.
func (c *replicaView) awaitState(ctx context.Context) error {
	return cmp.Or(c.awaitFirstSync(ctx), c.awaitReplay(ctx))
}

// Length implements Handle.
func (c *replicaView) Length() int {
	_ = c.awaitFirstSync(context.Background()) // a closed handle is empty
	return c.length(c.state.read)
}

// length returns the number of elements. read is a method of the state.
func (c *replicaView) length(read func(func(*stateMachine))) (n int) {
	if c.Kind == engine.KindLog {
		return c.logLength()
	}
	read(func(m *stateMachine) {
		n = m.data.Len()
		if c.Kind.Rows != replica.KindQueue && m.data.NextDue() != 0 {
			n -= m.data.Table().Overdue(c.Now())
		}
	})
	return n
}

// SyncLatency implements collectionadmin.Replica.
func (c *replicaView) SyncLatency() time.Duration { return c.Delay().Sync }

// The following methods implement engine.Backend.

func (*replicaView) PrepareUndeclared(context.Context) error { return nil }

func (c *replicaView) Schema() (s replica.Schema) {
	c.state.inspect(func(m *stateMachine) { s = *m.data.Schema() })
	return s
}

func (c *replicaView) Version() groups.Index { return c.group.Committed() }

func (c *replicaView) Strong(ctx context.Context) error {
	return c.runQuery(ctx, queryFunc(func(*stateMachine) {}), groups.Strong)
}

func (c *replicaView) Now() int64 { return c.group.Time().UnixNano() }

func (c *replicaView) Delay() grouphealth.Delay { return bridge.Groups.Delay(c.group) }

// Denials implements collectionadmin.Replica.
func (c *replicaView) Denials() map[groups.PeerID]string {
	return bridge.Groups.Denials(c.group)
}

func (c *replicaView) Sleep(ctx context.Context, d time.Duration) bool {
	timer, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = c.group.When().Failed(timer) // returns early only if the group stops
	return timer.Err() != nil && ctx.Err() == nil
}

func (c *replicaView) ReadRow(ctx context.Context, checks []replica.Check) (row exchange.Reply, free bool, err error) {
	c.state.inspect(func(m *stateMachine) {
		row.Value, row.OK = m.data.Value(string(checks[0].Key))
		row.Type = m.data.Schema().Type(row.Value.Type)
		free = m.data.WaitStatus(&replica.Command{If: checks}).First == 0
	})
	return row, free, nil
}

// Export implements engine.Handle.
func (c *replicaView) Export(ctx context.Context, w io.Writer) error {
	if err := c.awaitState(ctx); err != nil {
		return err
	}
	f := c.frozen()
	if f == nil {
		return groups.ErrClosed
	}
	rows := f.ExportedRows()
	if clientopt.IsEphemeralExport(ctx) {
		rows = f.Rows()
	}
	var jobs engine.ExportedJobs
	if c.Kind.Prioritized {
		jobs = f.Queue()
	}
	return c.WriteExport(ctx, w, f.Schema(), rows, jobs)
}

// Prepare implements eventlog.Role.
func (c *member) Prepare(ctx context.Context) error {
	if c.Declared.Load() {
		return nil
	}
	return c.ConfirmSchema(ctx)
}

// Policy implements Handle.
func (c *replicaView) Policy() replica.Policy {
	p := replica.DefaultPolicy
	c.state.read(func(m *stateMachine) { p = m.data.QueuePolicy() })
	return p
}

// findInQueue returns the row that pick selects, or nil if pick finds no row.
func (c *replicaView) findInQueue(pick func(*replica.Queue) (replica.Row, bool)) (r *engine.Row) {
	c.state.read(func(m *stateMachine) {
		if x, has := pick(m.data.Queue()); has {
			r = c.Coder.QueueRow(m.data.Schema(), x)
		}
	})
	return r
}

// Entry implements Handle.
func (c *replicaView) Entry(key any) *engine.Row {
	return c.findInQueue(func(q *replica.Queue) (replica.Row, bool) {
		k, err := c.Types.EncodeKey(key) // a JSON handle learns its types during the replay
		if err != nil {
			return replica.Row{}, false
		}
		return q.Get(k)
	})
}

// Cell implements Handle.
func (c *replicaView) Cell(ctx context.Context) (r *engine.Row, err error) {
	if err := c.awaitFirstSync(ctx); err != nil {
		return nil, err
	}
	err = c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		if x, ok := m.data.Table().Get(""); ok {
			r = new(c.Coder.RowOf(m.data.Schema(), "", "", x.Value))
		}
	}), groups.Weak)
	return r, err
}

// Peek implements Handle.
func (c *replicaView) Peek(highest bool) *engine.Row {
	if highest {
		return c.findInQueue((*replica.Queue).Max)
	}
	return c.findInQueue((*replica.Queue).Min)
}

// Queue implements Handle.
func (c *replicaView) Queue(descending bool, yield func(*engine.Row) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	var rows iter.Seq[replica.Row]
	rows = f.Queue().Ascend()
	if descending {
		rows = f.Queue().Descend()
	}
	for x := range rows {
		if !yield(c.Coder.QueueRow(f.Schema(), x)) {
			return
		}
	}
}

// Jobs implements Handle.
func (c *replicaView) Jobs(onlyFailed bool, yield func(*engine.Row, *replica.JobRow) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	now, rows := c.Now(), f.Queue().Jobs()
	if onlyFailed {
		rows = f.Queue().FailedJobs(now)
	}
	for x := range rows {
		x = visibleJob(x, f.Queue(), now)
		if !yield(c.Coder.QueueRow(f.Schema(), x.Row), &x) {
			return
		}
	}
}

// visibleJob returns a row of a queue as reads show it at a time.
func visibleJob(x replica.JobRow, q *replica.Queue, now int64) replica.JobRow {
	x.Job = x.Job.AsOf(now)
	if !q.Managed() {
		x.Origin = replica.Origin{}
		x.Job.Since = 0
		x.Job.LastError = ""
	}
	return x
}

// Scan implements Handle. It skips expired rows.
func (c *replicaView) Scan(keys coding.KeyRange, yield func(*engine.Row) bool) {
	f := c.frozen() // first, because a JSON handle learns its types during the replay
	var bounds coding.Selection
	if !keys.Prefix {
		bounds = coding.Selection{From: keys.From, To: keys.To}
	}
	sorter := c.Types.NewSorter(bounds)
	if sorter != nil && !keys.Prefix {
		keys = coding.KeyRange{}
	}
	from, to, ok := c.Types.EncodeRange(keys)
	if f == nil || !ok {
		return
	}
	now := c.Now()
	for x := range f.Table().Range(from, to) {
		if x.Expires != 0 && x.Expires <= now {
			continue
		}
		if r := c.Coder.RowOf(f.Schema(), x.Key, "", x.Value); sorter != nil {
			sorter.Add(x.Key, &r)
		} else if !yield(&r) {
			return
		}
	}
	if sorter != nil {
		sorter.Rows()(func(r any) bool { return yield(r.(*engine.Row)) })
	}
}

// At implements Handle.
func (c *replicaView) At(i uint64) (r *engine.Row) {
	c.state.read(func(m *stateMachine) {
		l := m.data.List()
		n := uint64(l.Len())
		if i == replica.Last {
			i = n - 1
		}
		if i < n {
			x := c.Coder.RowOf(m.data.Schema(), "", "", l.Get(int(i)))
			r = &x
		}
	})
	return r
}

// List implements Handle.
func (c *replicaView) List(yield func(int, *engine.Row) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	for i, x := range f.List().All() {
		if r := c.Coder.RowOf(f.Schema(), "", "", x); !yield(i, &r) {
			return
		}
	}
}

// Position implements Handle. The search is linear.
func (c *replicaView) Position(value any) (int, bool) {
	f := c.frozen()
	if f == nil || f.Len() == 0 { // encoding pins the types, which may not be known yet
		return 0, false
	}
	want, err := c.Types.EncodeValue(value)
	if err != nil {
		return 0, false
	}
	for i, x := range f.List().All() {
		if c.Types.Equals(f.Schema().Type(x.Type), x.Data, want) {
			return i, true
		}
	}
	return 0, false
}

// frozen returns an immutable copy of the collection, or nil if the handle is closed.
func (c *replicaView) frozen() (f *replica.Frozen) {
	c.state.read(func(m *stateMachine) { f = m.freeze() })
	return f
}

func (c *replicaView) RemainingTTL(key replica.Text) (ttl int64) {
	c.state.inspect(func(m *stateMachine) {
		if row, _ := m.data.Table().Get(string(key)); row.Expires != 0 {
			ttl = max(row.Expires-c.Backend.Now(), 1)
		}
	})
	return ttl
}

func (c *replicaView) ValuesHaveOneForm() (one bool) {
	c.state.inspect(func(m *stateMachine) { one = len(m.data.Schema().Types) <= 1 && !coding.HasJSONValues(m.data.Schema()) })
	return one
}

func (c *replicaView) AppliedTime() int64 {
	at := c.Now() // returned if the handle is closed
	c.state.inspect(func(m *stateMachine) { at = m.data.Applied().Time })
	return at
}
