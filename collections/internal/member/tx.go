package member

import (
	"context"
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// Put implements Txn.
func (t *txn) Put(r engine.Request) {
	if r.Value != nil && t.Types.HasForeignFields(r.Value) {
		key, _ := t.Types.EncodeKey(r.Key) // EncodeRequest reports the error
		t.dependOn(key, t.Now())
		typ, data := t.valueAt(key)
		r.Seen = t.Types.Seen(r.Value, typ, data)
	}
	op, err := t.Coder.EncodeRequest(&r)
	if err == nil && op.Act == replica.Put && t.readSet[string(op.Key)] != nil {
		typ, data := t.valueAt(string(op.Key))
		op.Value, err = t.Types.Preserve(typ, data, op.Value)
	}
	if err != nil {
		t.Abort(err)
		return
	}
	cmd := t.Coder.Command(op)
	t.stage(&cmd, t.Now())
}

// valueAt returns the value of a key in the transaction's copy. typ is empty if there is none.
func (t *txn) valueAt(key string) (typ, data string) {
	row, _ := t.copy.data.Table().Get(key)
	if row.Expires != 0 && row.Expires <= t.Now() {
		return "", ""
	}
	return t.copy.data.Schema().Type(row.Value.Type), row.Value.Data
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
	// messages is nil unless the values contain protobuf messages.
	messages *txnMessages
	// err is the reason why the transaction cannot commit, or nil.
	err error
	// onCommit holds functions to call after the commit.
	onCommit []func()
}

var (
	errNestedTxn   = errors.New("transactions cannot be nested")
	errTxnFinished = errors.New("the transaction has already finished")
)

// Transact implements Handle.
func (c *member) Transact(ctx context.Context, do TxnFunc) (groups.Index, error) {
	return c.runTxn(ctx, func(ctx context.Context, t *txn) error {
		return do(ctx, t, jobqueue.InTxn(t.Collection))
	})
}

// runTxn runs do on a copy of the collection, and retries until its writes commit without a conflict.
func (c *member) runTxn(ctx context.Context, do func(context.Context, *txn) error) (groups.Index, error) {
	id, err := engine.WriteIDOf(ctx)
	if err != nil {
		return 0, err
	}
	if err := c.awaitState(ctx); err != nil { // no commit checks the reads of a transaction that writes nothing
		return 0, err
	}
	identity := id.TentativeIdentity(nil)
	if first, err := c.Recorded(ctx, identity, groups.Weak); err != nil {
		return 0, err
	} else if first != nil {
		engine.NoteDuplicate(ctx, identity)
		return groups.Index(first.FirstVersion), nil
	}
	var turn uint64 // zero until the transaction conflicts or finds other callers waiting
	queued := false
	defer func() {
		if turn != 0 {
			c.Local.EndTurn(turn)
		}
		if queued {
			c.AbandonTurn(engine.QueuedTurn{Turn: turn})
		}
	}()
	for {
		if err := c.EnsureDeclared(ctx); err != nil {
			return 0, err
		}
		if err := c.convert(ctx, false); err != nil { // the copy must have the format in which the commit is applied
			return 0, err
		}
		if err := c.completeSchema(ctx); err != nil { // fieldLoss needs the types with which the commit is applied
			return 0, err
		}
		t := c.beginTx()
		if t == nil {
			return 0, fault.NotApplied(groups.ErrClosed)
		}
		t.downgrade = !c.supportsV3()
		if !t.base.Schema().Knows(c.Types.Digest()) {
			c.Declared.Store(false) // the group switched to a history that lacks the types
			continue
		}
		err := do(context.WithValue(ctx, engine.TxnKey{}, t), t)
		if err == nil {
			err = t.err
		}
		t.err = errTxnFinished
		switch {
		case err != nil:
			_, version, err := c.RecordedOr(ctx, identity, fault.NotApplied(err))
			return version, err
		case len(t.writes) > 0:
		case identity == nil:
			return groups.Index(t.base.Applied().Version), nil
		default: // a repetition must not write either
			_, version, err := c.Apply(ctx, replica.Command{Identity: identity})
			return version, err
		}
		cmd := t.addConditions(c.Coder.Command(t.writes...))
		if loss := t.fieldLoss(&cmd); loss != nil {
			_, version, err := c.RecordedOr(ctx, identity, fault.FieldLoss(loss))
			return version, err
		}
		if t.base.WaitStatus(&cmd).First != 0 && turn == 0 {
			turn = c.BeginTurn()
		}
		cmd.Turn, cmd.Identity = turn, identity
		res, version, err := c.Apply(ctx, *t.compatible(&cmd))
		if err == nil && !res.Conflicted() && !res.Replayed {
			for _, f := range t.onCommit {
				f()
			}
		}
		if err != nil || !res.Conflicted() {
			// the command may have entered the wait queue
			queued = err != nil && (queued || (turn != 0 && errors.Is(err, groups.ErrOutcomeUnknown)))
			return version, err
		}
		queued = turn != 0
		if !queued {
			turn = c.BeginTurn()
		} else if err := c.AwaitTurn(ctx, &cmd); err != nil {
			return 0, fault.NotApplied(err)
		}
	}
}

// beginTx starts a transaction on the current state. It returns nil if the handle is closed.
func (c *member) beginTx() (t *txn) {
	c.inspect(func(m *stateMachine) {
		base := m.freeze()
		own := &stateMachine{kind: m.kind, instance: m.instance, data: &m.clone().Replica}
		replica.DropEntryLeases(own.data)
		t = &txn{base: base, copy: own, parent: c, readSet: make(map[string]*replica.Text), readsAll: m.kind.Rows != replica.KindTable}
		if base.Schema().Versions() != nil {
			t.spare = m.clone()
			replica.DropEntryLeases(&t.spare.Replica)
		}
	})
	if t == nil {
		return nil
	}
	t.replicaView = c.replicaView
	t.state = t
	t.Collection = engine.NewTxn(c.Collection, t) // runTxn has declared the types
	if c.Types.HasMessages() {
		t.messages = &txnMessages{removed: make(map[string][]replica.Value)}
		t.copy.data.Sink = t.noteRemoved
	}
	return t
}

// fieldLoss returns an error if the commit would lose fields that the handle's type lacks.
func (t *txn) fieldLoss(cmd *replica.Command) error {
	if t.spare == nil {
		return nil
	}
	return t.spare.TxnFieldLoss(replica.LogPosition{Version: t.base.Applied().Version + 1, Time: t.Now()}, t.compatible(cmd))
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
	if !ok || (row.Expires != 0 && row.Expires <= now) { // Apply removes expired rows before it checks conditions
		t.readSet[key] = nil
		return
	}
	text, err := t.Types.CheckValue(t.base.Schema().Type(row.Value.Type), row.Value.Data)
	if err != nil {
		t.Abort(fault.CannotHold(err))
	}
	t.readSet[key] = &text
}

// Get implements Handle. The transaction then depends on the row.
func (t *txn) Get(a *coding.Lookup) bool {
	s := a.Query.(coding.EntryBuffer)
	key, _ := s.Pointers()
	k, err := t.Types.EncodeKey(key)
	if err != nil {
		t.Abort(err)
		return false
	}
	now := t.Now()
	t.dependOn(k, now)
	has, expires := t.copy.lookupRow(t.Types, s)
	if has {
		return expires == 0 || expires > now
	}
	if typ, data := t.valueAt(k); typ != "" { // the entry must not count as absent
		_, value := s.Pointers()
		t.Abort(fault.CannotHold(t.Types.DecodeValue(typ, data, value)))
	}
	return false
}

// read implements inspector.
func (t *txn) read(f func(*stateMachine)) { t.inspect(f) }

// inspect implements inspector. The transaction then depends on the whole collection.
func (t *txn) inspect(f func(*stateMachine)) {
	t.readsAll = true
	f(t.copy)
}

// Execute implements engine.Backend.
func (t *txn) Execute(_ context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	res, err := t.StageVisible(&cmd, t.Now())
	if res.Problem == replica.Undecodable {
		err = engine.Reject(t.Backend, fault.ErrCannotHold)
	}
	return &res, 0, err
}

// ExecuteMany implements engine.Backend. The commands are not part of the transaction.
func (t *txn) ExecuteMany(ctx context.Context, cmds ...replica.Command) ([]*exchange.Reply, error) {
	return t.parent.ExecuteMany(ctx, cmds...)
}

// Perform implements engine.Backend. Exchanges read the replica, not the copy.
func (t *txn) Perform(ctx context.Context, x exchange.Exchange, mode exchange.CallMode) error {
	return t.parent.Perform(ctx, x, mode)
}

func (*txn) Declare(context.Context) error { return nil }

func (*txn) Close() error { return nil }

// ImportLines implements engine.Handle. An import depends on the whole collection, so that its keys need no checks.
func (t *txn) ImportLines(ctx context.Context, r io.Reader) (engine.Outcome, error) {
	t.readsAll = true
	return t.Collection.ImportLines(ctx, r)
}

func (t *txn) Transact(context.Context, TxnFunc) (groups.Index, error) {
	return 0, engine.Reject(t.Backend, errNestedTxn)
}

func (t *txn) DeleteSource(context.Context, string) (bool, error) {
	return false, engine.Reject(t.Backend, fault.ErrCannotDeleteSource)
}

// Abort implements engine.Backend. It keeps the transaction from committing. The first error is kept.
func (t *txn) Abort(err error) {
	if t.err == nil {
		t.err = err
	}
}

// IsOpenOn implements engine.Transaction.
func (t *txn) IsOpenOn(l *engine.Local) bool {
	return t.err != errTxnFinished && &t.instance.Local == l
}

// AfterCommit implements engine.Transaction.
func (t *txn) AfterCommit(f func()) { t.onCommit = append(t.onCommit, f) }

// StageVisible stages a command whose result is visible to the transaction's function, so the transaction depends on the
// affected rows.
func (t *txn) StageVisible(cmd *replica.Command, now int64) (exchange.Reply, error) {
	for _, key := range cmd.UniqueKeys() {
		if t.copy.data.Queue().Job(string(key)).AsOf(now).State == replica.JobFailed {
			t.Abort(fault.DeadLetter(t.Coder.KeyText(string(key))))
		}
	}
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
	return t.stage(cmd, now), fault.NotApplied(t.err)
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
func (t *txn) stage(cmd *replica.Command, now int64) exchange.Reply {
	if t.err != nil {
		return exchange.Reply{}
	}
	cmd.TranslateFailed()
	if t.downgrade && cmd.NeedsConversion() {
		t.Abort(t.unconvertedError())
		return exchange.Reply{}
	}
	if t.messages != nil {
		if err := t.preserveMessages(cmd, now); err != nil {
			t.Abort(err)
			return exchange.Reply{}
		}
	}
	at := replica.LogPosition{Version: t.copy.data.Applied().Version + 1, Time: now}
	w := exchange.Reply{Result: t.copy.data.Apply(at, t.compatible(cmd))}
	w.Type = t.copy.data.Schema().Type(w.Value.Type)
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
