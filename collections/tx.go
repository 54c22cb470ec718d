package collections

import (
	"context"
	"errors"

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
	return m.core.transact(ctx, func(_ context.Context, c core) error {
		return do(&Tx[K, V]{&Map[K, V]{MapReader[K, V]{handleOf(c)}}})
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
	tx.m.core.put(request{act: replica.Put, key: &key, value: &value, ttl: ttlOf(opts)})
}

// Delete removes a key if it exists.
func (tx *Tx[K, V]) Delete(key K) { tx.m.core.put(request{act: replica.Delete, key: &key}) }

// put implements core.
func (c *collection) put(r request) {
	if op, err := c.encodeRequest(&r); err == nil {
		if op.Act == replica.Put && c.types.converts() && c.txn.readSet[string(op.Key)] != nil {
			row, _ := c.txn.copy.data.Table().Get(string(op.Key))
			op.Value = replica.Text(c.types.preserve(c.txn.copy.data.Schema().Type(row.Value.Type), row.Value.Data, string(op.Value)))
		}
		cmd := c.command(op)
		c.txn.stage(&cmd, c.now())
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
	return s.core.transact(ctx, func(ctx context.Context, c core) error { return do(ctx, &Set[T]{SetReader[T]{handleOf(c)}}) })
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
	return v.core.transact(ctx, func(ctx context.Context, c core) error { return do(ctx, &Vec[T]{VecReader[T]{handleOf(c)}}) })
}

// Tx runs do as an optimistic transaction over several entries, like [Set.Tx]. Any concurrent change of the queue
// causes a retry.
func (q *PriorityQueue[P, K, V]) Tx(ctx context.Context, do func(ctx context.Context, tx *PriorityQueue[P, K, V]) error) (Version, error) {
	return q.core.transact(ctx, func(ctx context.Context, c core) error {
		return do(ctx, &PriorityQueue[P, K, V]{PriorityQueueReader[P, K, V]{handleOf(c)}})
	})
}

// txn is a transaction in progress. Its writes are applied immediately to a private copy of the collection. On commit
// they are sent to the group as one command, on the condition that nothing the transaction has read has changed. Only
// the goroutine that runs the transaction uses it.
type txn struct {
	base  *replica.Frozen
	copy  *stateMachine
	types *types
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

// transact implements core.
func (c *collection) transact(ctx context.Context, do func(context.Context, core) error) (Version, error) {
	if c.txn != nil {
		return 0, c.reject(errNestedTxn)
	}
	id, err := writeIDOf(ctx)
	if err != nil {
		return 0, err
	}
	once := id.tentativeOnce(nil)
	if first, err := c.recorded(ctx, once, groups.Weak); err != nil {
		return 0, err
	} else if first != nil {
		noteDuplicate(ctx, once)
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
		err := do(context.WithValue(ctx, txnKey{}, t), &collection{
			name: c.name, kind: c.kind, types: c.types, priorityTypes: c.priorityTypes,
			instance: c.instance, group: c.group, txn: t,
		})
		if err == nil {
			err = t.err
		}
		t.err = errTxnFinished
		switch {
		case err != nil:
			_, version, err := c.recordedOr(ctx, once, notApplied(err))
			return version, err
		case len(t.writes) > 0:
		case once == nil:
			return Version(t.base.Applied().Version), nil
		default: // a repetition must not write either
			_, version, err := c.apply(ctx, replica.Command{Once: once})
			return version, err
		}
		cmd := t.addConditions(c.command(t.writes...))
		if t.base.WaitStatus(&cmd).First != 0 && turn == 0 {
			turn = c.newTurn()
		}
		cmd.Turn, cmd.Once = turn, once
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
func (c *collection) beginTx() (t *txn) {
	c.inspect(func(m *stateMachine) {
		base := m.freeze()
		own := &stateMachine{kind: m.kind, instance: m.instance, data: &m.clone().Replica}
		t = &txn{base: base, copy: own, types: c.types, readSet: make(map[string]*replica.Text), readsAll: m.kind.rows != replica.KindTable}
	})
	return t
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
		t.fail(err)
	}
	t.readSet[key] = &text
}

// getInTxn looks up the key of a slot in the transaction's copy.
func (c *collection) getInTxn(t *txn, s slot) bool {
	key, _ := s.pointers()
	k, err := c.types.encodeKey(key)
	if err != nil {
		t.fail(err)
		return false
	}
	now := c.now()
	t.dependOn(k, now)
	has, expires := t.copy.lookupRow(c.types, s)
	return has && (expires == 0 || expires > now)
}

// fail aborts the transaction. The first error is kept.
func (t *txn) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

// apply stages a command whose result is visible to the transaction's function, so the transaction depends on the
// affected rows.
func (t *txn) apply(cmd *replica.Command, now int64) (result, error) {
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
