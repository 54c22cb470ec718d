package replica

import (
	"errors"
	"io"
	"iter"
	"math"

	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Frozen is an immutable copy of a collection at one version. It is safe for concurrent use.
type Frozen struct {
	Replica
}

// Freeze returns an immutable copy, in constant time. It must not be called concurrently with itself or with
// Apply.
func (r *Replica) Freeze() *Frozen {
	f := &Frozen{Replica{
		kind: r.kind, format: r.format, applied: r.applied, createdAt: r.createdAt, changed: r.changed, token: r.token,
		size: r.size, quota: r.quota, schema: r.schema, rows: r.rows.frozen(), history: r.history,
		waitQueue: waitQueue{waiters: r.waitQueue.waiters},
	}}
	r.waitersOwner = nil
	if r.kind == KindKeyedLock {
		f.keyQueues = r.keyQueues.copy()
	}
	if r.dedup != nil {
		f.dedup = r.dedup.copy()
	}
	f.schema.Types = f.schema.Types[:len(r.schema.Types):len(r.schema.Types)]
	return f
}

// Rows returns the rows in order, as the changes that would create them.
func (f *Frozen) Rows() iter.Seq[Change] { return f.creations() }

func (r *Replica) creations() iter.Seq[Change] {
	return func(yield func(Change) bool) {
		switch rows := r.rows.(type) {
		case *Table:
			for r := range rows.Range("", "") {
				if !yield(Change{Kind: ChangePut, Key: r.Key, New: r.Value, Expires: r.Expires}) {
					return
				}
			}
		case *Queue:
			for r := range rows.Ascend() {
				if !yield(Change{Kind: ChangePut, Key: r.Key, Priority: r.Priority, New: r.Value}) {
					return
				}
			}
		case *List:
			for i, v := range rows.All() {
				if !yield(Change{Kind: ChangeInserted, Index: i, New: v}) {
					return
				}
			}
		}
	}
}

// Versions of the snapshot format. A snapshot uses the lowest version that can represent it, because a replay
// must yield the snapshots whose hashes the log holds.
const (
	snapshotRows         uint8 = 1
	snapshotJobs         uint8 = 2 // adds the job states of a queue and the wait queue after the rows
	snapshotQuota        uint8 = 3 // adds the quota after the wait queue
	snapshotManaged      uint8 = 4 // a managed queue, a keyed lock or a log
	snapshotDeduplicated uint8 = 5 // the deduplication records, followed by a snapshot of another version
	snapshotWithFormat   uint8 = 6 // a Format, the content of version 5, and the fields that the format adds
	snapshotLogFormat6   uint8 = 7 // a log as in version 4, followed by its format6Fields
)

// WriteTo writes the collection. Equal collections are written as equal bytes.
func (f *Frozen) WriteTo(to io.Writer) (int64, error) { return wirefmt.Write(to, &f.Replica) }

// Restore reads the output of WriteTo into an empty collection.
func (r *Replica) Restore(from io.Reader) error {
	err := wirefmt.Read(from, r)
	if errors.Is(err, wirefmt.ErrMalformed) {
		return errCorrupt
	}
	r.changes.floor, r.changes.dropped.floor = r.applied.Version, r.applied.Version
	for c := range r.creations() {
		r.account(&c)
	}
	if r.kind == KindLog {
		r.size = r.Log().Bytes()
	}
	return err
}

// Fields implements [wirefmt.Message]. It defines the snapshot format.
func (r *Replica) Fields(c *wirefmt.Coder) {
	r.baseFields(c)
	if r.format != 0 && c.Err() == nil {
		r.extensionFields(c)
	}
	if r.format >= Format7 && c.Err() == nil {
		format7Fields(r, c)
	}
}

// baseFields reads or writes what all formats have.
func (r *Replica) baseFields(c *wirefmt.Coder) {
	version, kind := snapshotRows, r.kind
	q, isQueue := r.rows.(*Queue)
	if (isQueue && q.jobs.Len() > 0) || len(r.waitQueue.waiters) > 0 {
		version = snapshotJobs
	}
	if r.quota != 0 {
		version = snapshotQuota
	}
	alwaysManaged := r.kind == KindKeyedLock || r.kind == KindLog
	if r.Managed() || alwaysManaged {
		version = snapshotManaged
	}
	if r.kind == KindLog && r.Log().hasFormat6Fields() {
		version = snapshotLogFormat6
	}
	r.versionFields(c, &version)
	supported := (version >= snapshotRows && version <= snapshotQuota && !alwaysManaged) ||
		(version == snapshotManaged && (isQueue || alwaysManaged)) ||
		(version == snapshotLogFormat6 && r.kind == KindLog)
	wirefmt.Uint(c, &kind)
	if !supported || kind != r.kind {
		c.Fail("unexpected version %d or kind %d", version, kind)
	}
	wirefmt.Uint(c, &r.applied.Version)
	timeField(c, &r.applied.Time)
	timeField(c, &r.createdAt)
	wirefmt.Uint(c, &r.changed)
	wirefmt.Uint(c, &r.token)
	r.schema.fields(c)
	if isQueue && !c.Writes() {
		q.restoredAt = r.applied.Time
		if version == snapshotManaged {
			q.managed = new(managedState)
		}
	}
	if r.Managed() {
		q.managed.fields(c)
	}
	r.rows.fields(c)
	if version == snapshotRows {
		return
	}
	if isQueue {
		q.jobFields(c)
	}
	waitQueueFields(c, &r.waitQueue.waiters)
	if version >= snapshotQuota {
		wirefmt.Int(c, &r.quota, math.MaxInt64)
	}
	if r.kind == KindKeyedLock {
		r.keyQueues.fields(c, (*waitQueue).fields)
	}
	if version == snapshotLogFormat6 && r.kind == KindLog {
		r.Log().format6Fields(c)
	}
}

// versionFields reads or writes the version of the snapshot, and the Format and the deduplication records that precede it.
func (r *Replica) versionFields(c *wirefmt.Coder, version *uint8) {
	first := *version
	switch {
	case r.format != 0:
		first = snapshotWithFormat
	case r.dedup != nil:
		first = snapshotDeduplicated
	}
	wirefmt.Uint(c, &first)
	switch first {
	case snapshotWithFormat:
		r.format.Fields(c)
	case snapshotDeduplicated:
	default:
		*version = first
		return
	}
	if !c.Writes() {
		r.dedup = new(dedupTable)
	}
	r.dedup.fields(c)
	wirefmt.Uint(c, version)
}

// timeField reads or writes a time on the group's clock, which may be zero.
func timeField(c *wirefmt.Coder, v *int64) { wirefmt.Int(c, v, math.MaxInt64) }

// maxTextSize is the maximum length of a key or a value, in bytes. It allows for the fields that a write preserves.
const maxTextSize = 2 * sizelimit.Max

func (v *Value) fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &v.Type)
	if v.Type > maxTypes {
		c.Fail("invalid type index %d", v.Type)
	}
	c.Text(&v.Data, maxTextSize)
}
