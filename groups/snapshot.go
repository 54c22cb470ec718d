package groups

import (
	"context"
	"io"
	"reflect"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// Snapshotter is an optional interface of a [Machine] that enables log compaction. Members that join later then fetch a
// snapshot instead of the compacted entries; see [Retention]. Without it, every member keeps the whole log in memory,
// and a new member replays all commands. Either all members or none must implement it, because a member that cannot
// restore a snapshot cannot join a group that has compacted its log. [SnapshotsOf] implements it for a state in memory.
//
// Snapshots must be canonical: two replicas that applied the same commands must write the same bytes. In particular, do
// not write a Go map in iteration order. All members take a snapshot at the same log index and agree on its hash, so a
// new member can fetch chunks from several members in parallel. A member whose snapshot has a different hash does not
// serve it, and emits [StateDiverged]. In that case, either the state machine is not deterministic and its results are
// wrong too, or it encodes equal states differently. The leader may then be the only source for snapshots.
//
// The snapshots of [SnapshotsOf] may differ in time zones and in the sharing of pointers, which is no fault.
//
// The members also hash their states shortly after changes, to find such a fault early; see [Group.Verify]. Package
// machinetest finds most faults in a unit test.
type Snapshotter interface {
	// Snapshot returns a view of the current state. The group calls it between two calls of Apply, and blocks commands
	// and queries until it returns. Snapshot should therefore not copy a large state; use a copy-on-write data
	// structure instead. A state of up to a few MiB can be encoded directly and returned with [BytesView]. Several
	// views can be open at the same time.
	//
	// If Snapshot returns an error or panics, the group continues without a snapshot, and retries every second while a
	// member needs it. The [Status] of both members shows the error. A member that cannot get a snapshot from any other
	// member is stuck; see [ErrStuck]. If no member needs the snapshot, a leader retries with a backoff of up to 30 s. After
	// three failures in a row, it transfers leadership to a voter whose snapshots work, even against the members' [Preference],
	// unless that voter could not run the function of [Group.Lead].
	Snapshot() (View, error)

	// Restore reads a snapshot that a [View] wrote. It is called on a new state machine, in a separate goroutine, while
	// the data is still arriving. The state machine is used only if Restore returns nil. Data from other members has
	// been verified against its hash. Restore must return when a read fails. Any data that it leaves unread is skipped.
	// A pause between reads causes no timeout, but the fetch restarts if the log outgrows its [Retention] meanwhile.
	//
	// If Restore returns an error or panics, it is retried on another new state machine, with a backoff of up to 30 s.
	// The member is stuck until Restore succeeds; see [ErrStuck].
	//
	// If the node has a memory limit that cannot hold two states, a durable member interrupts Restore with a read error. It
	// stores the snapshot, releases the old state machine, and restores the stored copy. An error then fails the group on this
	// node, as it does at a restart.
	//
	// Before its first compaction after Join, a member restores a snapshot of up to 16 MiB into a new state machine as a trial, and
	// discards that instance. Restore must therefore change nothing but its own instance. An error or a panic counts as a failure
	// of Snapshot, so the member keeps its log. A durable member repeats the trial when its snapshot has more than doubled. The trial is
	// skipped if memory is short, and on a member in memory that has started from a snapshot.
	Restore(r io.Reader) error
}

// View is an immutable point-in-time view of the state. Later calls of Apply must not change it.
type View interface {
	// WriteTo writes the whole state to w, and must write the same bytes on every call. The group does not cache a
	// state larger than 8 MiB: it calls WriteTo once to hash the state, and again for each member that fetches it.
	// WriteTo may therefore be called any number of times, concurrently with itself and with the methods of the state
	// machine. Writes to w may block for a long time. WriteTo must return promptly after a write fails.
	WriteTo(w io.Writer) (int64, error)

	// Release frees the resources of the view. It is called exactly once, when no WriteTo call is in progress.
	Release()
}

// BytesView returns a view of a state that is already encoded. The caller must not modify data afterwards.
func BytesView(data []byte) View { return bytesView(data) }

type bytesView []byte

func (v bytesView) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(v)
	return int64(n), err
}

func (bytesView) Release() {}

// View implements transfer.Snapshotter.
func (a *adapter[C, Q, R]) View() (transfer.View, error) { return a.view(Snapshotter.Snapshot) }

// Peek implements transfer.Snapshotter.
func (a *adapter[C, Q, R]) Peek() (transfer.View, error) { return a.view(peek) }

// peek returns a view that is not stored as a snapshot.
func peek(m Snapshotter) (View, error) {
	if v, ok := m.(groupformat.Machine); ok {
		return plainView{v.Peek()}, nil
	}
	return m.Snapshot()
}

// plainView is a view without resources.
type plainView struct{ io.WriterTo }

func (plainView) Release() {}

// view returns the result of take, together with the parts of the state.
func (a *adapter[C, Q, R]) view(take func(Snapshotter) (View, error)) (transfer.View, error) {
	a.mu.lock() // Snapshot may modify the state to mark it as copy-on-write
	defer a.mu.unlock()
	if a.released != nil {
		return nil, grouphealth.ErrReleased
	}
	a.call.Set(host.CallSnapshot, core.Index(a.index))
	defer a.call.Done()
	view, err := take(a.machine.(Snapshotter))
	if err != nil || view == nil {
		return view, err
	}
	view = a.life.keepOpen(view)
	if a.table == nil {
		return view, nil
	}
	return &transfer.PartView{View: view, Parts: a.parts.Load().Clone(), Index: core.Index(a.index)}, nil
}

// Prepare implements transfer.Snapshotter.
func (a *adapter[C, Q, R]) Prepare(r io.Reader, set *parts.Set) (any, error) {
	return a.restore(a.newMachine(), r, set)
}

// restore reads a snapshot into a new state machine, and returns a preparedState.
func (a *adapter[C, Q, R]) restore(m Machine[C, Q, R], r io.Reader, set *parts.Set) (transfer.Discarder, error) {
	p, restored := a.prepare(m, set), false
	defer func() {
		if !restored { // Restore may also have panicked
			p.Discard()
		}
	}()
	if err := any(p.machine).(Snapshotter).Restore(r); err != nil {
		return nil, err
	}
	restored = true
	return p, nil
}

// TryRestore implements transfer.TrialRestorer.
func (a *adapter[C, Q, R]) TryRestore(r io.Reader, set *parts.Set) error {
	m := a.newMachine()
	// A constructor that always returns the same instance works until the first fetch. Restore would overwrite the live state.
	if a.isInstalled(m) {
		return nil
	}
	p, err := a.restore(m, r, set)
	if err == nil {
		p.Discard()
	}
	return err
}

// isInstalled reports whether m is the current state machine.
func (a *adapter[C, Q, R]) isInstalled(m any) bool {
	_ = a.mu.rlock(context.Background(), nil) // cannot fail
	defer a.mu.runlock()
	return reflect.ValueOf(m).Comparable() && m == any(a.machine)
}

// Install implements transfer.Snapshotter.
func (a *adapter[C, Q, R]) Install(prepared any, index core.Index) {
	a.mu.lock()
	defer a.mu.unlock()
	a.replace(prepared.(preparedState[C, Q, R]))
	a.setApplied(Index(index))
	a.endRelease()
}
