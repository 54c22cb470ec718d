// Package transfer moves the state of a group between its state machine, the disk and other members.
//
//   - [Snapshots] writes, stores and serves the snapshots of one group on this node, and fetches snapshots from other
//     members.
//   - [Server] responds to the requests of other nodes, for all groups of this node.
//   - [CatchUp] detects that a lagging member cannot obtain the state.
//
// Package snap defines the format and plans a fetch. Package core decides when to take or fetch a snapshot.
//
// # Parts
//
// The engine learns that a snapshot is written or fetched only after its parts are synced, so it neither compacts the log
// nor promotes a member before then. A fetch has three steps:
//
//  1. It gets the manifest.
//  2. It gets the missing parts, highest key first and four at a time. A member serves any part that it has, whichever
//     snapshot names it.
//  3. It gets the chunks and restores the state machine.
//
// Under load, the other members replace the snapshot before a long fetch finishes. The fetch keeps its parts, and the next
// one starts without backoff and lacks only the newer parts. The member counts as stuck only if successive fetches do not
// lack fewer bytes.
package transfer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/stateform"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// ErrNotSnapshotter reports a state machine that does not support snapshots.
var ErrNotSnapshotter = errors.New("groups: the state machine is not a Snapshotter")

// Snapshotter is a state machine whose state can be written and read.
type Snapshotter interface {
	// View returns an immutable view of the current state. The applier calls it between two calls of Apply.
	View() (View, error)

	// Peek is like View, for a view that is not stored as a snapshot.
	Peek() (View, error)

	// Prepare reads a state into a new state machine and returns it. It runs concurrently with the current state
	// machine. set holds the parts of the state, and is nil if the state machine does not support parts. The state machine
	// owns set once it is installed.
	Prepare(r io.Reader, set *parts.Set) (prepared any, err error)

	// Install replaces the current state machine with a prepared state machine whose last command has the given user
	// index. The applier calls it.
	Install(prepared any, index core.Index)
}

// Discarder is an optional interface of the result of [Snapshotter.Prepare].
type Discarder interface {
	// Discard reports that the state machine will not be installed. It is idempotent, and does not block.
	Discard()
}

// Driver is the interface through which [Snapshots] reaches its group. Its methods are safe for concurrent use. Only
// Guard, Open and InitialState may block.
type Driver interface {
	// Now returns the driver's monotonic time.
	Now() time.Duration

	// Guard calls application code and converts a panic into an error.
	Guard(call func()) error

	// Open opens a [snap.Protocol] stream to a peer.
	Open(ctx context.Context, peer id.PeerID) (transport.Stream, error)

	// Sources returns the members that can serve a snapshot, and the leader.
	Sources() (peers []id.PeerID, leader id.PeerID)

	// RTT returns the round-trip time to a peer, or zero if it is unknown.
	RTT(peer id.PeerID) time.Duration

	// Describe formats a peer for error messages.
	Describe(peer id.PeerID) string

	// InitialState returns the initial state of a new history. It reads the backup in restored or, if restored is nil,
	// the source that the application provided.
	InitialState(ctx context.Context, restored io.Reader) (*InitialState, error)

	// Notify passes an event to the group's loop. A snapshot causes a few events, plus one per second while it is being
	// read.
	Notify(ev Event)

	// Restoring reports that the state machine is reading a chunk of a fetched snapshot. Chunks are counted from 1, and
	// 0 means that the read has finished.
	Restoring(chunk core.Index)

	// TryingRestore reports the start and the end of a call of [TrialRestorer.TryRestore].
	TryingRestore(running bool)

	// CountBytes counts snapshot bytes that were sent to and received from other members.
	CountBytes(sent, received int)

	// NodeReceived returns the counter of received snapshot bytes that all groups of this node share.
	NodeReceived() *atomic.Int64
}

// Event reports the progress or the result of a snapshot operation to the engine.
type Event struct {
	Kind        EventKind
	ID          uint64           // marker ID or fetch ID
	Root        id.ID            // for Written and Seeded; zero on failure
	State       []byte           // for Fetched and Seeded: the engine's part
	Now         func() time.Time // for Seeded: see InitialState
	Done, Total int64            // for Progress, in bytes
	Err         error            // for Written, Fetched, Seeded and PartsFailed; nil on success
	Index       uint64           // for Fetched: raft index of the snapshot
	Size        int64            // for Fetched, in bytes
	Missing     int64            // for Fetched: bytes of the parts that this member lacked
	Damaged     int              // for PartsDamaged: number of damaged parts
	Sources     int              // for Fetched: number of members that received requests
	Took        time.Duration    // for Fetched
	MayDiffer   bool             // for Written: a correct member can have another root
	Form        stateform.Form   // for Hashed
}

// EventKind is the kind of an [Event].
type EventKind uint8

const (
	Written      EventKind = iota + 1 // Take has finished
	Used                              // a member is reading a snapshot; sent at most once per second
	Progress                          // Fetch has received more data
	Fetched                           // Fetch has finished
	Seeded                            // Seed has finished
	PartsDamaged                      // the number of damaged parts may have changed
	PartsFailed                       // a part could not be stored, so the group cannot continue
	Hashed                            // Hash has finished; the event has ID, Root, Form, Err, Size and Took
	Queued                            // a fetch is waiting for other fetches, which advance
	NeedsMemory                       // the fetch of an in-memory member is waiting for ReleaseState
)

// Snapshots manages the snapshots of one group on this node.
//
// A durable store holds all snapshots, but an in-memory store holds only small snapshots, so that a large state is not
// in memory twice. For a large snapshot, Snapshots keeps the chunk hashes and the state machine's view, and rewrites
// the view for each stream that reads it.
type Snapshots struct {
	driver  Driver
	group   id.ID
	machine Snapshotter // nil if the state machine does not support snapshots
	store   logstore.Images
	parts   *parts.Table // nil if the state machine does not support parts
	log     *slog.Logger

	ctx  context.Context // canceled by Stop
	stop context.CancelFunc
	work sync.WaitGroup // goroutines that write, hash or fetch snapshots

	deferred deferredCalls

	limits  memoryLimits
	loading atomic.Pointer[imageLoad] // the stored snapshot or backup that is being restored, or nil

	minTrialSize atomic.Int64 // size in bytes from which a snapshot needs a trial; see tryRestore

	portable  atomic.Bool // see SetPortable
	mayDiffer atomic.Bool // a view has set stateform.Writer.MayDiffer

	fetch    *fetch         // in progress or waiting for Install; owned by the group's loop
	detached *detachedFetch // nil if there is none; owned by the group's loop
	corrupt  []uint64       // names of the snapshots that OpenSaved skipped; owned by the group's loop

	mu           sync.Mutex // guards all following fields; never held during a call of the store or of a view
	byMarker     map[uint64]*snapshot
	pinned       *snapshot                 // see Pin
	pinnedParts  *parts.Set                // parts of pinned
	stagedImages map[uint64]logstore.Image // by name; see openStaged
	closed       bool
}

// New returns the Snapshots of a group. It takes ownership of the snapshots in saved, which may be nil. m is nil if the
// state machine is not a [Snapshotter], and table is nil if it does not support parts. New starts the table.
func New(d Driver, group id.ID, m Snapshotter, store logstore.Images, table *parts.Table, log *slog.Logger, saved *Saved) *Snapshots {
	s := &Snapshots{driver: d, group: group, machine: m, store: store, parts: table, log: log}
	s.ctx, s.stop = context.WithCancel(context.Background())
	if table != nil {
		table.Start(partsDriver{s}, log)
	}
	if saved != nil {
		for _, x := range saved.all {
			x.parts = s.partsIn(x.manifest)
			x.stored = true
			s.add(x)
		}
		saved.all, s.corrupt = nil, saved.corrupt
	}
	return s
}

// Go runs a further write in the background. Stop cancels its context, and Wait waits for it.
func (s *Snapshots) Go(write func(context.Context)) { s.work.Go(func() { write(s.ctx) }) }

// Stop cancels all writes and fetches without waiting for them.
func (s *Snapshots) Stop() {
	s.stop()
	if s.parts != nil {
		s.parts.Stop()
	}
}

// Close calls Stop and releases all snapshots in the background. Snapshots in a durable store are not deleted.
func (s *Snapshots) Close() {
	s.Stop() // first, so that the files of the released parts are not removed
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if x := s.pinned; x != nil {
		s.pinned = nil
		s.releaseLocked(x)
	}
	for name := range s.stagedImages {
		s.closeStagedLocked(name)
	}
	for _, x := range s.byMarker {
		s.dropLocked(x)
	}
}

// Wait waits for all writes, fetches and deletions to finish. No new operation may start during the call.
func (s *Snapshots) Wait() {
	s.work.Wait()
	s.deferred.wait()
	if s.parts != nil {
		s.parts.Wait()
	}
}
