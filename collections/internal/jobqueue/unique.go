package jobqueue

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// A replica would let a unique job replace a dead letter, so a command enqueues such a job only on the condition that its key is
// missing. If the key exists, a read tells whether the job is skipped or the call fails.

// maxConcurrentReads limits the reads in flight for the keys of one command.
const maxConcurrentReads = 32

// skippedJob takes the place of a unique job that is skipped. It has no effect. It is not omitted, because a Complete that is alone
// in its command reports a lost claim in another way.
var skippedJob = replica.Op{Act: replica.Activate}

// deadLetterError is the error of a command whose unique job has the key of a dead letter.
type deadLetterError struct {
	error
	letter *exchange.ReadRow
}

func (e deadLetterError) Unwrap() error { return e.error }

// apply is engine.Collection.Apply for a command that may have unique jobs. It fails with fault.ErrDeadLetter instead of replacing
// a dead letter. cmd.Identity must describe the command as it is given.
func (w jobWriter) apply(ctx context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	c, keys := w.Collection, cmd.UniqueKeys()
	if len(keys) == 0 || c.InTxn { // a transaction checks its copy
		return c.Apply(ctx, cmd)
	}
	if cmd.Identity != nil {
		cmd.Identity.Tentative = true
	}
	for {
		cmd.If = make([]replica.Check, len(keys))
		for i, key := range keys {
			cmd.If[i].Key = key
		}
		res, version, err := c.Apply(ctx, cmd)
		keyExists := res.Problem == replica.CheckFailed && res.OK // a tick that is not due has the same problem
		inSlot := cmd.Identity.IsCallerSlot()                     // the slot has recorded the failed check
		if err != nil || !keyExists || res.Replayed && !inSlot {
			return res, version, err
		}
		unfinished, err := w.findUnfinished(ctx, keys)
		if err != nil {
			return new(exchange.Reply), 0, err
		}
		keys = slices.DeleteFunc(keys, func(key replica.Text) bool { return unfinished[key] })
		cmd.Do = slices.Clone(cmd.Do)
		for i, op := range cmd.Do {
			if op.IsUnique() && unfinished[op.Key] {
				cmd.Do[i] = skippedJob
			}
		}
		allSkipped := !slices.ContainsFunc(cmd.Do, func(op replica.Op) bool { return op != skippedJob })
		switch {
		case allSkipped && (cmd.Identity == nil || inSlot): // any other identity must record the outcome
			return new(exchange.Reply), version, nil
		case inSlot:
			return new(exchange.Reply), 0, fault.NotApplied(writeid.ErrSlotSpent)
		}
	}
}

// findUnfinished returns the keys whose jobs are ready, delayed or taken. It fails with a deadLetterError if a job has failed.
func (w jobWriter) findUnfinished(ctx context.Context, keys []replica.Text) (map[replica.Text]bool, error) {
	c, rows := w.Collection, make([]*exchange.ReadRow, len(keys))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(maxConcurrentReads)
	for i, key := range keys {
		rows[i] = &exchange.ReadRow{Key: string(key)}
		reads.Go(func() error { return c.Backend.Perform(ctx, rows[i], exchange.CallRead) })
	}
	if err := reads.Wait(); err != nil {
		return nil, fault.AsNotApplied(err)
	}
	unfinished := make(map[replica.Text]bool)
	for i, x := range rows {
		if x.Found && x.Row.Job.State == replica.JobFailed {
			return nil, deadLetterError{fault.NotApplied(fault.DeadLetter(c.Coder.KeyText(x.Key))), x}
		}
		unfinished[keys[i]] = x.Found
	}
	return unfinished, nil
}

// applyTick is like apply for the tick of a periodic job, which moves a dead letter aside if the keys are strings.
func (w jobWriter) applyTick(ctx context.Context, tick replica.Command) (*exchange.Reply, error) {
	c := w.Collection
	res, _, err := w.apply(ctx, tick)
	dead, ok := errors.AsType[deadLetterError](err)
	if !ok || !c.Types.HasStringKeys() {
		return res, err
	}
	row := c.Types.Current.Load().Row
	row.Value = dead.letter.Type
	err = MoveDeadLetter(&tick, row, dead.letter.Row, func(cmd replica.Command) error {
		_, _, err := c.Apply(ctx, cmd)
		return err
	})
	if err != nil {
		return res, err
	}
	res, _, err = c.Apply(ctx, tick)
	return res, err
}

// MoveDeadLetter prepares a tick whose job replaces a dead letter with the types typ. It adds operations that copy the dead letter to
// a key with the time of its failure. A command has only one type, so it executes them with send if the tick has another.
func MoveDeadLetter(tick *replica.Command, typ replica.RowType, letter replica.JobRow, send func(replica.Command) error) error {
	key, err := KeyAt(typ.Key, letter.Key, time.Unix(0, letter.Job.Since))
	if err != nil {
		return err
	}
	ops := []replica.Op{
		{Act: replica.Push, Key: replica.Text(key), To: replica.TopPriority, Value: replica.Text(letter.Value.Data)},
		{Act: replica.SetPriority, Key: replica.Text(key), To: replica.Text(letter.Priority)},
	}
	if typ.Digest() != tick.Type {
		return send(replica.NewCommand(typ.Digest(), ops...))
	}
	tick.Do = slices.Insert(tick.Do, 1, ops...)
	return nil
}

// KeyAt appends "@" and a time to an encoded key whose type is a string.
func KeyAt(keyType, key string, at time.Time) (string, error) {
	return coding.AppendToKey(keyType, key, "@"+at.UTC().Format(time.RFC3339Nano))
}
