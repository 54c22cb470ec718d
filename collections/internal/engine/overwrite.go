package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// A handle whose values contain protobuf messages reads each value that it overwrites, copies the fields that it does not know, and
// writes on the condition that the value is unchanged; see decision 60.
//
// After a conflict, the command takes a turn. Writes that bypass the wait queue can still starve it, and the values in its conditions can
// make it too large. In these cases it depends on the whole collection instead, and the members delay their other writes for it.
//
// A condition would also fail if a merge proposes the command again. Under such a merge policy, the handle therefore has conditions
// only for the values in which a linearizable read has found unknown fields.

const (
	// maxOverwriteConflicts is the number of conflicts after which a command depends on the whole collection.
	maxOverwriteConflicts = 4
	// policyLifetime is how long a handle caches the merge policy, which can change at run time.
	policyLifetime = time.Minute
	// maxOverwriteReads limits the concurrent reads of one command.
	maxOverwriteReads = 64
)

var errOverwriteTooLarge = fmt.Errorf("collections: %w, including the stored values with protobuf messages that it replaces; "+
	"write fewer values at once, or delete the stored ones first", groups.ErrTooLarge)

// Overwrites reports whether an operation may replace the value of its row.
func Overwrites(op *replica.Op) bool {
	return op.Act.ReplacesValue() && op.Act != replica.PutEphemeral && !op.IsUnique()
}

// policyCache caches the merge policy of a collection for policyLifetime. It is safe for concurrent use.
type policyCache struct{ latest atomic.Pointer[cachedPolicy] }

// cachedPolicy is a result of reproposes.
type cachedPolicy struct {
	reproposes bool
	expires    time.Time
}

// reproposes returns exchange.Status.Reproposes. The handle's types must be declared, so that the member knows the policy.
func (c *policyCache) reproposes(ctx context.Context, b Backend) (bool, error) {
	if p := c.latest.Load(); p != nil && time.Now().Before(p.expires) {
		return p.reproposes, nil
	}
	x := &exchange.Describe{Stale: true, WithStatus: true}
	if err := b.Perform(ctx, x, exchange.CallRead); err != nil || x.Status == nil {
		return false, fault.AsNotApplied(err)
	}
	c.latest.Store(&cachedPolicy{x.Status.Reproposes, time.Now().Add(policyLifetime)})
	return x.Status.Reproposes, nil
}

// putMessage executes a Put without an identity as an Update, so that concurrent calls for one key share commands and take turns.
func (c *Collection) putMessage(ctx context.Context, op replica.Op) (*exchange.Reply, groups.Index, error) {
	if !c.Declared.Load() {
		return c.Apply(ctx, c.Coder.Command(op))
	}
	if reproposes, err := c.mergePolicy.reproposes(ctx, c.Backend); err != nil {
		return new(exchange.Reply), 0, err
	} else if reproposes { // an Update always has a condition
		return c.Apply(ctx, c.Coder.Command(op))
	}
	var replaced exchange.Reply
	_, version, err := c.modifyRow(ctx, op.Key, func(row exchange.Reply) updateStep {
		replaced = row
		s := updateStep{op: op, keep: true, err: groups.ErrTooLarge}
		if len(row.Value.Data)+op.Size()+2*opOverhead <= groups.MaxCallBytes {
			s.op.Value, s.err = c.Types.Preserve(row.Type, row.Value.Data, op.Value)
		}
		return s
	})
	isCause := func(cause error) bool { return errors.Is(err, cause) }
	switch {
	case err == nil:
		return &replaced, version, nil
	case slices.ContainsFunc([]error{groups.ErrTooLarge, fault.ErrTypeMismatch, codec.ErrLoss, codec.ErrMalformed}, isCause):
		return c.Apply(ctx, c.Coder.Command(op)) // the row may be stale, or may need no condition
	default:
		return new(exchange.Reply), 0, err
	}
}

// preserveExpected returns the operations of a conditional write, with the unknown fields of the values that its checks expect.
func (c *Coder) preserveExpected(cmd *replica.Command) (ops []replica.Op, err error) {
	expected := make(map[replica.Text]*replica.Text, len(cmd.If))
	for _, check := range cmd.If {
		expected[check.Key] = check.Value
	}
	ops = slices.Clone(cmd.Do)
	for i, op := range ops {
		if old := expected[op.Key]; old != nil && Overwrites(&op) {
			if ops[i].Value, err = c.types.Preserve(c.types.Pin().Row.Value, string(*old), op.Value); err != nil {
				c.backend.Abort(err)
				return nil, err
			}
		}
	}
	return ops, nil
}

// executeOverwrite is executeTracked for a handle with messages.
func (c *Collection) executeOverwrite(ctx context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	w := overwrite{Collection: c, given: cmd, targets: blindWrites(&cmd)}
	if len(w.targets) == 0 || !c.Kind.MergesValues() {
		return executeTracked(ctx, c, cmd)
	}
	var err error
	if w.isReproposed, err = c.mergePolicy.reproposes(ctx, c.Backend); err != nil {
		return new(exchange.Reply), 0, err
	}
	defer w.endTurn()
	for stale, conflicts := !w.isReproposed, 0; ; stale = false {
		w.prefersOneCondition = w.prefersOneCondition || conflicts >= maxOverwriteConflicts
		if err := w.awaitAttempt(ctx, stale); err != nil {
			return new(exchange.Reply), 0, fault.AsNotApplied(err)
		}
		err := w.build(ctx, stale)
		isLoss := errors.Is(err, fault.ErrTypeMismatch)
		switch {
		case stale && isLoss:
			continue
		case isLoss:
			return c.RecordedOr(ctx, cmd.Identity, err)
		}
		res, version := new(exchange.Reply), groups.Index(0)
		if err == nil {
			res, version, err = w.send(ctx)
		}
		switch {
		case errors.Is(err, groups.ErrTooLarge) && !w.prefersOneCondition:
			w.prefersOneCondition = true
		case err != nil:
			return res, version, err
		case w.isConflict(res) && cmd.Identity.IsCallerSlot(): // the slot has recorded the conflict
			return res, version, fault.NotApplied(writeid.ErrSlotSpent)
		case res.Replayed:
			return res, version, nil
		case w.isConflict(res):
			w.isContended = true
			conflicts++
		case res.Problem == replica.MustWait && w.turn != 0:
		case cmd.Identity != nil && cmd.IsFinal(&res.Result) && !w.merged.IsFinal(&res.Result):
			return w.recordFailure(ctx, res)
		default:
			return res, version, nil
		}
	}
}

// blindWrites returns the indexes of the operations that overwrite a row without a condition. Whoever adds a condition to a command
// has preserved the fields of its row.
func blindWrites(cmd *replica.Command) (targets []int) {
	if cmd.Since != 0 {
		return nil
	}
	isChecked := make(map[replica.Text]bool, len(cmd.If))
	for _, check := range cmd.If {
		isChecked[check.Key] = true
	}
	for i := range cmd.Do {
		if op := &cmd.Do[i]; Overwrites(op) && !isChecked[op.Key] {
			targets = append(targets, i)
		}
	}
	return targets
}

// overwrite builds the attempts of a command that overwrites values with messages.
type overwrite struct {
	*Collection
	given replica.Command
	// targets is the result of blindWrites.
	targets []int
	// isReproposed is set if a merge may propose the command again, so that only the rows with unknown fields get a condition.
	isReproposed bool
	// prefersOneCondition is set once a condition on the whole collection replaces those on rows, where that is possible.
	prefersOneCondition bool
	// isContended is set once the command needs a turn. isQueued is set while that turn may be in the wait queue.
	isContended, isQueued bool
	turn                  uint64

	// merged is the command that build has made.
	merged replica.Command
}

// awaitAttempt waits for the command's turn and, unless stale is set, until the local replica has all committed writes.
func (w *overwrite) awaitAttempt(ctx context.Context, stale bool) error {
	if w.isQueued {
		waiter := replica.Command{Since: w.merged.Since, Turn: w.turn}
		for _, check := range w.merged.If {
			waiter.If = append(waiter.If, replica.Check{Key: check.Key})
		}
		if err := w.Backend.AwaitTurn(ctx, &waiter); err != nil {
			return err
		}
	}
	if stale || !w.IsReplica {
		return nil
	}
	return w.Backend.Strong(ctx)
}

// send executes the merged command.
func (w *overwrite) send(ctx context.Context) (*exchange.Reply, groups.Index, error) {
	if w.isContended && w.turn == 0 && !w.given.Identity.IsCallerSlot() { // a slot would record MustWait
		w.turn = w.BeginTurn()
	}
	w.merged.Turn = cmp.Or(w.turn, w.given.Turn)
	if w.given.Identity != nil { // a conflict must not become the recorded result
		w.merged.Identity = new(*w.given.Identity)
		w.merged.Identity.Tentative = true
	}
	res, version, err := executeTracked(ctx, w.Collection, w.merged)
	w.isQueued = w.turn != 0 && (err != nil || res.Problem != replica.None)
	return res, version, err
}

// endTurn leaves the wait queue.
func (w *overwrite) endTurn() {
	if w.turn != 0 {
		w.Local.EndTurn(w.turn)
	}
	if w.isQueued {
		w.AbandonTurn(QueuedTurn{Turn: w.turn})
	}
}

// recordFailure makes the failure of the caller's own condition the result of its identity. The command lacks the added conditions,
// because their failure would be recorded too, so it must fail even if the caller's checks hold by now.
func (w *overwrite) recordFailure(ctx context.Context, failed *exchange.Reply) (*exchange.Reply, groups.Index, error) {
	cmd := w.given
	cmd.Do = w.merged.Do
	if failed.Problem == replica.CheckFailed {
		cmd.If = slices.Concat(cmd.If, failingChecks(replica.Text(failed.Key)))
	}
	return executeTracked(ctx, w.Collection, cmd)
}

// build reads the targets, and merges the command with them.
func (w *overwrite) build(ctx context.Context, stale bool) error {
	w.merged = w.given
	w.merged.Do, w.merged.If = slices.Clone(w.given.Do), slices.Clip(w.given.If)
	size := 0
	for chunk := range slices.Chunk(w.targets, maxOverwriteReads) {
		rows, err := w.read(ctx, chunk, stale)
		if err != nil {
			return fault.AsNotApplied(err)
		}
		for n, i := range chunk {
			op, x := &w.merged.Do[i], &rows[n]
			if op.Value, err = w.Types.Preserve(x.Type, x.Row.Value.Data, op.Value); err != nil {
				return err
			}
			added, err := w.addCondition(op, x)
			if err != nil {
				return err
			}
			size += op.Size() + added
			if size > groups.MaxCallBytes {
				return errOverwriteTooLarge
			}
		}
	}
	return nil
}

// read returns the rows that operations overwrite. A replica reads its own state; see awaitAttempt.
func (w *overwrite) read(ctx context.Context, targets []int, stale bool) ([]exchange.ReadRow, error) {
	rows := make([]exchange.ReadRow, len(targets))
	var reads errgroup.Group
	var err error
	for n, i := range targets {
		op, x := &w.given.Do[i], &rows[n]
		x.Key, x.Stale = string(op.Key), stale || w.IsReplica
		if op.Act == replica.Replace {
			x.Selector, x.Index = exchange.RowByIndex, op.Index()
		}
		read := func() error { return w.Backend.Perform(ctx, x, exchange.CallRead) }
		switch {
		case stale && op.Act.Pushes() && !w.IsReplica: // most jobs have new keys, so a client saves the round trip
		case w.IsReplica && err == nil:
			err = read()
		case !w.IsReplica:
			reads.Go(read)
		}
	}
	return rows, errors.Join(err, reads.Wait())
}

// addCondition makes the merged command depend on the row of an operation, and returns the size of that condition in bytes.
func (w *overwrite) addCondition(op *replica.Op, x *exchange.ReadRow) (size int, err error) {
	if w.isReproposed && w.Types.UnknownField(x.Type, x.Row.Value.Data) == "" {
		return 0, nil
	}
	check := replica.Check{Key: op.Key}
	needsAll := op.Act == replica.Replace || (w.prefersOneCondition && w.mayDependOnAll(&w.given, x)) // the elements of a list have no keys
	if !needsAll {
		err = expectRow(w.Types, &check, x.Result()) // no check matches a value that the handle cannot hold
	}
	switch {
	case needsAll, err != nil && w.mayDependOnAll(&w.given, x):
		w.dependOnAll(x)
		return 0, nil
	case err != nil:
		return 0, fault.FieldLoss(fmt.Errorf("the command replaces a job that this program cannot read; delete that job first: %w", err))
	}
	w.merged.If = append(w.merged.If, check)
	w.isContended = w.isContended || (x.Contended && len(w.targets) == 1) // a waiting batch would make all rows contended
	return len(op.Key) + len(x.Row.Value.Data), nil
}

// mayDependOnAll reports whether a command may have a condition on the whole collection. A queue takes such a command for a
// transaction, and checks neither its capacity nor a claim, so the command must only replace one job that counts toward the capacity.
func (c *Collection) mayDependOnAll(cmd *replica.Command, x *exchange.ReadRow) bool {
	return c.Kind.Rows != replica.KindQueue || (len(cmd.Do) == 1 && x.Found && x.Row.Job.State != replica.JobFailed)
}

// dependOnAll makes the merged command require that the collection has not changed since a read.
func (w *overwrite) dependOnAll(x *exchange.ReadRow) {
	since := cmp.Or(x.Since, uint64(x.Version), 1) // only the read of a list reports Since and History
	if w.merged.Since == 0 || since < w.merged.Since {
		w.merged.Since, w.merged.History, w.merged.V3 = since, x.History, true
	}
	w.isContended = w.isContended || x.Contended
}

// isConflict reports whether the merged command has failed because of a condition that build has added.
func (w *overwrite) isConflict(res *exchange.Reply) bool {
	hasFailed := func(check replica.Check) bool { return string(check.Key) == res.Key }
	return res.Problem == replica.VersionConflict || (res.Problem == replica.CheckFailed && slices.ContainsFunc(w.merged.If[len(w.given.If):], hasFailed))
}
