package collections

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// machine is the state machine of a collection's group: a replica, and indexes of its values as Go types.
type machine struct {
	kind     kind
	data     *replica.Replica
	instance *instance
	indexed  atomic.Pointer[[]*index]
	results  []wrote // room for the next ones, see room
	made     int     // how many were allocated at once
	tables   tables

	mu     sync.Mutex // guards frozen, calls of data.Freeze and changes of indexed
	frozen *replica.Frozen
}

// kind describes a kind of collection.
type kind struct {
	name    string // part of the group's id and its signature: must not change
	rows    replica.Kind
	indexed bool // reads by key use an index

	// What an element has.
	keyed, ranked, valued bool
}

var (
	kindMap   = kind{name: "map", rows: replica.KindTable, indexed: true, keyed: true, valued: true}
	kindSet   = kind{name: "set", rows: replica.KindTable, indexed: true, keyed: true}
	kindCell  = kind{name: "cell", rows: replica.KindTable, indexed: true, valued: true}
	kindOnce  = kind{name: "once", rows: replica.KindTable, indexed: true, valued: true}
	kindLock  = kind{name: "lock", rows: replica.KindTable, indexed: true, valued: true}
	kindVec   = kind{name: "vec", rows: replica.KindList, valued: true}
	kindQueue = kind{name: "queue", rows: replica.KindQueue, keyed: true, ranked: true, valued: true}
)

func newMachine(k kind, i *instance) *machine {
	m := &machine{kind: k, data: replica.New(k.rows), instance: i}
	m.tables.machine = m
	if k.indexed {
		m.data.Sink = m.note
	}
	return m
}

// look is a question that calls a function.
type look func(*machine)

func (f look) answer(t *tables) {
	m := t.machine.(*machine)
	m.teach() // in case that the view is new
	f(m)
}

// wrote is the result of a command.
type wrote struct {
	replica.Answer
	typ string // type of Answer.Value
}

// Signature implements groups.Machine.
func (m *machine) Signature() id.ID {
	return id.ID{}.Derive([]byte("mosaik collection v1"), []byte(m.kind.name))
}

// Apply implements groups.Machine.
func (m *machine) Apply(ctx groups.ApplyContext, c replica.Command) *wrote {
	at := replica.At{Version: uint64(ctx.Index)}
	if !ctx.Time.IsZero() {
		at.Time = ctx.Time.UnixNano()
	}
	m.frozen = nil // frees the rows that are replaced from now on
	a := m.data.Apply(at, &c)
	w := m.room(&a)
	w.Answer, w.typ = a, m.data.Schema().Type(a.Value.Type)
	m.teach()
	return w
}

const (
	resultsMost = 32      // results that are allocated at once
	resultSize  = 4 << 10 // values of this size have results of their own: the others would keep them
)

// room returns room for a result. There is one for each command on each member, although only the caller's is used, so
// a busy collection allocates many at once.
func (m *machine) room(a *replica.Answer) *wrote {
	if len(a.Value.Data) >= resultSize {
		return new(wrote)
	}
	if len(m.results) == 0 {
		m.made = min(2*m.made+1, resultsMost)
		m.results = make([]wrote, m.made)
	}
	w := &m.results[0]
	m.results = m.results[1:]
	return w
}

// Continue implements groups.Historian.
func (m *machine) Continue(history string, from []groups.Ancestor) {
	forks := make([]replica.Fork, len(from))
	for i, a := range from {
		forks[i] = replica.Fork{History: a.History, Commands: uint64(a.Commands), Lossy: a.Lossy}
	}
	m.frozen = nil
	m.data.Continue(replica.NewHistory(history, forks))
}

// Query implements groups.Machine.
func (m *machine) Query(q question) *wrote {
	q.answer(&m.tables)
	return nil
}

// Snapshot implements groups.Snapshotter.
func (m *machine) Snapshot() (groups.View, error) { return snapshot{m.freeze()}, nil }

// freeze returns an immutable copy of the rows. Calls at the same version return the same copy.
func (m *machine) freeze() *replica.Frozen {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.frozen == nil || m.frozen.At() != m.data.At() {
		m.frozen = m.data.Freeze()
	}
	return m.frozen
}

// clone returns a copy of the rows that the caller may modify.
func (m *machine) clone() *replica.Frozen {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.data.Freeze()
}

// snapshot is a frozen replica as groups.View.
type snapshot struct{ *replica.Frozen }

func (snapshot) Release() {}

// Restore implements groups.Snapshotter.
func (m *machine) Restore(r io.Reader) error {
	if err := m.data.Restore(r); err != nil {
		return err
	}
	m.teach()
	return nil
}
