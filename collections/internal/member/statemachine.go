package member

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge/inplace"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// stateMachine is the state machine of a collection's group. It consists of a replica and the indexes of its decoded
// values.
type stateMachine struct {
	kind     engine.Kind
	data     *replica.Replica
	instance *instance
	indexed  atomic.Pointer[[]*index]
	target   coding.QueryTarget
	// parts holds the sealed items of a log. It is nil for other kinds.
	parts *groups.Parts

	effects effectLog

	// grace is nil unless instance.hasGrace is true and the history is known. graceStarted and lease are tracked only then.
	grace        *gracePeriod
	graceStarted bool
	lease        leaseInUse

	// obsolete counts the bytes that commands have replaced or removed, under a memory limit.
	obsolete atomic.Int64

	// changesMu guards the recent changes of data among concurrent queries.
	changesMu sync.RWMutex

	// mu guards frozen, watches, calls of data.Freeze and writes to indexed among concurrent queries.
	mu     sync.Mutex
	frozen *replica.Frozen
	// watches is nil until a key or a prefix is watched.
	watches *watchIndex
}

func newStateMachine(k engine.Kind, i *instance) *stateMachine {
	m := &stateMachine{kind: k, data: replica.New(k.Rows), instance: i}
	m.target.StateMachine = m
	m.data.Notify = i.Keys.Notify
	m.data.Finished = i.finished.Notify
	if k.Indexed {
		m.data.Sink = m.onChange
	}
	return m
}

// onChange passes a change to the indexes and to the watchers of its key.
func (m *stateMachine) onChange(c *replica.Change) {
	m.updateIndexes(c)
	if m.watches != nil {
		m.watches.notify(m.data, c)
	}
}

// queryFunc adapts a function to the query interface.
type queryFunc func(*stateMachine)

func (f queryFunc) Run(t *coding.QueryTarget) {
	m := t.StateMachine.(*stateMachine)
	m.publish() // a handle may have been opened since the last command
	f(m)
}

// Signature implements groups.Machine.
func (m *stateMachine) Signature() id.ID { return m.kind.Signature() }

// Apply implements groups.Machine.
func (m *stateMachine) Apply(ctx groups.ApplyContext, c replica.Command) (out *exchange.Reply) {
	at := replica.LogPosition{Version: uint64(ctx.Index)}
	if !ctx.Time.IsZero() {
		at.Time = ctx.Time.UnixNano()
	}
	m.apply(at, &c, &out)
	return out
}

// ApplyInPlace implements inplace.Applier.
func (m *stateMachine) ApplyInPlace(at inplace.Position, c *replica.Command, out **exchange.Reply) {
	m.apply(replica.LogPosition{Version: at.Index, Time: at.Time}, c, out)
	c.Reset()
}

// apply executes a command, and stores its result in *out unless out is nil.
func (m *stateMachine) apply(at replica.LogPosition, c *replica.Command, out **exchange.Reply) {
	m.frozen = nil // lets the garbage collector free replaced rows
	m.data.RetainMore(m.instance.catchUpBytes.Load())
	m.trimChanges() // first, so that watchers get all changes of a large command
	size, replaced := m.data.Size(), m.data.ReplacedBytes()
	res := m.data.Apply(at, c)
	m.effects.add(at.Version, c.Effect(&res, m.kind.IsLock()))
	if c.Identity != nil && c.Identity.ID == replica.ConfigurationSource {
		m.instance.deleted.Store(m.data.Deleted())
	}
	if m.grace != nil {
		m.trackGrace(c)
	}
	if c.Turn != 0 {
		m.instance.silences.reset(c.Turn|1, 0) // see replica.Command.Heartbeat
		m.noteStarved(c, &res)
	}
	if m.instance.caches.changes.Load() != nil {
		m.obsolete.Add(max(size-m.data.Size(), m.data.ReplacedBytes()-replaced))
	}
	m.accountCaches()
	if out != nil {
		*out = &exchange.Reply{Result: res, Type: m.data.Schema().Type(res.Value.Type)}
	}
	m.publish()
	if size := m.instance.stateBytes(); size > m.instance.peakBytes.Load() {
		m.instance.peakBytes.Store(size)
	}
}

// Continue implements groups.Historian.
func (m *stateMachine) Continue(history string, from []groups.Ancestor) {
	forks := make([]replica.Fork, len(from))
	for i, a := range from {
		forks[i] = replica.Fork{History: a.History, Commands: uint64(a.Commands), Lossy: a.Lossy, Backup: a.How == groups.BegunFrom}
	}
	m.frozen = nil
	m.data.SetHistory(replica.NewHistory(history, forks))
	if m.instance.hasGrace() {
		m.continueGrace(history, from)
	}
	m.instance.parked.follow(m)
	m.instance.scans.interruptOthers(m)
	if x := m.instance.watches.Load(); x != nil {
		x.wakeAll() // the history has changed, or m replaces the watched state machine
	}
	m.instance.restorePoint.Store(new(restorePointOf(history, from)))
}

// Query implements groups.Machine.
func (m *stateMachine) Query(q coding.Query) *exchange.Reply {
	q.Run(&m.target)
	return nil
}

// Snapshot implements groups.Snapshotter.
func (m *stateMachine) Snapshot() (groups.View, error) {
	m.noteSnapshot()
	return snapshot{m.freeze()}, nil
}

// A new replica skips a log that is larger than minSkippedLog and than skippedLogFactor times the state.
const (
	minSkippedLog    = 4 << 20 // in bytes; the replay of a smaller log gives Watch the changes that it resumes from
	skippedLogFactor = 4
	rowOverhead      = 32 // estimated bytes that a row adds to a snapshot, besides its key and value
)

// MaxReplayBytes implements groupformat.Machine.
func (m *stateMachine) MaxReplayBytes() func() int64 {
	i := m.instance
	return func() int64 {
		return max(minSkippedLog, skippedLogFactor*i.stateBytes())
	}
}

// SkipsLog implements groupformat.Machine.
func (m *stateMachine) SkipsLog() bool { return m.instance.neverVotes }

// freeze returns an immutable copy of the rows. Calls at the same version return the same copy.
func (m *stateMachine) freeze() *replica.Frozen {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.frozen == nil || m.frozen.Applied() != m.data.Applied() {
		m.frozen = m.data.Freeze()
	}
	return m.frozen
}

// clone returns a copy of the rows that the caller may modify.
func (m *stateMachine) clone() *replica.Frozen {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.data.Freeze()
}

// snapshot adapts a frozen replica to groups.View.
type snapshot struct{ *replica.Frozen }

func (snapshot) Release() {}

// Restore implements groups.Snapshotter.
func (m *stateMachine) Restore(r io.Reader) error {
	if err := m.data.Restore(r); err != nil {
		return err
	}
	m.noteSnapshot()
	m.instance.deleted.Store(m.data.Deleted())
	m.publish()
	return nil
}

// AddsData implements groups.CommandClassifier. Locks are exempt, because their holders must be able to renew them. So is the
// metastore, whose writes delete collections, lower their limits and revoke tokens.
func (m *stateMachine) AddsData(c replica.Command) bool {
	exempt := m.kind.IsLock() || m.isMetastore()
	return !exempt && c.AddsData()
}

var _ overload.Classifier[replica.Command] = (*stateMachine)(nil)

// IsUpkeep implements overload.Classifier.
func (m *stateMachine) IsUpkeep(c *replica.Command) overload.Upkeep {
	return c.IsUpkeep(m.kind.IsLock())
}
