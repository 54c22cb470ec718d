package member

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// Unless a queue is managed, a replica evicts the lowest row of a full queue regardless of its job state, because
// replicas of all releases must agree. The pushing node therefore protects taken and failed jobs: if such a job is at risk, the
// node uses a transaction to choose the row to evict.

// pushMargin is the assumed maximum number of pushes by other nodes that the local replica has not yet applied.
const pushMargin = 256

// strictAttempts is the number of attempts after which an admission transaction stops depending on the whole queue. By
// then it is first in the wait queue, so other pushes wait for it, but the commands of busy workers would make it
// conflict forever.
const strictAttempts = 3

// PushAll implements engine.Backend. A command with an Identity makes the queue managed, so it needs no admission.
func (c *member) PushAll(ctx context.Context, pushes replica.Command) (a *exchange.Reply, full bool, version groups.Index, err error) {
	ops, identity := pushes.Do, pushes.Identity
	if err := c.EnsureDeclared(ctx); err != nil {
		c.instance.RecordWrite(new(exchange.Reply), err)
		return new(exchange.Reply), false, 0, err
	}
	inFlight := int(c.instance.pushesInFlight.Add(int64(len(ops))))
	defer c.instance.pushesInFlight.Add(-int64(len(ops)))
	if identity != nil || c.TxnOf(ctx) != nil || !c.needsAdmission(ops, inFlight-len(ops)) { // Apply rejects the context of a transaction
		var all []replica.Op
		for _, op := range ops {
			all = appendPush(all, op)
		}
		cmd := c.Command(all...)
		cmd.If, cmd.Identity = pushes.If, identity
		a, version, err = c.Apply(ctx, cmd)
		return a, a.Problem == replica.QueueFull, version, err
	}
	for confirmed := false; ; confirmed = true {
		written, attempts := false, 0
		version, err = c.runTxn(ctx, func(ctx context.Context, tx *txn) (err error) {
			check := tx.Command()
			check.If = pushes.If
			full = false
			written = false
			if len(check.If) > 0 {
				if a, _, err = tx.Apply(ctx, check); err != nil || a.Conflicted() {
					return err
				}
			}
			a, full, err = tx.admit(ctx, ops)
			if full {
				tx.writes = nil
			}
			attempts++
			if attempts > strictAttempts && len(check.If) == 0 {
				tx.readsAll = false
			}
			written = len(tx.writes) > 0
			return err
		})
		if err == nil && !written && !confirmed { // no command has confirmed that the local replica is current
			if err = c.Strong(ctx); err == nil {
				continue
			}
		}
		if err != nil {
			return new(exchange.Reply), false, 0, err
		}
		return a, full, version, nil
	}
}

// PushAll implements engine.Backend.
func (t *txn) PushAll(ctx context.Context, pushes replica.Command) (a *exchange.Reply, full bool, version groups.Index, err error) {
	a, full, err = t.admit(ctx, pushes.Do)
	return a, full, 0, err
}

// needsAdmission reports whether the operations need an admission transaction. others is the number of rows that
// concurrent calls on this node are pushing.
func (c *member) needsAdmission(ops []replica.Op, others int) (needs bool) {
	var highest replica.Text
	failed := false
	for i := range ops {
		highest, failed = max(highest, ops[i].To), failed || ops[i].MarkedFailed()
	}
	c.inspect(func(m *stateMachine) {
		needs = (failed && m.data.Schema().Capacity > 0) || m.data.NeedsAdmission(string(highest), len(ops), others+pushMargin)
	})
	return needs
}

// admit executes Push and Schedule operations in the transaction. It never evicts a taken or failed job.
func (t *txn) admit(ctx context.Context, ops []replica.Op) (sum *exchange.Reply, full bool, err error) {
	sum = new(exchange.Reply)
	for _, op := range ops {
		switch admission, victim := t.copy.data.Admission(string(op.Key), string(op.To), t.Now()); {
		case admission == replica.Displace:
			if _, _, err := t.Apply(ctx, t.Command(replica.Op{Act: replica.Delete, Key: replica.Text(victim)})); err != nil {
				return new(exchange.Reply), false, err
			}
		case admission == replica.Full, admission == replica.Drop, admission == replica.SelfEvict && op.MarkedFailed():
			sum.SetEvicted(true)
			full = full || admission == replica.Full
			sum.Added++ // counted like a row that evicts itself
			continue
		}
		res, _, err := t.Apply(ctx, t.Command(appendPush(nil, op)...))
		if err != nil {
			return new(exchange.Reply), false, err
		}
		if res.Problem == replica.QueueFull {
			sum.SetEvicted(true)
			full = true
			continue
		}
		res.Added += sum.Added
		res.SetEvicted(res.Evicted() || sum.Evicted())
		sum = res
	}
	return sum, full, nil
}

// appendPush appends the operations that execute a Push or a Schedule. No operation creates a failed job directly, so
// for such a job the command pushes the row to the front, claims it with one allowed attempt and the shortest lease,
// and then sets its real priority.
func appendPush(ops []replica.Op, op replica.Op) []replica.Op {
	if !op.MarkedFailed() {
		return append(ops, op)
	}
	return append(ops,
		replica.Op{Act: replica.Push, Key: op.Key, To: replica.TopPriority, Value: op.Value},
		replica.ClaimOp("", time.Nanosecond, 1),
		replica.Op{Act: replica.SetPriority, Key: op.Key, To: op.To},
	)
}

// awaitFailed waits until the group's time has advanced. The leases from appendPush have then expired, and reads show
// those jobs as failed.
func (c *member) awaitFailed(ctx context.Context) {
	applied := c.AppliedTime()
	for c.Now() <= applied && ctx.Err() == nil && c.Sleep(ctx, time.Millisecond) {
	}
}

// ImportLines implements engine.Handle. It returns once reads show the imported dead letters as failed.
func (c *member) ImportLines(ctx context.Context, r io.Reader) (engine.Outcome, error) {
	out, err := c.Collection.ImportLines(ctx, r)
	if c.Kind.Prioritized && err == nil {
		c.awaitFailed(ctx)
	}
	return out, err
}

// v0.2 stored the capacity of Bounded for lists but did not enforce it, so its lists can exceed their capacity. An
// Insert with replica.Command.V3 would truncate such a list. Without V3, replicas of all releases keep its elements.

// preserveOverfull clears V3 in a command that inserts into a list that exceeds its capacity. Transactions make this
// decision in txn.compatible.
func (c *member) preserveOverfull(ctx context.Context, cmd *replica.Command) error {
	inserts := func(op replica.Op) bool { return op.Act == replica.Insert }
	if c.Kind.Rows != replica.KindList || cmd.Since != 0 || !slices.ContainsFunc(cmd.Do, inserts) {
		return nil
	}
	var bounded, overfull bool
	readLength := queryFunc(func(m *stateMachine) { bounded, overfull = m.data.Schema().Capacity > 0, m.data.Overfull() })
	c.inspect(readLength)
	switch {
	case !bounded:
	case !c.supportsV3(): // v0.2 members can still grow the list
		cmd.V3 = false
	case !c.lengthConfirmed.Load(): // this node may not have applied the whole log yet
		if err := c.Strong(ctx); err != nil {
			return err
		}
		c.lengthConfirmed.Store(true)
		c.inspect(readLength)
	}
	cmd.V3 = cmd.V3 && !overfull
	return nil
}
