package groups

import (
	"context"

	"github.com/mosaik-go/mosaik/groups/internal/parts"
)

// PartKeeper is an optional interface of a [Snapshotter] whose state consists mostly of immutable data, such as the
// segments of a log. The state machine puts that data into [Parts] instead of writing it to each snapshot.
//
// On a durable member, each part is written to disk once and is not kept in memory, so the state can be much larger
// than memory. A restart does not read the parts, and a lagging member fetches only the parts that it lacks. Without a
// durable store, the parts stay in memory. Backups include the parts.
//
// Either all members or none must implement PartKeeper. Releases without parts reject a store in which such a group was
// joined, until the group is deleted from it.
type PartKeeper interface {
	// UseParts passes the parts of the state to a new state machine. It is called once, before Restore and Apply. If
	// Restore follows, parts already holds the parts of that snapshot.
	UseParts(parts *Parts)
}

var (
	// ErrNoPart indicates that there is no part with a key. The part may have been deleted, or the group may have
	// replaced the state machine, as it does when it installs a snapshot. Query the state again.
	ErrNoPart = parts.ErrNoPart

	// ErrPartDamaged indicates that the file of a part is corrupt or missing on this member. The group fetches the part
	// again from other members, so the read can be retried; see [Part.Wait].
	ErrPartDamaged = parts.ErrDamaged
)

// Parts maps keys to immutable byte strings, called parts. It belongs to the replicated state of one [PartKeeper]: the
// group saves and restores it together with the state machine's [View]. Parts is safe for concurrent use.
//
// Only Apply may call Put and Delete, and it must do so deterministically. Apply and Restore must not read parts,
// because a read can fail on one member and succeed on the others.
type Parts struct{ set *parts.Set }

func init() { parts.SetOf = func(public any) *parts.Set { return public.(*Parts).set } }

// NewParts returns empty parts that stay in memory and belong to no group, for testing a state machine on its own.
func NewParts() *Parts { return &Parts{parts.NewTable().NewSet(nil)} }

// Put adds a part, or replaces the part with the same key. The caller must not modify data afterwards. Each part is a
// file and an entry in each snapshot, so parts should have a size of about 1 to 16 MiB.
//
// Put does not block. The group stores the part in the background, and pauses between commands while more than 32 MiB
// are waiting. If the disk has no space, the write waits. If it fails for another reason, the group fails on this node, and
// the command stays in its log.
func (p *Parts) Put(key uint64, data []byte) { p.set.Put(key, data) }

// Delete removes the part with a key, if there is one. Its file is removed once no snapshot and no open [Part] needs it.
func (p *Parts) Delete(key uint64) { p.set.Delete(key) }

// Erase removes the data that the state no longer contains from the disk of this member, normally within two minutes: deleted
// parts, the commands in the log, and earlier snapshots. It does not block, and does not change the replicated state.
//
// The member writes a snapshot and compacts its whole log, at most every 30 s and regardless of [Retention]. The request does
// not survive a restart, so call Erase from Restore as well as from Apply.
func (p *Parts) Erase() { p.set.Erase() }

// Open opens the part with a key, or fails with [ErrNoPart]. It does no I/O, and may be called at any time. The caller
// must close the part. Read it outside of Query, because a query blocks Apply.
func (p *Parts) Open(key uint64) (*Part, error) {
	r, err := p.set.Open(key)
	if err != nil {
		return nil, err
	}
	return &Part{r}, nil
}

// Part is an open part. It stays readable until it is closed, even if it is deleted. It holds no file descriptor, and
// is safe for concurrent use.
type Part struct{ reader *parts.Reader }

// Size returns the size of the part in bytes.
func (p *Part) Size() int64 { return p.reader.Size() }

// ReadAt implements io.ReaderAt. On disk, it reads and verifies only the blocks that contain the range. It fails with
// [ErrPartDamaged] if they are damaged, and with [ErrClosed] if the part is closed or the group has stopped on this
// node.
func (p *Part) ReadAt(b []byte, off int64) (int, error) { return p.reader.ReadAt(b, off) }

// Wait blocks until a damaged part is repaired, and returns immediately if no damage is known. It fails with
// [ErrNoPart] if the damaged part is deleted, with [ErrClosed] as ReadAt does, or with the cause of ctx.
func (p *Part) Wait(ctx context.Context) error { return p.reader.Wait(ctx) }

// Close releases the part. It is idempotent and always returns nil.
func (p *Part) Close() error {
	p.reader.Close()
	return nil
}

// useParts passes set to a new state machine. It does nothing if set is nil.
func useParts(machine any, set *parts.Set) {
	if set != nil {
		machine.(PartKeeper).UseParts(&Parts{set})
	}
}

// newPartSet returns an empty set for a new state machine, or nil if table is nil.
func newPartSet(table *parts.Table) *parts.Set {
	if table == nil {
		return nil
	}
	return table.NewSet(nil)
}
