package collections

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// ErrQueueFull reports that a [Bounded] queue has no room for a new entry. [PriorityQueue.Push] fails with it only if no
// entry can be evicted, and [PriorityQueue.Enqueue] whenever the queue is full. Such an error also matches
// [ErrNotApplied].
var ErrQueueFull = errors.New("the queue is full of jobs that are taken or have failed")

// Unless a queue is managed, a replica evicts the lowest row of a full queue regardless of its job state, because
// replicas of all releases must agree. The pushing node therefore protects taken and failed jobs: if such a job is at risk, the
// node uses a transaction to choose the row to evict.

// pushMargin is the assumed maximum number of pushes by other nodes that the local replica has not yet applied.
const pushMargin = 256

// strictAttempts is the number of attempts after which an admission transaction stops depending on the whole queue. By
// then it is first in the wait queue, so other pushes wait for it, but the commands of busy workers would make it
// conflict forever.
const strictAttempts = 3

// push implements core.
func (c *collection) push(ctx context.Context, r request, value any) (out Outcome[empty], err error) {
	if err := c.backend.prepareWrite(ctx); err != nil {
		return out, err
	}
	op, err := c.prepareRequest(ctx, &r)
	if err != nil {
		return out, err
	}
	id, err := c.backend.writeID(ctx)
	if err != nil {
		return out, err
	}
	pushes := replica.Command{Do: []replica.Op{op}}
	pushes.Identity = id.identity(&pushes, 0)
	a, full, version, err := c.backend.pushAll(ctx, pushes)
	if err != nil {
		return out, err
	}
	if full {
		return Outcome[empty]{Evicted: true}, c.reject(ErrQueueFull)
	}
	c.decodeResult(a, value)
	return Outcome[empty]{OK: a.OK, Version: version, Evicted: a.Evicted, Duplicate: a.Replayed}, nil
}

// pushAll implements backend. A command with an Identity makes the queue managed, so it needs no admission.
func (c *member) pushAll(ctx context.Context, pushes replica.Command) (a *result, full bool, version Version, err error) {
	ops, identity := pushes.Do, pushes.Identity
	if err := c.ensureDeclared(ctx); err != nil {
		c.instance.metrics.recordWrite(new(result), err)
		return new(result), false, 0, err
	}
	inFlight := int(c.instance.pushesInFlight.Add(int64(len(ops))))
	defer c.instance.pushesInFlight.Add(-int64(len(ops)))
	if identity != nil || c.txnOf(ctx) != nil || !c.needsAdmission(ops, inFlight-len(ops)) { // apply rejects the context of a transaction
		var all []replica.Op
		for _, op := range ops {
			all = appendPush(all, op)
		}
		cmd := c.command(all...)
		cmd.If, cmd.Identity = pushes.If, identity
		a, version, err = c.apply(ctx, cmd)
		return a, a.Problem == replica.QueueFull, version, err
	}
	for confirmed := false; ; confirmed = true {
		written, attempts := false, 0
		version, err = c.runTxn(ctx, func(ctx context.Context, tx *txn) (err error) {
			check := tx.command()
			check.If, full, written = pushes.If, false, false
			if len(check.If) > 0 {
				if a, _, err = tx.apply(ctx, check); err != nil || a.Conflicted() {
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
			if err = c.strong(ctx); err == nil {
				continue
			}
		}
		if err != nil {
			return new(result), false, 0, err
		}
		return a, full, version, nil
	}
}

// pushAll implements backend. The member decides about admission.
func (cl *client) pushAll(ctx context.Context, pushes replica.Command) (a *result, full bool, version Version, err error) {
	if err := cl.ensureDeclared(ctx); err != nil {
		return new(result), false, 0, err
	}
	cmd := cl.command(pushes.Do...)
	cmd.If, cmd.Identity = pushes.If, pushes.Identity
	a, version, err = cl.apply(ctx, cmd)
	return a, a.Problem == replica.QueueFull, version, err
}

// pushAll implements backend.
func (t *txn) pushAll(ctx context.Context, pushes replica.Command) (a *result, full bool, version Version, err error) {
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
		needs = failed && m.data.Schema().Capacity > 0 || m.data.NeedsAdmission(string(highest), len(ops), others+pushMargin)
	})
	return needs
}

// admit executes Push and Schedule operations in the transaction. It never evicts a taken or failed job.
func (t *txn) admit(ctx context.Context, ops []replica.Op) (sum *result, full bool, err error) {
	sum = new(result)
	for _, op := range ops {
		switch admission, victim := t.copy.data.Admission(string(op.Key), string(op.To), t.now()); {
		case admission == replica.Displace:
			if _, _, err := t.apply(ctx, t.command(replica.Op{Act: replica.Delete, Key: replica.Text(victim)})); err != nil {
				return new(result), false, err
			}
		case admission == replica.Full, admission == replica.Drop, admission == replica.SelfEvict && op.MarkedFailed():
			sum.Evicted, full = true, full || admission == replica.Full
			sum.Added++ // counted like a row that evicts itself
			continue
		}
		res, _, err := t.apply(ctx, t.command(appendPush(nil, op)...))
		if err != nil {
			return new(result), false, err
		}
		if res.Problem == replica.QueueFull {
			sum.Evicted, full = true, true
			continue
		}
		res.Added, res.Evicted = res.Added+sum.Added, res.Evicted || sum.Evicted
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
	var applied int64
	c.inspect(func(m *stateMachine) { applied = m.data.Applied().Time })
	for c.now() <= applied && ctx.Err() == nil && c.sleep(ctx, time.Millisecond) {
	}
}

// importLines implements core. It returns once reads show the imported dead letters as failed.
func (c *member) importLines(ctx context.Context, r io.Reader) (Outcome[int], error) {
	out, err := c.collection.importLines(ctx, r)
	if c.kind.prioritized && err == nil {
		c.awaitFailed(ctx)
	}
	return out, err
}
