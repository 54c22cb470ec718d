package replica

import (
	"encoding/binary"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// The actions on the ephemeral rows of a table. They need Format7. The numbers are stored in logs and must not change.
const (
	PutEphemeral Action = 87 // see PutEphemeralOp
	RenewEntries Action = 88 // see RenewEntriesCommand
	ExtendEntry  Action = 89 // see ExtendEntryOp
)

// UpdateEntry needs Format8; see UpdateEntryOp.
const UpdateEntry Action = 90

// PutEphemeralOp turns a Put into an operation that creates a row with a lease of its TTL. The result has a fencing token above
// tokenFloor. The problem is CheckFailed if the row exists, and MustWait if a revoked lease reserves the key. owner identifies the
// sender of the renewals, and is zero for a detached lease.
func PutEphemeralOp(put Op, proof [ProofSize]byte, owner, tokenFloor uint64) Op {
	put.Act, put.To = PutEphemeral, Text(proof[:])
	put.At, put.With = owner, tokenFloor
	return put
}

// RenewEntriesCommand returns a command that renews an owner's leases with the given tokens or, if lease is zero, releases them.
// [Result.Renewed] reports which of them were valid. The command is safe to repeat.
func RenewEntriesCommand(owner uint64, tokens []uint64, lease time.Duration) Command {
	var list []byte
	for _, token := range tokens {
		list = binary.BigEndian.AppendUint64(list, token)
	}
	cmd := NewCommand(0, Op{Act: RenewEntries, Value: Text(list), At: owner, TTL: int64(lease)})
	cmd.Identity = &Identity{Mode: ActivateOnly} // keeps a client from using a slot, which would record the result
	return cmd
}

// ExtendEntryOp returns an operation that detaches the lease of a key and restarts it or, if lease is zero, releases it. The
// problem is CheckFailed unless the lease was valid. A token of zero matches any lease with the proof.
func ExtendEntryOp(key string, proof [ProofSize]byte, token uint64, lease time.Duration) Op {
	return Op{Act: ExtendEntry, Key: Text(key), To: Text(proof[:]), With: token, TTL: int64(lease)}
}

// UndoPutEphemeralOp returns the ExtendEntryOp that releases the lease that a PutEphemeralOp has obtained.
func UndoPutEphemeralOp(put Op, token uint64) Op {
	return Op{Act: ExtendEntry, Key: put.Key, To: put.To, With: token}
}

// UpdateEntryOp returns an operation that replaces the value of an ephemeral row, and leaves its lease unchanged. The problem is
// CheckFailed unless the lease with the proof and the fencing token is valid.
func UpdateEntryOp(key string, value Text, proof [ProofSize]byte, token uint64) Op {
	return Op{Act: UpdateEntry, Key: Text(key), Value: value, To: Text(proof[:]), With: token}
}

// StartsWith reports whether the first operation of a command has one of the actions.
func (c *Command) StartsWith(actions ...Action) bool {
	return len(c.Do) > 0 && slices.Contains(actions, c.Do[0].Act)
}

// entryLease is the lease of an ephemeral row. The row itself has no expiry, so a renewal does not change it.
type entryLease struct {
	token, owner uint64
	proof        string // empty after a restore
	// revoked is set once another write has replaced or removed the row. The lease then only reserves the key.
	revoked bool
}

// entryLeases holds the leases of a table.
type entryLeases struct {
	byKey expiringMap[entryLease]
	// byToken indexes all leases, and revokedByOwner the revoked ones. Their keys are dueKeys with a number in place of the time.
	byToken, revokedByOwner btree.Map[string, struct{}]
}

// keyWithNumber returns the first key that has a number in an index of entryLeases.
func keyWithNumber(index *btree.Map[string, struct{}], number uint64) (key string, ok bool) {
	prefix := dueKey(int64(number), "")
	index.Ascend(prefix, func(k string, _ struct{}) bool {
		key, ok = strings.CutPrefix(k, prefix)
		return false
	})
	return key, ok
}

// get returns the lease of a key. l may be nil.
func (l *entryLeases) get(key string) (expiringEntry[entryLease], bool) {
	if l == nil {
		return expiringEntry[entryLease]{}, false
	}
	return l.byKey.get(key)
}

// all returns a copy of the leases. l may be nil.
func (l *entryLeases) all() []expiringEntry[entryLease] {
	if l == nil {
		return nil
	}
	return slices.Collect(l.byKey.all())
}

// nextDue returns the earliest expiry, or zero if l is nil.
func (l *entryLeases) nextDue() int64 {
	if l == nil {
		return 0
	}
	return l.byKey.nextDue()
}

func (l *entryLeases) copy() *entryLeases {
	if l == nil {
		return nil
	}
	return &entryLeases{l.byKey.copy(), *l.byToken.Copy(), *l.revokedByOwner.Copy()}
}

func (l *entryLeases) index(key string, lease entryLease) {
	l.byToken.Set(dueKey(int64(lease.token), key), struct{}{})
	if lease.revoked {
		l.revokedByOwner.Set(dueKey(int64(lease.owner), key), struct{}{})
	}
}

// start stores a lease that expires after ttl.
func (l *entryLeases) start(r *Replica, key string, lease entryLease, ttl int64) {
	expires := r.deadline(ttl)
	if next := l.nextDue(); next == 0 || expires < next {
		r.notify(ScheduleEvent) // the cleanup is due earlier
	}
	l.byKey.set(key, lease, expires)
}

// revoke must be called when a row is written or deleted. l may be nil.
func (l *entryLeases) revoke(r *Replica, key string) {
	e, ok := l.get(key)
	if !ok {
		return
	}
	e.value.revoked = true
	l.byKey.set(key, e.value, e.expires)
	l.index(key, e.value)
	r.notify(key)
	r.notify(ownerEvent(e.value.owner))
}

func ownerEvent(owner uint64) string { return dueKey(int64(owner), "\xffowner") }

// applyEphemeral executes one of the actions of this file.
func (t *Table) applyEphemeral(r *Replica, op *operation, typ uint16, res *Result) {
	switch {
	case r.format < Format7 || r.kind != KindTable:
	case op.act == PutEphemeral:
		t.putEphemeral(r, op, typ, res)
	case op.act == UpdateEntry:
		if r.format < Format8 || !t.ownsRow(op) {
			res.Problem = CheckFailed
			return
		}
		old, _ := t.cell(op.key)
		t.store(r, op.key, cell{Value: r.preserveFields(op.key, old.Value, Value{op.value, typ})}, new(Result))
	case op.act == ExtendEntry:
		e, ok := t.leaseOf(op)
		if ok {
			e.value.owner = 0
			t.extendLease(r, e, op.ttl)
		}
		if !ok || e.value.revoked {
			res.Problem = CheckFailed
		}
	default:
		outcomes := slices.Repeat([]byte{renewalFailed}, len(op.value)/8)
		for i := 0; t.leases != nil && i < len(outcomes); i++ {
			key, ok := keyWithNumber(&t.leases.byToken, binary.BigEndian.Uint64([]byte(op.value[8*i:][:8])))
			if e, _ := t.leases.get(key); ok && e.value.owner == op.owner() {
				t.extendLease(r, e, op.ttl)
				if !e.value.revoked {
					outcomes[i] = renewalSucceeded
				}
			}
		}
		res.Key = string(outcomes)
	}
}

// leaseOf returns the lease that an ExtendEntry or an UpdateEntry identifies. The lease may be revoked.
func (t *Table) leaseOf(op *operation) (expiringEntry[entryLease], bool) {
	e, ok := t.leases.get(op.key)
	return e, ok && op.proof() != "" && e.value.proof == op.proof() && (op.token() == 0 || e.value.token == op.token())
}

func (t *Table) ownsRow(op *operation) bool {
	e, ok := t.leaseOf(op)
	return ok && e.value.token == op.token() && !e.value.revoked
}

func (t *Table) putEphemeral(r *Replica, op *operation, typ uint16, res *Result) {
	if t.tree.get(op.key) != "" {
		res.Problem = CheckFailed
		return
	}
	if _, reserved := t.leases.get(op.key); reserved {
		res.Problem = MustWait
		return
	}
	t.set(r, op.key, cell{Value: Value{op.value, typ}}, res)
	r.token = max(r.token+1, min(op.token(), maxTokenFloor)+1, uint64(r.applied.Time))
	res.Token = r.token
	if t.leases == nil {
		t.leases = new(entryLeases)
	}
	lease := entryLease{token: r.token, owner: op.owner(), proof: strings.Clone(op.proof())}
	t.leases.start(r, op.key, lease, op.ttl)
	t.leases.index(op.key, lease)
}

// extendLease restarts a lease unless it is revoked. If ttl is zero, it releases the lease instead.
func (t *Table) extendLease(r *Replica, e expiringEntry[entryLease], ttl int64) {
	if ttl <= 0 {
		t.endLease(r, e.key, ChangeDeleted)
	} else if !e.value.revoked {
		t.leases.start(r, e.key, e.value, ttl)
	}
}

// endLease removes the lease of a key, and also the row if it still belongs to the lease.
func (t *Table) endLease(r *Replica, key string, kind ChangeKind) {
	e, _ := t.leases.get(key)
	t.leases.byKey.remove(key)
	t.leases.byToken.Delete(dueKey(int64(e.value.token), key))
	if e.value.revoked {
		t.leases.revokedByOwner.Delete(dueKey(int64(e.value.owner), key))
		r.notify(key)
		return
	}
	old, _ := t.remove(key)
	r.emit(Change{Kind: kind, Key: key, Old: old})
}

func (t *Table) expireLeases(r *Replica, now int64) {
	for at := t.leases.nextDue(); at != 0 && at <= now; at = t.leases.nextDue() {
		_, key := earliest(&t.leases.byKey.due)
		t.endLease(r, key, ChangeExpired)
	}
}

// LeaseEvent returns the argument of [Replica.Notify] after which [Table.LeaseWait] may have another result for the operation.
func (o *Op) LeaseEvent() string {
	if op := o.plain(); op.act == RenewEntries {
		return ownerEvent(op.owner())
	}
	return string(o.Key)
}

// LeaseWait returns how long the sender of an operation should wait, at most limit. A PutEphemeral waits while its key is missing
// but reserved. A RenewEntries waits until a lease of its owner is revoked.
func (t *Table) LeaseWait(o *Op, now int64, limit time.Duration) time.Duration {
	op := o.plain()
	if op.act == PutEphemeral {
		if e, reserved := t.leases.get(op.key); reserved && t.tree.get(op.key) == "" {
			return min(time.Duration(e.expires-now), limit)
		}
		return 0
	}
	if t.leases != nil {
		if _, revoked := keyWithNumber(&t.leases.revokedByOwner, op.owner()); revoked {
			return 0
		}
	}
	return limit
}

// ExportedRows is Rows without the ephemeral rows.
func (f *Frozen) ExportedRows() iter.Seq[Change] {
	t, ok := f.rows.(*Table)
	if !ok {
		return f.Rows()
	}
	return func(yield func(Change) bool) {
		for row := range f.Rows() {
			if e, leased := t.leases.get(row.Key); (!leased || e.value.revoked) && !yield(row) {
				return
			}
		}
	}
}

// DropEntryLeases makes the ephemeral rows of a private copy permanent. The copy receives no renewals, so it would otherwise remove
// rows that still exist.
func DropEntryLeases(r *Replica) {
	if t, ok := r.rows.(*Table); ok {
		t.leases = nil
	}
}

// leaseFields reads or writes the leases.
func (t *Table) leaseFields(c *wirefmt.Coder) {
	l := t.leases
	if l == nil {
		l = new(entryLeases)
	}
	l.byKey.fields(c, func(lease *entryLease, c *wirefmt.Coder) {
		wirefmt.Uint(c, &lease.token)
		wirefmt.Uint(c, &lease.owner)
		c.Text(&lease.proof, maxTextSize)
		c.Bool(&lease.revoked)
	})
	if !c.Writes() && l.byKey.len() > 0 {
		t.leases = l
		for e := range l.byKey.all() {
			l.index(e.key, e.value)
		}
	}
}
