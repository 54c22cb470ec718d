package replica

// These actions change the configuration of a collection of any kind. Their command must have an Identity, which ensures that
// all members know them. The numbers are stored in logs and must not change.
const (
	Configure   Action = 80 // see ConfigureOp
	SetCapacity Action = 81 // see SetCapacityOp
)

// ConfigurationSource is the source whose sequence numbers are the revisions of the configuration.
var ConfigurationSource = NewRecordID(BySource, "\x00configuration", 0)

// DeletionDigest is the [Identity.Digest] of a revision that deletes the collection. Replicas store the digest of a source's latest
// number without comparing it, so the next revision ends the deletion. It is stored in logs and snapshots, and must not change.
const DeletionDigest = 1

// Deleted reports whether the latest revision of the configuration has deleted the collection. That does not affect how the replica
// executes commands; members reject writes before they propose them.
func (r *Replica) Deleted() bool {
	if r.dedup == nil {
		return false
	}
	rec, _ := r.dedup.get(ConfigurationSource)
	return rec.digest == DeletionDigest
}

// WritesData reports whether a command is a user's write that may add data or grant a lock. lock is true if the collection is a lock.
func (c *Command) WritesData(lock bool) bool { return c.isWrite(lock) && c.AddsData() }

// configure executes the Configure in r.op. It returns false if the command must not be executed.
func (r *Replica) configure(o *Identity) bool {
	if o == nil {
		return false
	}
	if last, ok := r.LastSequence(o.ID); ok && last > o.Sequence {
		return false
	}
	if !r.op.resets() {
		return true
	}
	r.rows.apply(r, &operation{act: Clear}, 0, &r.result)
	r.dedup = &dedupTable{forgets: r.dedup.forgets}
	if q, ok := r.rows.(*Queue); ok {
		q.activate(r)
	}
	return true
}

// setCapacity executes the SetCapacity in r.op.
func (r *Replica) setCapacity() {
	r.schema.Capacity = r.op.capacity()
	if l, ok := r.rows.(*List); ok {
		l.evict(r, false)
	}
}
