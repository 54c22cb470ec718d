package collections

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// Tx is a transaction on a [Map]; see [Map.Tx]. It must not be used concurrently, or after the transaction's function
// has returned.
type Tx[K comparable, V any] struct{ m *Map[K, V] }

// Tx runs do as an optimistic transaction over several entries. The writes are applied atomically, and only if no entry
// that do has read has changed in the meantime. After a conflict, Tx calls do again with the new state, so do must have
// no side effects. If do returns an error, nothing is written, and Tx returns an error that wraps it and
// [ErrNotApplied]. The entries that a transaction reads and writes are limited to 1 MiB together.
//
//	_, err := accounts.Tx(ctx, func(tx *collections.Tx[string, int]) error {
//		a, _ := tx.Get("alice")
//		b, _ := tx.Get("bob")
//		if a < 10 {
//			return errInsufficientFunds
//		}
//		tx.Put("alice", a-10)
//		tx.Put("bob", b+10)
//		return nil
//	})
func (m *Map[K, V]) Tx(ctx context.Context, do func(*Tx[K, V]) error) (Version, error) {
	return m.local.transact(ctx, func(_ context.Context, h handle) error {
		return do(&Tx[K, V]{&Map[K, V]{MapReader[K, V]{h}}})
	})
}

// Get returns the value of a key, including the writes of this transaction. It returns false if the key is missing.
func (tx *Tx[K, V]) Get(key K) (V, bool) { return tx.m.Get(key) }

// Has reports whether the map contains a key, including the writes of this transaction.
func (tx *Tx[K, V]) Has(key K) bool { return tx.m.Has(key) }

// Len returns the number of entries, including the writes of this transaction. The transaction then depends on the
// whole map, so any concurrent change causes a retry.
func (tx *Tx[K, V]) Len() int { return tx.m.Len() }

// Put sets the value of a key. If the key or value cannot be encoded, the transaction is aborted.
func (tx *Tx[K, V]) Put(key K, value V, opts ...PutOption) {
	tx.m.core.(txnCore).put(request{act: replica.Put, key: &key, value: &value, ttl: ttlOf(opts)})
}

// Delete removes a key if it exists.
func (tx *Tx[K, V]) Delete(key K) { tx.m.core.(txnCore).put(request{act: replica.Delete, key: &key}) }

// put implements txnCore.
func (t *txn) put(r request) {
	if op, err := t.encodeRequest(&r); err == nil {
		if op.Act == replica.Put && t.types.converts() && t.readSet[string(op.Key)] != nil {
			row, _ := t.copy.data.Table().Get(string(op.Key))
			op.Value = replica.Text(t.types.preserve(t.copy.data.Schema().Type(row.Value.Type), row.Value.Data, string(op.Value)))
		}
		cmd := t.command(op)
		t.stage(&cmd, t.now())
	}
}

// Tx runs do as an optimistic transaction over several elements, like [Map.Tx].
//
// do receives a handle to the set that reflects the writes of the transaction. It may call any method of that handle,
// from one goroutine and until it returns. The outcomes of those calls have Version zero. A failed write aborts the
// transaction, even if do ignores the error. Writes to the set through other handles fail if they use the context that
// do receives. This check covers only the innermost transaction: the context of a nested transaction on another
// collection does not detect such writes.
//
// do may be called several times, so it must have no side effects.
func (s *Set[T]) Tx(ctx context.Context, do func(ctx context.Context, tx *Set[T]) error) (Version, error) {
	return s.local.transact(ctx, func(ctx context.Context, h handle) error { return do(ctx, &Set[T]{SetReader[T]{h}}) })
}

// Tx runs do as an optimistic transaction over several elements, like [Set.Tx]. Any concurrent change of the list
// causes a retry.
//
//	_, err := jobs.Tx(ctx, func(ctx context.Context, tx *collections.Vec[string]) error {
//		job, err := tx.PopFront(ctx)
//		if err != nil || !job.OK {
//			return err
//		}
//		_, err = tx.PushBack(ctx, job.Value)
//		return err
//	})
func (v *Vec[T]) Tx(ctx context.Context, do func(ctx context.Context, tx *Vec[T]) error) (Version, error) {
	return v.local.transact(ctx, func(ctx context.Context, h handle) error { return do(ctx, &Vec[T]{VecReader[T]{h}}) })
}

// Tx runs do as an optimistic transaction over several entries, like [Set.Tx]. Any concurrent change of the queue
// causes a retry.
func (q *PriorityQueue[P, K, V]) Tx(ctx context.Context, do func(ctx context.Context, tx *PriorityQueue[P, K, V]) error) (Version, error) {
	return q.local.transact(ctx, func(ctx context.Context, h handle) error {
		return do(ctx, &PriorityQueue[P, K, V]{PriorityQueueReader[P, K, V]{h}})
	})
}

// txn is the backend of a transaction. Its writes are applied immediately to a private copy of the collection. On commit
// they are sent to the group as one command, on the condition that nothing the transaction has read has changed. Only
// the goroutine that runs the transaction uses it.
type txn struct {
	replicaView
	parent *member
	base   *replica.Frozen
	copy   *stateMachine
	// spare is a second copy for dropsFields. It is nil if all values have one type.
	spare *replica.Frozen
	// readSet holds the original value of each row that the transaction depends on, or nil for a missing row; see
	// replica.Check.
	readSet map[string]*replica.Text
	// readsAll is set if the transaction depends on the whole collection.
	readsAll bool
	// downgrade is set if some member does not support replica.Command.V3.
	downgrade bool
	writes    []replica.Op
	// err is the reason why the transaction cannot commit, or nil.
	err error
	// onCommit holds functions to call after the commit.
	onCommit []func()
}

var (
	errNestedTxn   = errors.New("transactions cannot be nested")
	errTxnFinished = errors.New("the transaction has already finished")
	errWrongHandle = errors.New("writes in a transaction must use the transaction's handle")
)

// txnKey is the context key of the current *txn.
type txnKey struct{}

// txnOf returns the transaction on this collection that ctx belongs to, or nil.
func (c *collection) txnOf(ctx context.Context) *txn {
	t, _ := ctx.Value(txnKey{}).(*txn)
	if t == nil || t.err == errTxnFinished || t.copy.instance != c.instance {
		return nil
	}
	return t
}

// transact implements replicaCore.
func (c *member) transact(ctx context.Context, do func(context.Context, handle) error) (Version, error) {
	return c.runTxn(ctx, func(ctx context.Context, t *txn) error {
		return do(ctx, replicaHandle(t, txnJobs{jobWriter{t.collection}}))
	})
}

// runTxn runs do on a copy of the collection, and retries until its writes commit without a conflict.
func (c *member) runTxn(ctx context.Context, do func(context.Context, *txn) error) (Version, error) {
	id, err := writeIDOf(ctx)
	if err != nil {
		return 0, err
	}
	identity := id.tentativeIdentity(nil)
	if first, err := c.recorded(ctx, identity, groups.Weak); err != nil {
		return 0, err
	} else if first != nil {
		noteDuplicate(ctx, identity)
		return Version(first.FirstVersion), nil
	}
	var turn uint64 // zero until the transaction conflicts or finds other callers waiting
	queued := false
	defer func() {
		if queued {
			c.abandonTurn(queuedTurn{turn: turn})
		}
	}()
	for {
		if err := c.ensureDeclared(ctx); err != nil {
			return 0, err
		}
		t := c.beginTx()
		if t == nil {
			return 0, notApplied(ErrClosed)
		}
		t.downgrade = !c.group.Supports(replica.Command{V3: true})
		if !t.base.Schema().Knows(c.types.digest()) {
			c.declared.Store(false) // the group switched to a history that lacks the types
			continue
		}
		err := do(context.WithValue(ctx, txnKey{}, t), t)
		if err == nil {
			err = t.err
		}
		t.err = errTxnFinished
		switch {
		case err != nil:
			_, version, err := c.recordedOr(ctx, identity, notApplied(err))
			return version, err
		case len(t.writes) > 0:
		case identity == nil:
			return Version(t.base.Applied().Version), nil
		default: // a repetition must not write either
			_, version, err := c.apply(ctx, replica.Command{Identity: identity})
			return version, err
		}
		cmd := t.addConditions(c.command(t.writes...))
		if t.dropsFields(&cmd) {
			_, version, err := c.recordedOr(ctx, identity, notApplied(errDropsFields))
			return version, err
		}
		if t.base.WaitStatus(&cmd).First != 0 && turn == 0 {
			turn = c.newTurn()
		}
		cmd.Turn, cmd.Identity = turn, identity
		res, version, err := c.apply(ctx, *t.compatible(&cmd))
		if err == nil && !res.Conflicted() && !res.Replayed {
			for _, f := range t.onCommit {
				f()
			}
		}
		if err != nil || !res.Conflicted() {
			// the command may have entered the wait queue
			queued = err != nil && (queued || turn != 0 && errors.Is(err, ErrOutcomeUnknown))
			return version, err
		}
		queued = turn != 0
		if !queued {
			turn = c.newTurn()
		} else if err := c.awaitTurn(ctx, &cmd); err != nil {
			return 0, notApplied(err)
		}
	}
}

// beginTx starts a transaction on the current state. It returns nil if the handle is closed.
func (c *member) beginTx() (t *txn) {
	c.inspect(func(m *stateMachine) {
		base := m.freeze()
		own := &stateMachine{kind: m.kind, instance: m.instance, data: &m.clone().Replica}
		t = &txn{base: base, copy: own, parent: c, readSet: make(map[string]*replica.Text), readsAll: m.kind.rows != replica.KindTable}
		if len(base.Schema().Types) > 1 {
			t.spare = m.clone()
		}
	})
	if t == nil {
		return nil
	}
	t.replicaView = c.replicaView
	t.collection = &collection{backend: t, name: c.name, kind: c.kind, types: c.types, priorityTypes: c.priorityTypes, instance: c.instance}
	t.declared.Store(true) // runTxn checks that
	return t
}

var errDropsFields = fmt.Errorf("the transaction removes more than %d elements and adds one of them again, "+
	"which would lose the fields that this program does not know; use smaller transactions", replica.MaxRemoved)

// dropsFields reports whether the commit would lose fields that the handle's type lacks.
func (t *txn) dropsFields(cmd *replica.Command) bool {
	if t.spare == nil {
		return false
	}
	return t.spare.DropsFields(replica.LogPosition{Version: t.base.Applied().Version + 1, Time: t.now()}, t.compatible(cmd))
}

// addConditions makes cmd conditional on everything that the transaction has read.
func (t *txn) addConditions(cmd replica.Command) replica.Command {
	if t.readsAll {
		cmd.Since = max(t.base.Since(t.base.Changed()), 1)
		cmd.History, cmd.V3 = t.base.History().Number(), true
		return cmd
	}
	for k, v := range t.readSet {
		cmd.If = append(cmd.If, replica.Check{Key: replica.Text(k), Value: v})
	}
	return cmd
}

// dependOn adds a row to the read set.
func (t *txn) dependOn(key string, now int64) {
	if _, known := t.readSet[key]; known || t.readsAll {
		return
	}
	row, ok := t.base.Table().Get(key)
	if !ok || row.Expires != 0 && row.Expires <= now { // Apply removes expired rows before it checks conditions
		t.readSet[key] = nil
		return
	}
	text, err := t.types.checkValue(t.base.Schema().Type(row.Value.Type), row.Value.Data)
	if err != nil {
		t.abort(err)
	}
	t.readSet[key] = &text
}

// get implements replicaCore. The transaction then depends on the row.
func (t *txn) get(a *lookup) bool {
	s := a.query.(entryBuffer)
	key, _ := s.pointers()
	k, err := t.types.encodeKey(key)
	if err != nil {
		t.abort(err)
		return false
	}
	now := t.now()
	t.dependOn(k, now)
	has, expires := t.copy.lookupRow(t.types, s)
	return has && (expires == 0 || expires > now)
}

// inspect implements backend. The transaction then depends on the whole collection.
func (t *txn) inspect(f func(*stateMachine)) {
	t.readsAll = true
	f(t.copy)
}

// apply implements backend.
func (t *txn) apply(_ context.Context, cmd replica.Command) (*result, Version, error) {
	res, err := t.stageVisible(&cmd, t.now())
	if res.Problem == replica.Undecodable {
		err = t.reject(errUndecodable)
	}
	return &res, 0, err
}

// perform implements backend. Exchanges read the replica, not the copy.
func (t *txn) perform(ctx context.Context, x exchange, mode callMode) error {
	return t.parent.perform(ctx, x, mode)
}

// writeID implements backend. The writes within a transaction have no identity, because its commit has one.
func (*txn) writeID(context.Context) (*writeID, error) { return nil, nil }

func (*txn) declare(context.Context) error { return nil }

func (*txn) close() error { return nil }

// importLines implements core. An import depends on the whole collection, so that its keys need no checks.
func (t *txn) importLines(ctx context.Context, r io.Reader) (Outcome[int], error) {
	t.readsAll = true
	return t.collection.importLines(ctx, r)
}

func (t *txn) transact(context.Context, func(context.Context, handle) error) (Version, error) {
	return 0, t.reject(errNestedTxn)
}

func (t *txn) deleteSource(context.Context, string) (bool, error) {
	return false, t.reject(errCannotDeleteSource)
}

// abort implements backend. It keeps the transaction from committing. The first error is kept.
func (t *txn) abort(err error) {
	if t.err == nil {
		t.err = err
	}
}

// stageVisible stages a command whose result is visible to the transaction's function, so the transaction depends on the
// affected rows.
func (t *txn) stageVisible(cmd *replica.Command, now int64) (result, error) {
	for i := range cmd.If {
		t.dependOn(string(cmd.If[i].Key), now)
	}
	for i := range cmd.Do {
		switch cmd.Do[i].Act {
		case replica.Put, replica.Delete:
			t.dependOn(string(cmd.Do[i].Key), now)
		default:
			t.readsAll = true
		}
	}
	return t.stage(cmd, now), notApplied(t.err)
}

// compatible returns the command in the form that the group will execute, so that it has the same effect on the copy as
// on the collection.
func (t *txn) compatible(cmd *replica.Command) *replica.Command {
	if older, ok := cmd.Downgrade(); t.downgrade && ok {
		return &older
	}
	if t.base.Overfull() { // see preserveOverfull
		keeping := *cmd
		keeping.V3 = false
		return &keeping
	}
	return cmd
}

// stage applies a command to the copy and records its writes for the commit.
func (t *txn) stage(cmd *replica.Command, now int64) result {
	if t.err != nil {
		return result{}
	}
	cmd.Format = cmd.NeededFormat()
	at := replica.LogPosition{Version: t.copy.data.Applied().Version + 1, Time: now}
	w := result{Result: t.copy.data.Apply(at, t.compatible(cmd))}
	w.typ = t.copy.data.Schema().Type(w.Value.Type)
	if w.Problem == replica.None {
		for _, op := range cmd.Do {
			if op.Act == replica.PopMin || op.Act == replica.PopMax { // the popped row may depend on the time
				if !w.OK {
					continue
				}
				op = replica.Op{Act: replica.Delete, Key: replica.Text(w.Key)}
			}
			t.writes = append(t.writes, op)
		}
	}
	return w
}
