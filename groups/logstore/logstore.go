// Package logstore defines the storage interface for the Raft logs and snapshot images of groups, and implements it in
// memory. Package [github.com/mosaik-go/mosaik/groups/logstore/pebble] implements it on disk.
//
// Most programs only pass a [Store] to mosaik.WithStorage or groups.WithStorage. The other interfaces are for
// implementers of stores.
//
// In this package, a write is safe once it is as durable as the store can make it. For a store on disk, this means that
// the write has been synced.
package logstore

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// Stores wrap these errors to report why a store or a log cannot be used.
var (
	// ErrCorrupt reports a checksum mismatch or a gap in a log. Other acknowledged writes may be missing too, so a
	// member must not continue with such a log. The error message and docs/operate/storage.md describe how to recover.
	ErrCorrupt = errors.New("logstore: the store is corrupt: the disk is damaged, an old copy of the directory was restored, " +
		"or a copy of it was used elsewhere; if each group has a quorum without this node, move the directory away " +
		"and start with an empty one, and the node will fetch its data from the other members")

	// ErrLocked reports that the directory is open in another process, or in another store of this process.
	ErrLocked = errors.New("logstore: the store is in use")

	// ErrOtherNode reports that the store holds the logs of a node with a different identity.
	ErrOtherNode = errors.New("logstore: the store belongs to another node")

	// ErrOpen reports that the log is already open.
	ErrOpen = errors.New("logstore: the log is already open")

	// ErrClosed reports that the store or the log was closed.
	ErrClosed = sentinel.New(sentinel.Closed, "logstore: closed")
)

// Store holds the logs of all groups of a node. It is safe for concurrent use.
type Store interface {
	// Durable reports whether safe writes survive a crash of the process or the host.
	Durable() bool

	// Claim binds the store to a node. A durable store belongs permanently to the first node that claims it, and
	// returns [ErrOtherNode] for any other node, because using a member's log under another identity is unsafe.
	Claim(node id.PeerID) error

	// Open returns the log of a group, which is empty if the group is new. It may block on disk I/O. It fails with
	// [ErrOpen] if the log is already open.
	//
	// The store calls notify to report that all batches up to seq are safe. If err is not nil, pending batches may
	// never become safe, and no later batch will. The store calls notify from its own goroutines, in order, never
	// concurrently for one log, and never after the log's Close has returned. notify must not block or call the store.
	Open(group id.ID, notify func(seq uint64, err error)) (Log, error)

	// Close waits until all submitted batches are safe or have failed, and closes the store. Its logs must not be used
	// afterwards. If the disk hangs, Close may return an error instead of waiting.
	Close() error
}

// Lister is an optional interface of a [Store] that can list its groups.
type Lister interface {
	// Groups returns the sorted ids of the groups that have a non-empty log or an image in the store.
	Groups() ([]id.ID, error)
}

// Eraser is an optional interface of a [Store] that can delete a log that [Store.Open] rejects as damaged.
type Eraser interface {
	// EraseLog resets the log of a group to its initial, empty state without reading it, and blocks until the change is
	// safe. It keeps the group's images and note. It fails with [ErrOpen] if the log is open.
	EraseLog(group id.ID) error
}

// AddressBook is an optional interface of a durable [Store] that also stores the addresses of the node's peers, so that
// the node can find them after a restart.
type AddressBook interface {
	// LoadPeers returns the data that was last saved for the network, or an empty slice if there is none.
	LoadPeers(network id.ID) ([]byte, error)
	// SavePeers replaces the data for the network, and blocks until the write is safe.
	SavePeers(network id.ID, data []byte) error
}

// Notebook is an optional interface of a durable [Store] that also stores a note for each group, for tools that inspect
// the store of a stopped node. Notes are opaque to the store. A note alone does not make [Lister] list its group.
type Notebook interface {
	// LoadNote returns the note that was last saved for the group, or an empty slice if there is none.
	LoadNote(group id.ID) ([]byte, error)
	// SaveNote replaces the note, and blocks until the write is safe. An empty note deletes the stored note.
	SaveNote(group id.ID, note []byte) error
}

// Batch is an atomic change to a log. After a crash, a batch is either complete or absent.
type Batch struct {
	// Begin, if not nil, resets the log before the rest of the batch is applied. All entries are removed, and Begin
	// becomes the last position of the log. It is either the start of a history or the position of a snapshot that is
	// stored elsewhere.
	Begin *raftpb.SnapshotMetadata

	// State replaces the hard state. Nil leaves it unchanged.
	State *raftpb.HardState
	// Entries are appended to the log. They replace all existing entries from their first index on.
	Entries []*raftpb.Entry
	// Record replaces the record. Nil leaves it unchanged, and an empty slice clears it.
	Record []byte
	// Schema replaces the schema. Nil leaves it unchanged, and an empty slice clears it.
	Schema []byte
}

// Forget returns a batch that resets a log to its initial, empty state. Only the schema is kept.
func Forget() Batch {
	return Batch{Begin: new(raftpb.SnapshotMetadata), State: new(raftpb.HardState), Record: []byte{}}
}

// Log is the log of one group. The Raft library reads it, and the group's engine writes it. Its methods must not be
// called concurrently. Entries are shared rather than copied, and must not be modified.
//
// Reads reflect every submitted batch, whether or not it is safe yet.
//
// The member makes no progress during a call, so the methods other than Close should not wait for the disk. A member that
// is blocked for 3 s is offline until the call returns.
type Log interface {
	raft.Storage

	// Submit applies a batch and returns its sequence number. Sequence numbers increase, and batches become safe in the
	// order of submission.
	//
	// If safe is true, the caller does not need to wait. The batch is then either safe already or harmless to lose in a
	// crash, like a change to only the commit index. Otherwise, the notify function that was passed to Open reports
	// when the batch is safe. After an error, the log accepts no more batches.
	//
	// Submit blocks while too much data is waiting to be written.
	Submit(b Batch) (seq uint64, safe bool, err error)

	// Compact discards the entries up to and including upTo, but keeps the term of upTo. It does nothing if those
	// entries are already compacted. Their memory or disk space may be reclaimed after a short delay.
	Compact(upTo uint64) error

	// Size returns the approximate size of all entries in bytes.
	Size() int64

	// Images returns the snapshot images of the group.
	Images() Images

	// Record returns the engine's persistent record, or an empty slice if there is none.
	Record() []byte

	// Schema returns the stored description of the log's commands, or an empty slice if there is none. It is opaque to
	// the store.
	Schema() []byte

	// Close waits until all submitted batches are safe or have failed, and closes the log.
	Close() error
}

// Sizer is an optional interface of a [Log] that knows how its bytes are distributed. Without it, a group assumes that
// all entries have the same size when it compacts the log to a size limit.
type Sizer interface {
	// SizeFrom returns the approximate size in bytes of the entries from index to the end of the log. The index must
	// be between FirstIndex and LastIndex.
	SizeFrom(index uint64) int64
}
