package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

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
// Steady writes would starve such a command, and the conditions can make it too large. The handle then keeps only the conditions
// of the values in which a linearizable read has found unknown fields.

const (
	// maxOverwriteAttempts is the number of attempts that have all conditions.
	maxOverwriteAttempts = 4
	// maxOverwriteReads limits the concurrent reads of one command.
	maxOverwriteReads = 64
)

var errOverwriteTooLarge = fmt.Errorf("collections: %w, including the stored values if they have protobuf fields that this program lacks; "+
	"write fewer values at once, or upgrade this program", groups.ErrTooLarge)

// Overwrites reports whether an operation may replace the value of its row.
func Overwrites(op *replica.Op) bool {
	return op.Act.ReplacesValue() && op.Act != replica.PutEphemeral && !op.IsUnique()
}

// putMessage executes a Put without an identity as an Update, so that concurrent calls for one key share commands and take turns.
func (c *Collection) putMessage(ctx context.Context, op replica.Op) (*exchange.Reply, groups.Index, error) {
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
		return c.Apply(ctx, c.Command(op)) // the row may be stale, or may need no condition
	default:
		return new(exchange.Reply), 0, err
	}
}

// preserveExpected returns the operations of a conditional write, with the unknown fields of the values that its checks expect.
func (c *Collection) preserveExpected(cmd *replica.Command) (ops []replica.Op, err error) {
	expected := make(map[replica.Text]*replica.Text, len(cmd.If))
	for _, check := range cmd.If {
		expected[check.Key] = check.Value
	}
	ops = slices.Clone(cmd.Do)
	for i, op := range ops {
		if old := expected[op.Key]; old != nil && Overwrites(&op) {
			if ops[i].Value, err = c.Types.Preserve(c.Types.Pin().Row.Value, string(*old), op.Value); err != nil {
				c.Backend.Abort(err)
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
	tentative := cmd.Identity != nil // a conflict must not become the recorded result
	for attempt := 0; ; attempt++ {
		w.omitsConditions = w.omitsConditions || attempt >= maxOverwriteAttempts
		if err := w.awaitAttempt(ctx, attempt); err != nil {
			return new(exchange.Reply), 0, fault.AsNotApplied(err)
		}
		err := w.build(ctx, attempt == 0)
		isLoss := errors.Is(err, fault.ErrTypeMismatch)
		switch {
		case attempt == 0 && (isLoss || w.lacksCondition): // the rows may be stale
			continue
		case isLoss:
			return c.RecordedOr(ctx, cmd.Identity, err)
		case tentative:
			w.merged.Identity = new(*cmd.Identity)
			w.merged.Identity.Tentative = true
		}
		res, version := new(exchange.Reply), groups.Index(0)
		if err == nil {
			res, version, err = executeTracked(ctx, c, w.merged)
		}
		switch {
		case errors.Is(err, groups.ErrTooLarge) && !w.omitsConditions:
			w.omitsConditions = true
		case err != nil:
			return res, version, err
		case w.isConflict(res) && cmd.Identity.IsCallerSlot(): // the slot has recorded the conflict
			return res, version, fault.NotApplied(writeid.ErrSlotSpent)
		case res.Replayed:
			return res, version, nil
		case w.isConflict(res):
		case tentative && cmd.IsFinal(&res.Result) && !w.merged.IsFinal(&res.Result): // the caller's own condition has failed
			tentative = false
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
	// omitsConditions is set once only the rows with unknown fields get a condition.
	omitsConditions bool

	// merged is the command that build has made. lacksCondition is set if one of its targets has no condition.
	merged         replica.Command
	lacksCondition bool
}

// awaitAttempt waits until the reads of a repeated attempt include all committed writes.
func (w *overwrite) awaitAttempt(ctx context.Context, attempt int) error {
	if attempt == 0 {
		return nil
	}
	if attempt > 1 { // Strong reports a canceled context
		w.Backend.Sleep(ctx, ConflictBackoff.Delay(attempt-1, rand.Float64()))
	}
	return w.Backend.Strong(ctx)
}

// build reads the targets, and merges the command with them.
func (w *overwrite) build(ctx context.Context, isFirst bool) error {
	w.merged, w.lacksCondition = w.given, false
	w.merged.Do, w.merged.If = slices.Clone(w.given.Do), slices.Clip(w.given.If)
	size := 0
	for chunk := range slices.Chunk(w.targets, maxOverwriteReads) {
		rows, err := w.read(ctx, chunk, isFirst)
		if err != nil {
			return fault.AsNotApplied(err)
		}
		for n, i := range chunk {
			op, x := &w.merged.Do[i], &rows[n]
			if op.Value, err = w.Types.Preserve(x.Type, x.Row.Value.Data, op.Value); err != nil {
				return err
			}
			size += op.Size() + w.addCondition(op, x)
			if size > groups.MaxCallBytes {
				return errOverwriteTooLarge
			}
		}
	}
	return nil
}

// read returns the rows that operations overwrite. They may be stale.
func (w *overwrite) read(ctx context.Context, targets []int, isFirst bool) ([]exchange.ReadRow, error) {
	rows := make([]exchange.ReadRow, len(targets))
	var reads errgroup.Group
	var err error
	for n, i := range targets {
		op, x := &w.given.Do[i], &rows[n]
		x.Key, x.Stale = string(op.Key), true
		if op.Act == replica.Replace {
			x.Selector, x.Index = exchange.RowByIndex, op.Index()
		}
		read := func() error { return w.Backend.Perform(ctx, x, exchange.CallRead) }
		switch {
		case isFirst && op.Act.Pushes() && !w.IsReplica: // most jobs have new keys, so a client saves the round trip
		case w.IsReplica && err == nil:
			err = read()
		case !w.IsReplica:
			reads.Go(read)
		}
	}
	return rows, errors.Join(err, reads.Wait())
}

// addCondition makes the merged command depend on the row of an operation, and returns the size of that condition in bytes.
func (w *overwrite) addCondition(op *replica.Op, x *exchange.ReadRow) (size int) {
	check := replica.Check{Key: op.Key}
	switch {
	case w.omitsConditions && w.Types.UnknownField(x.Type, x.Row.Value.Data) == "":
	case op.Act == replica.Replace: // the elements of a list have no keys to check
		w.merged.Since, w.merged.History, w.merged.V3 = x.Since, x.History, true
		return 0
	case w.expectRow(&check, x.Result()) == nil: // no check matches a value that the handle cannot hold
		w.merged.If = append(w.merged.If, check)
		return len(op.Key) + len(x.Row.Value.Data)
	}
	w.lacksCondition = true
	return 0
}

// isConflict reports whether the merged command has failed because of a condition that build has added.
func (w *overwrite) isConflict(res *exchange.Reply) bool {
	hasFailed := func(check replica.Check) bool { return string(check.Key) == res.Key }
	return res.Problem == replica.VersionConflict || res.Problem == replica.CheckFailed && slices.ContainsFunc(w.merged.If[len(w.given.If):], hasFailed)
}
