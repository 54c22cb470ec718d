package collections

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// stateMachine is the state machine of a collection's group. It consists of a replica and the indexes of its decoded
// values.
type stateMachine struct {
	kind     kind
	data     *replica.Replica
	instance *instance
	indexed  atomic.Pointer[[]*index]
	// results holds preallocated results; see newResult. Only Apply uses it.
	results []result
	// resultBatch is the size of the latest allocation of results.
	resultBatch int
	target      queryTarget
	// parts holds the sealed items of a log. It is nil for other kinds.
	parts *groups.Parts

	// mu guards frozen, calls of data.Freeze and writes to indexed among concurrent queries.
	mu     sync.Mutex
	frozen *replica.Frozen
}

// kind describes a kind of collection.
type kind struct {
	// name is part of the group's id and signature, and must not change.
	name string
	rows replica.Kind
	// indexed reports whether reads by key use an index.
	indexed bool

	// keyed, prioritized and valued report whether an element has a key, a priority and a value.
	keyed, prioritized, valued bool
}

var (
	kindMap   = kind{name: "map", rows: replica.KindTable, indexed: true, keyed: true, valued: true}
	kindSet   = kind{name: "set", rows: replica.KindTable, indexed: true, keyed: true}
	kindCell  = kind{name: "cell", rows: replica.KindTable, indexed: true, valued: true}
	kindOnce  = kind{name: "once", rows: replica.KindTable, indexed: true, valued: true}
	kindLock  = kind{name: "lock", rows: replica.KindTable, indexed: true, valued: true}
	kindVec   = kind{name: "vec", rows: replica.KindList, valued: true}
	kindQueue = kind{name: "queue", rows: replica.KindQueue, keyed: true, prioritized: true, valued: true}

	kindKeyedLock = kind{name: "keyedlock", rows: replica.KindKeyedLock, keyed: true, valued: true}
	kindLog       = kind{name: "log", rows: replica.KindLog, valued: true}
)

func (k kind) isLock() bool { return k == kindLock || k == kindKeyedLock }

func newStateMachine(k kind, i *instance) *stateMachine {
	m := &stateMachine{kind: k, data: replica.New(k.rows), instance: i}
	m.target.stateMachine, m.data.Notify, m.data.Finished = m, i.keys.notify, i.finished.notify
	if k.indexed {
		m.data.Sink = m.updateIndexes
	}
	return m
}

// queryFunc adapts a function to the query interface.
type queryFunc func(*stateMachine)

func (f queryFunc) run(t *queryTarget) {
	m := t.stateMachine.(*stateMachine)
	m.publish() // a handle may have been opened since the last command
	f(m)
}

// result is the result of a command, with the type that is needed to decode its value.
type result struct {
	replica.Result
	// typ is the type string of Result.Value. It is empty if there is no value.
	typ string
}

// Signature implements groups.Machine.
func (m *stateMachine) Signature() id.ID { return m.kind.signature() }

func (k kind) signature() id.ID {
	return id.ID{}.Derive([]byte("mosaik collection v1"), []byte(k.name))
}

// Apply implements groups.Machine.
func (m *stateMachine) Apply(ctx groups.ApplyContext, c replica.Command) *result {
	at := replica.LogPosition{Version: uint64(ctx.Index)}
	if !ctx.Time.IsZero() {
		at.Time = ctx.Time.UnixNano()
	}
	m.frozen = nil // lets the garbage collector free replaced rows
	res := m.data.Apply(at, &c)
	out := m.newResult(&res)
	out.Result, out.typ = res, m.data.Schema().Type(res.Value.Type)
	m.publish()
	return out
}

const (
	// maxResultBatch is the maximum number of results that are allocated together.
	maxResultBatch = 32
	// largeResultSize is the value size in bytes from which a result is allocated separately, so that the rest of its
	// batch does not keep the value alive.
	largeResultSize = 4 << 10
)

// newResult returns an empty result. Every member creates a result for every command, although only the proposer uses
// it, so a busy collection allocates results in batches.
func (m *stateMachine) newResult(res *replica.Result) *result {
	if len(res.Value.Data) >= largeResultSize {
		return new(result)
	}
	if len(m.results) == 0 {
		m.resultBatch = min(2*m.resultBatch+1, maxResultBatch)
		m.results = make([]result, m.resultBatch)
	}
	out := &m.results[0]
	m.results = m.results[1:]
	return out
}

// Continue implements groups.Historian.
func (m *stateMachine) Continue(history string, from []groups.Ancestor) {
	forks := make([]replica.Fork, len(from))
	for i, a := range from {
		forks[i] = replica.Fork{History: a.History, Commands: uint64(a.Commands), Lossy: a.Lossy, Backup: a.How == groups.BegunFrom}
	}
	m.frozen = nil
	m.data.SetHistory(replica.NewHistory(history, forks))
	m.instance.parked.follow(m)
	m.instance.restorePoint.Store(new(restorePointOf(history, from)))
}

// Query implements groups.Machine.
func (m *stateMachine) Query(q query) *result {
	q.run(&m.target)
	return nil
}

// Snapshot implements groups.Snapshotter.
func (m *stateMachine) Snapshot() (groups.View, error) {
	m.noteSnapshot()
	return snapshot{m.freeze()}, nil
}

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
	m.publish()
	return nil
}
