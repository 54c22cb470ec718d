package collections

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Tx is a transaction on a [Map], see [Map.Tx]. It must not be used concurrently, nor after the function of
// the transaction has returned.
type Tx[K comparable, V any] struct{ m *Map[K, V] }

// Tx runs a function that reads and writes several entries atomically. The writes are applied together, and
// only if no entry that the function has read has changed in the meantime. Otherwise Tx calls the function
// again with the new state, so it must have no side effects. If the function returns an error, nothing is
// written and the error of Tx wraps it and [ErrNotApplied]. The writes of a transaction and the entries that
// it has read may take 1 MiB together.
//
//	_, err := accounts.Tx(ctx, func(tx *collections.Tx[string, int]) error {
//		a, _ := tx.Get("alice")
//		b, _ := tx.Get("bob")
//		if a < 10 {
//			return errTooPoor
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

// Get returns the value of a key, including the writes of this transaction. The result is false if there is
// none.
func (tx *Tx[K, V]) Get(key K) (V, bool) { return tx.m.Get(key) }

// Has reports whether the map has a key, including the writes of this transaction.
func (tx *Tx[K, V]) Has(key K) bool { return tx.m.Has(key) }

// Len returns the number of entries, including the writes of this transaction. The transaction then depends
// on the whole map: any concurrent change repeats it.
func (tx *Tx[K, V]) Len() int { return tx.m.Len() }

// Put sets the value of a key. If it cannot be encoded, the transaction has no effect.
func (tx *Tx[K, V]) Put(key K, value V, opts ...PutOption) {
	tx.m.core.put(request{act: replica.Put, key: &key, value: &value, ttl: ttlOf(opts)})
}

// Delete removes a key if the map has it.
func (tx *Tx[K, V]) Delete(key K) { tx.m.core.put(request{act: replica.Delete, key: &key}) }

// put implements core.
func (c *collection) put(r request) {
	if op, err := c.operation(&r); err == nil {
		cmd := c.command(op)
		c.txn.do(&cmd, c.now())
	}
}

// Tx runs a function that reads and writes several elements atomically, as [Map.Tx] does for a map.
//
// The function gets a handle to the set with the writes of the transaction. It may use all methods of the handle, from
// one goroutine and until it returns. The Version of their outcomes is zero. An error of a write ends the transaction
// without effect, even if the function ignores it. With the context that the function gets, writes by other handles to
// the set fail.
//
// The function may be called several times, so it should have no other effect.
func (s *Set[T]) Tx(ctx context.Context, do func(ctx context.Context, tx *Set[T]) error) (Version, error) {
	return s.core.transact(ctx, func(ctx context.Context, c core) error { return do(ctx, &Set[T]{SetReader[T]{handleOf(c)}}) })
}

// Tx runs a function that reads and writes several elements atomically, as [Set.Tx] does for a set. Any
// concurrent change of the list repeats it.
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

// Tx runs a function that reads and writes several entries atomically, as [Set.Tx] does for a set. Any
// concurrent change of the queue repeats it.
func (q *PriorityQueue[P, K, V]) Tx(ctx context.Context, do func(ctx context.Context, tx *PriorityQueue[P, K, V]) error) (Version, error) {
	return q.core.transact(ctx, func(ctx context.Context, c core) error {
		return do(ctx, &PriorityQueue[P, K, V]{PriorityQueueReader[P, K, V]{handleOf(c)}})
	})
}

// txn is a transaction under way. It has a copy of the collection of its own, which its writes change at once; the
// group gets them together at the end, with the condition that what the transaction depends on is as it was.
type txn struct {
	begin  *replica.Frozen
	copy   *machine
	types  *types
	rows   map[string]*replica.Text // that it depends on, as they were; see replica.Check
	whole  bool                     // it depends on more than single rows
	older  bool                     // some member has a program that takes the writes in their older form only
	writes []replica.Op
	err    error    // why it cannot take effect
	ended  []func() // to call when it has taken effect
}

var (
	errNested = errors.New("a transaction cannot begin within another one")
	errEnded  = errors.New("the transaction has ended")
	errOther  = errors.New("the function of a transaction must write by the handle that it gets")
)

// txnKey is the key of the *txn in the context that its function gets.
type txnKey struct{}

// within returns the transaction on this collection that a context belongs to, nil if there is none.
func (c *collection) within(ctx context.Context) *txn {
	t, _ := ctx.Value(txnKey{}).(*txn)
	if t == nil || t.err == errEnded || t.copy.instance != c.instance {
		return nil
	}
	return t
}

// transact implements core. It runs a function on a handle that reads and writes a copy, until what it has read is
// still true when its writes take effect.
func (c *collection) transact(ctx context.Context, do func(context.Context, core) error) (Version, error) {
	if c.txn != nil {
		return 0, c.refuse(errNested)
	}
	var turn uint64 // zero until another write was faster, or others wait in line
	inLine := false
	defer func() {
		if inLine {
			c.leave(turn)
		}
	}()
	for {
		if err := c.declare(ctx); err != nil {
			return 0, err
		}
		t := c.beginTx()
		if t == nil {
			return 0, refused(ErrClosed)
		}
		t.older = !c.group.Takes(replica.Command{V3: true})
		if !t.begin.Schema().Knows(c.types.digest()) {
			c.ready.Store(false) // another history, which does not know the types
			continue
		}
		err := do(context.WithValue(ctx, txnKey{}, t), &collection{name: c.name, kind: c.kind, types: c.types, ranks: c.ranks, instance: c.instance, group: c.group, txn: t})
		if err == nil {
			err = t.err
		}
		t.err = errEnded
		if err != nil {
			return 0, refused(err)
		}
		if len(t.writes) == 0 {
			return Version(t.begin.At().Version), nil
		}
		cmd := t.command(c.command(t.writes...))
		if t.begin.Before(&cmd).First != 0 && turn == 0 {
			turn = c.newTurn()
		}
		cmd.Turn = turn
		a, version, err := c.apply(ctx, *t.form(&cmd))
		if err == nil && !a.Lost() {
			for _, f := range t.ended {
				f()
			}
		}
		if err != nil || !a.Lost() {
			inLine = err != nil && (inLine || turn != 0 && errors.Is(err, ErrOutcomeUnknown)) // the command may have got a place
			return version, err
		}
		if inLine = turn != 0; !inLine {
			turn = c.newTurn()
		} else if err := c.await(ctx, &cmd, nil); err != nil {
			return 0, refused(err)
		}
	}
}

// beginTx returns a transaction on the present state, nil if the handle is closed.
func (c *collection) beginTx() (t *txn) {
	c.see(func(m *machine) {
		begin := m.freeze()
		own := &machine{kind: m.kind, instance: m.instance, data: &m.clone().Replica}
		t = &txn{begin: begin, copy: own, types: c.types, rows: make(map[string]*replica.Text), whole: m.kind.rows != replica.KindTable}
	})
	return t
}

// command adds to the writes what they depend on.
func (t *txn) command(cmd replica.Command) replica.Command {
	if t.whole {
		cmd.Since = max(t.begin.Since(t.begin.Changed()), 1)
		cmd.History, cmd.V3 = t.begin.History().Number(), true
		return cmd
	}
	for k, v := range t.rows {
		cmd.If = append(cmd.If, replica.Check{Key: replica.Text(k), Value: v})
	}
	return cmd
}

// dependOn notes that the transaction depends on a row.
func (t *txn) dependOn(key string, now int64) {
	if _, known := t.rows[key]; known || t.whole {
		return
	}
	row, ok := t.begin.Table().Get(key)
	if !ok || row.Expires != 0 && row.Expires <= now { // the command that writes removes it before
		t.rows[key] = nil
		return
	}
	text, err := t.types.seen(t.begin.Schema().Type(row.Value.Type), row.Value.Data)
	if err != nil {
		t.fail(err)
	}
	t.rows[key] = &text
}

// getWithin reads the value of the key in a slot from a transaction's copy.
func (c *collection) getWithin(t *txn, s slot) bool {
	key, _ := s.pointers()
	k, err := c.types.keyText(key)
	if err != nil {
		t.fail(err)
		return false
	}
	now := c.now()
	t.dependOn(k, now)
	has, expires := t.copy.find(c.types, s)
	return has && (expires == 0 || expires > now)
}

// fail has the transaction end without effect.
func (t *txn) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

// apply does a command on the copy whose answer the function gets to know.
func (t *txn) apply(cmd *replica.Command, now int64) (wrote, error) {
	for i := range cmd.If {
		t.dependOn(string(cmd.If[i].Key), now)
	}
	for i := range cmd.Do {
		switch cmd.Do[i].Act {
		case replica.Put, replica.Delete:
			t.dependOn(string(cmd.Do[i].Key), now)
		default:
			t.whole = true
		}
	}
	return t.do(cmd, now), refused(t.err)
}

// form returns a command as the group takes it, so that its effect on the copy is that on the collection.
func (t *txn) form(cmd *replica.Command) *replica.Command {
	if older, ok := cmd.Older(); t.older && ok {
		return &older
	}
	if t.begin.Overfull() { // see keepOverfull
		keeping := *cmd
		keeping.V3 = false
		return &keeping
	}
	return cmd
}

// do does a command on the copy, and keeps it for the end.
func (t *txn) do(cmd *replica.Command, now int64) wrote {
	if t.err != nil {
		return wrote{}
	}
	at := replica.At{Version: t.copy.data.At().Version + 1, Time: now}
	w := wrote{Answer: t.copy.data.Apply(at, t.form(cmd))}
	w.typ = t.copy.data.Schema().Type(w.Value.Type)
	if w.Problem == replica.None {
		for _, op := range cmd.Do {
			if op.Act == replica.PopMin || op.Act == replica.PopMax { // which row is the first may depend on the time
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
