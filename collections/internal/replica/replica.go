// Package replica implements the replicated state of a collection: its rows, the schema of their types, and the latest
// changes.
//
// The package is deterministic: it has no clock, goroutines or I/O. Replicas that apply the same commands in the same
// order are equal. Keys, priorities and values are stored encoded. Keys and priorities use codec.Ordering, so their
// byte order matches the order of the values.
//
// # How a command travels
//
// A call such as Map.Put takes these steps:
//
//  1. Package engine encodes the key and the value, and builds a [Command] with one [Op] whose [Action] is [Put]. A command may
//     also have conditions, and an [Identity] that makes it safe to repeat.
//  2. Package member converts a collection that has an older [Format], and checks the command against the versions of the value type
//     ([Replica.FieldLoss]) and the quota. It then proposes the command to the group, whose log stores it in the encoding of [Codec].
//  3. Each member passes the committed command to [Replica.Apply], which first removes expired state. A repetition gets its
//     recorded result (identity.go), and a command with a Turn may be rejected until it is next (waitqueue.go).
//  4. If the conditions hold, the [Table], [List], [Queue] or [Log] executes the operations. Changes of rows go to watchers through
//     Replica.Sink, and the [Result] goes to the caller.
//
// If the group has split into two histories and they merge, the commands of the losing history are proposed again in the winning
// one. A [Screen] drops those that could damage the winner's data, and [Command.Effect] tells which of them were successful writes.
// Both read the table in actions.go, which has a row for each action.
package replica

import (
	"errors"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Kind is the data structure of a collection.
type Kind uint8

// The kinds. A set is a table without values; a cell is a table with one row.
const (
	KindTable Kind = iota + 1
	KindList
	KindQueue
	KindKeyedLock // a table with a wait queue per key
	KindLog
)

// Value is an encoded value.
type Value struct {
	Data string
	Type uint16 // 1-based index into Schema.Types; zero means no value
}

// LogPosition is the position of a command in the group's log.
type LogPosition struct {
	Version uint64
	Time    int64 // the group's time in Unix nanoseconds; zero if unknown
}

// rows is implemented by Table, List, Queue and Log.
type rows interface {
	len() int
	has(key string) (Value, bool)                             // always false for lists
	apply(r *Replica, op *operation, typ uint16, res *Result) // executes op, whose value has the type typ
	expire(r *Replica, now int64)                             // expires everything that is due at or before now
	frozen() rows                                             // returns an immutable copy, in constant time
	fields(c *wirefmt.Coder)                                  // writes the rows, or reads them into an empty structure
}

// Replica is the state of a collection. Apply must not be called concurrently with any method. The other
// methods may be called concurrently with each other, except for Freeze and Restore.
type Replica struct {
	kind    Kind
	format  Format
	applied LogPosition
	// createdAt is the time of the first command, in Unix nanoseconds; see Since.
	createdAt int64
	// changed is the version of the latest change.
	changed uint64
	// token is the highest granted fencing token.
	token uint64
	// step is the number of completed operations of the current command.
	step      uint64
	size      int64 // see Size
	quota     int64 // see Quota
	schema    Schema
	rows      rows
	waitQueue waitQueue
	// keyQueues replaces waitQueue in a keyed lock.
	keyQueues expiringMap[waitQueue]
	// waitersOwner marks the wait queues that were copied since the last Freeze. It is nil if there are none.
	waitersOwner *owner

	// dedup is nil until the first command with an Identity or a Format.
	dedup *dedupTable
	// onRemove is called with the key of each row that is removed from a queue, except by a Clear. It may be nil.
	onRemove func(key string)

	changes changeLog
	// history is nil until SetHistory is called.
	history *History

	// The following fields are scratch space for Apply, which saves two allocations per command.
	op      operation
	result  Result
	v3      bool           // Command.V3 of the current command
	trace   string         // set by a SetTrace of the current command
	ticking string         // the schedule that the current command has advanced
	evicted string         // the key of the last row that the current command has evicted from a queue
	removed []removedValue // values that the current command removed; see preserveFields
	probe   *fieldProbe    // nil except during TxnFieldLoss

	// Sink is called by Apply for each change, in order. It may be nil. It must not retain or modify the
	// change.
	Sink func(*Change)
	// Notify is called by Apply with the key of a taken job that is replaced or removed, with a free key of a keyed
	// lock whose waiters may have to act, with an Op.LeaseEvent or a TurnEvent, and with ScheduleEvent. It may be nil.
	Notify func(key string)
	// Finished is called by Apply with the key of a job that has failed or is removed, except by a Clear. It may be nil.
	Finished func(key string)
}

// New returns an empty collection.
func New(kind Kind) *Replica {
	r := &Replica{kind: kind}
	switch kind {
	case KindTable, KindKeyedLock:
		r.rows = new(Table)
	case KindList:
		r.rows = new(List)
	case KindQueue:
		r.rows = &Queue{queueRows: newQueueRows()}
	case KindLog:
		r.rows, r.dedup = newLog(), new(dedupTable)
	default:
		panic("replica: unknown kind") // callers pass constants
	}
	return r
}

// SetHistory sets the history that the collection belongs to. It does not change the replicated state.
func (r *Replica) SetHistory(h *History) { r.history = h }

// History returns the history that the collection belongs to, or nil if it is unknown.
func (r *Replica) History() *History { return r.history }

// Applied returns the log position of the last applied command.
func (r *Replica) Applied() LogPosition { return r.applied }

// Created returns the time of the first command in Unix nanoseconds. It differs between collections that were bootstrapped
// separately, and survives a recovery and a restore.
func (r *Replica) Created() int64 { return r.createdAt }

// Changed returns the version of the latest change.
func (r *Replica) Changed() uint64 { return r.changed }

// Token returns the highest token that was granted.
func (r *Replica) Token() uint64 { return r.token }

// Len returns the number of rows. It includes expired rows that no command has removed yet.
func (r *Replica) Len() int { return r.rows.len() }

// NextDue returns the earliest time at which a command would remove expired state, or zero if nothing expires.
func (r *Replica) NextDue() int64 {
	switch rows := r.rows.(type) {
	case *Table:
		return earlier(earlier(rows.NextDue(), r.keyQueues.nextDue()), rows.leases.nextDue())
	case *Queue:
		return rows.nextDue()
	case *Log:
		return rows.nextDue()
	default:
		return 0
	}
}

// Managed reports whether the collection is a managed queue.
func (r *Replica) Managed() bool {
	q, ok := r.rows.(*Queue)
	return ok && q.Managed()
}

func (r *Replica) notify(key string) {
	if r.Notify != nil {
		r.Notify(key)
	}
}

func (r *Replica) notifyFinished(key string) {
	if r.Finished != nil {
		r.Finished(key)
	}
}

// Value returns the value of the row with a key.
func (r *Replica) Value(key string) (Value, bool) { return r.rows.has(key) }

// Schema returns the types of the rows. The caller must not modify it.
func (r *Replica) Schema() *Schema { return &r.schema }

// Table returns the rows of a table.
func (r *Replica) Table() *Table { return r.rows.(*Table) }

// List returns the rows of a list.
func (r *Replica) List() *List { return r.rows.(*List) }

// Queue returns the rows of a queue.
func (r *Replica) Queue() *Queue { return r.rows.(*Queue) }

// Apply removes the expired rows. Then it executes the operations of the command if all its conditions hold.
//
// If the command evicts rows from a queue, the result's Key is the last of them. The recorded result of a command with an Identity
// lacks that key, because snapshots have that result.
func (r *Replica) Apply(at LogPosition, c *Command) Result {
	r.evicted = ""
	res := r.apply(at, c)
	if r.evicted != "" {
		res.Key = r.evicted
	}
	return res
}

func (r *Replica) apply(at LogPosition, c *Command) Result {
	if r.applied.Version == 0 {
		r.createdAt = at.Time
	}
	at.Time = max(at.Time, r.applied.Time)
	r.applied, r.step = at, 0
	if c.Format > r.format {
		r.raiseFormat(c.Format)
	}
	if at.Time > 0 {
		r.rows.expire(r, at.Time)
	}
	if r.dedup != nil {
		r.dedup.expire(at.Time)
	}
	switch {
	case r.kind == KindKeyedLock:
		r.keyQueues.expire(at.Time)
	case r.kind == KindQueue && (c.Managed || c.Identity != nil || c.Format != 0) && !r.Managed():
		r.Queue().activate(r)
	}
	if c.Identity != nil {
		return r.applyIdentified(c)
	}
	return r.dispatch(c)
}

// dispatch executes a command directly or, if it has a Turn, through its wait queue.
func (r *Replica) dispatch(c *Command) Result {
	switch {
	case c.Turn == 0:
		return r.execute(c)
	case r.kind == KindKeyedLock:
		return r.executeInKeyTurn(c)
	default:
		return r.executeInTurn(c, &r.waitQueue)
	}
}

// execute executes the operations of a command if all its conditions hold.
func (r *Replica) execute(c *Command) Result {
	var typ uint16
	if c.Type != 0 {
		typ = r.schema.find(c.Type)
		if typ == 0 {
			return Result{Problem: UnknownTypes}
		}
	}
	if c.isDropped() {
		return Result{Problem: DroppedByMerge}
	}
	if c.Since != 0 && r.changedSince(c) {
		return Result{Problem: VersionConflict}
	}
	r.result = Result{}
	r.v3 = c.V3
	r.trace = ""
	r.ticking = ""
	r.removed = nil
	for i := range c.If {
		if !r.evalCheck(&c.If[i], typ, &r.result) {
			return r.result
		}
	}
	managed := r.kind == KindQueue && r.Managed()
	if managed {
		if problem := r.Queue().precheck(r, c); problem != None {
			return Result{Problem: problem}
		}
	}
	for i := range c.Do {
		r.op = c.Do[i].plain()
		switch r.op.act {
		case Declare:
			r.result.Problem = r.schema.declare(&r.op, r.applied.Time)
		case SetQuota:
			r.quota = r.op.quota()
		case Configure:
			if !r.configure(c.Identity) {
				return Result{Problem: Duplicate}
			}
		case CheckAdds:
			if problem := r.checkAdds(c.Do[i+1:], typ); problem != None {
				return Result{Problem: problem}
			}
		case SetCapacity:
			r.setCapacity()
		case DeleteSource:
			if r.format >= Format5 {
				r.dedup.deleteSources(&r.op, &r.result)
			}
		default:
			r.rows.apply(r, &r.op, typ, &r.result)
		}
		r.step++
	}
	if managed {
		r.Queue().enforceRetention(r)
	}
	return r.result
}

// evalCheck reports whether a check holds. If it does not, the result receives the existing value.
func (r *Replica) evalCheck(c *Check, typ uint16, res *Result) bool {
	v, ok := r.rows.has(string(c.Key))
	switch {
	case !ok && c.Value == nil:
		return true
	case ok && c.Value != nil && r.schema.equal(v, Value{string(*c.Value), typ}):
		return true
	}
	*res = Result{Problem: CheckFailed, OK: ok, Value: v, Key: string(c.Key)}
	return false
}

// emit records a change and passes it to Sink.
func (r *Replica) emit(c Change) {
	c.Version, r.changed = r.applied.Version, r.applied.Version
	if r.changes.disabled {
		return
	}
	if r.preservesFields() && (c.Kind == ChangeDeleted || c.Kind == ChangeRemoved) {
		r.noteRemoved(removedValue{c.Key, c.Old})
	}
	r.account(&c)
	kept := r.changes.add(&c)
	if r.Sink != nil {
		r.Sink(kept)
	}
	if r.kind == KindKeyedLock && (c.Kind == ChangeDeleted || c.Kind == ChangeExpired) {
		r.keyFreed(c.Key)
	}
}

// Since returns the [Command.Since] of a command that depends on all changes up to a version. The time of the first
// command serves as its mark. Histories that share their first command have the same mark, so Command.History tells
// them apart.
func (r *Replica) Since(version uint64) uint64 {
	if r.createdAt == 0 {
		return version
	}
	return (uint64(r.createdAt/1e6)%maxMark+1)<<markShift | version
}

// changedSince reports whether the rows may have changed since a command was created.
func (r *Replica) changedSince(c *Command) bool {
	if own := r.history.Of(r.applied.Version); c.History != 0 && own != 0 && own != c.History {
		return true
	}
	v := c.Since & (1<<markShift - 1)
	return r.changed > v || (v != c.Since && r.createdAt != 0 && r.Since(v) != c.Since)
}

// ChangesAfter returns the changes after a position. The caller must not modify them. It returns false if some of them
// were dropped, or if the position belongs to another history.
func (r *Replica) ChangesAfter(position uint64) ([]Change, bool) {
	v, ok := r.history.version(position)
	if !ok {
		return nil, false
	}
	return r.changes.after(v)
}

// Reaches reports whether a position belongs to the replica's history and has been applied.
func (r *Replica) Reaches(position uint64) bool {
	_, ok := r.VersionAt(position)
	return ok
}

// VersionAt returns the version of a position, and whether the replica [Replica.Reaches] it.
func (r *Replica) VersionAt(position uint64) (uint64, bool) {
	v, ok := r.history.version(position)
	return v, ok && v <= r.applied.Version
}

// stepBits is the number of low bits of a sequence that number the operations of one command.
const stepBits = 20

// sequence returns a number that increases with every operation in the log.
func (r *Replica) sequence() uint64 { return r.applied.Version<<stepBits | r.step&(1<<stepBits-1) }

var errCorrupt = errors.New("replica: the state is damaged")
