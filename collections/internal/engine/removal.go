package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// A pop must not lose an element that its caller cannot decode. The replicas check that by the descriptions of the types, but they
// cannot run the decoder of an opaque type. A handle with such a type therefore decodes the next element first, and removes it on the
// condition that the collection has not changed.
//
// Steady writes would starve that pop. After maxPopConflicts it omits the condition, and puts the element back if it turns out to be
// another one that the handle cannot decode. A handle that has found such an element keeps the condition for cautionTime.

const (
	maxPopConflicts = 3
	cautionTime     = time.Minute
)

// ApplyRemoval executes an operation that removes an element and returns it, unless the handle's type cannot hold the
// element.
func (c *Collection) ApplyRemoval(ctx context.Context, op replica.Op) (*exchange.Reply, groups.Index, error) {
	if err := c.settleTypes(ctx, nil, nil); err != nil {
		return new(exchange.Reply), 0, err
	}
	op.Value = c.Types.GoType()
	if c.Types.OpaqueRows && !c.InTxn {
		return c.removeOpaque(ctx, op)
	}
	res, version, err := c.ApplyIdentified(ctx, c.Command(op))
	if c.Types.OpaqueRows && err == nil {
		if cause := c.decodeError(res); cause != nil { // the transaction has changed only its copy
			return new(exchange.Reply), 0, c.Reject(cause)
		}
	}
	return res, version, err
}

// removeOpaque is ApplyRemoval for opaque types outside of a transaction.
func (c *Collection) removeOpaque(ctx context.Context, op replica.Op) (*exchange.Reply, groups.Index, error) {
	id, err := c.WriteID(ctx)
	if err != nil {
		return new(exchange.Reply), 0, err
	}
	identity := id.Identity(new(c.Command(op)), 0)
	for conflicts := 0; ; conflicts++ {
		x, next, err := c.readNext(ctx, op)
		if errors.Is(err, fault.ErrTypeMismatch) {
			res, version, err := c.RecordedOr(ctx, identity, fault.NotApplied(err))
			return c.checkRemoved(ctx, op, res, version, err)
		}
		if err != nil {
			return new(exchange.Reply), 0, fault.AsNotApplied(err)
		}
		cmd := c.Command(op)
		cmd.Identity = identity
		if conflicts < maxPopConflicts || time.Since(time.Unix(0, c.undecodableAt.Load())) < cautionTime {
			cmd.Since, cmd.History, cmd.V3 = x.Condition(), x.History, true
		}
		res, version, err := c.Apply(ctx, cmd)
		switch {
		case err == nil && res.Conflicted() && !res.Replayed:
		case err == nil && res.Key == next.Key && res.Priority == next.Priority && res.Value == next.Value:
			return res, version, nil
		default:
			return c.checkRemoved(ctx, op, res, version, err)
		}
		if conflicts >= maxPopConflicts { // the next read reports a canceled context
			c.Backend.Sleep(ctx, ConflictBackoff.Delay(conflicts, rand.Float64()))
		}
	}
}

// readNext reads the element that op would remove, and returns the result that op would have. It fails with ErrTypeMismatch if the
// handle cannot decode the element. A member that is behind only causes a conflict, so a read must be linearizable only to confirm that.
func (c *Collection) readNext(ctx context.Context, op replica.Op) (*exchange.ReadRow, *exchange.Reply, error) {
	for stale := true; ; stale = false {
		x := exchange.ReadNext(op, stale)
		if err := c.Backend.Perform(ctx, x, exchange.ModeOf(stale)); err != nil {
			return nil, nil, err
		}
		next := new(exchange.Reply)
		if x.Found && x.Row.Job.State == replica.JobReady {
			*next = x.Result()
			next.Key, next.Priority = x.Row.Key, x.Row.Priority
		}
		if err := c.decodeError(next); err == nil || !stale {
			return x, next, err
		}
	}
}

// decodeError returns an ErrTypeMismatch if the handle cannot decode the element in the result of a removal.
func (c *Collection) decodeError(res *exchange.Reply) (err error) {
	if !res.OK {
		return nil
	}
	p := panics.Catch(func() {
		err = c.Types.CheckValueDecodes(res.Type, res.Value.Data)
		if err == nil && c.Kind.Prioritized {
			c.settlePriorityType()
			err = errors.Join(c.Types.CheckKeyDecodes(res.Key), c.PriorityTypes.CheckKeyDecodes(res.Priority))
		}
	})
	if p != nil {
		c.ReportDecoderPanic(p)
		err = p
	}
	if err == nil {
		return nil
	}
	c.undecodableAt.Store(time.Now().UnixNano())
	return fault.CannotHold(err)
}

// checkRemoved returns the outcome of op, unless the handle cannot decode the removed element. It then puts the element back.
func (c *Collection) checkRemoved(ctx context.Context, op replica.Op, res *exchange.Reply, version groups.Index, err error) (*exchange.Reply, groups.Index, error) {
	if err != nil {
		return res, version, err
	}
	cause := c.decodeError(res)
	switch {
	case cause == nil:
		return res, version, nil
	case res.Replayed:
		return new(exchange.Reply), 0, fmt.Errorf("collections: an earlier attempt has removed the element: %w", cause)
	}
	first := make(chan error, 1)
	started := c.Background(func() { c.putBack(op, res, first) }) // it must outlast ctx
	if !started {
		first <- groups.ErrClosed
	}
	select {
	case err = <-first:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		return new(exchange.Reply), 0, fmt.Errorf("collections: %w: %w, and may not have put it back: %s", groups.ErrOutcomeUnknown, cause, err)
	}
	return new(exchange.Reply), 0, fault.NotApplied(cause)
}

// putBack adds the element that op has removed, with the type that it was written with. It sends the result of the first attempt to
// first, and retries rejections until the handle is closed.
func (c *Collection) putBack(op replica.Op, removed *exchange.Reply, first chan<- error) {
	row := c.Types.Current.Load().Row
	row.Value = removed.Type
	var err error
	c.Retry(c.Lifetime, func(ctx context.Context) error {
		var res *exchange.Reply
		res, _, err = c.Apply(ctx, replica.PutBackCommand(row.Digest(), op, &removed.Result))
		if err == nil && op.Act == replica.Remove && !res.OK { // the list has become shorter than the position
			_, _, err = c.Apply(ctx, replica.PutBackCommand(row.Digest(), replica.ListOp(op.Act, replica.Last, ""), &removed.Result))
		}
		if first != nil {
			first <- err
			first = nil
		}
		if errors.Is(err, groups.ErrNotApplied) {
			return err
		}
		return nil // after an unknown outcome, a repetition could add the element twice
	})
	if err != nil {
		c.NewLogger().Error("a pop has removed an element that this program cannot decode, and may not have put it back", "err", err)
	}
}
