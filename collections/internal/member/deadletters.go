package member

import (
	"context"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Without a MaxFailed, queues and worker groups store a limit that makes their replicas keep all dead letters; see
// replica.KeepFailedJobs. The members bound the dead letters instead, by proposing no further work while there are too many.

// admitDeadLetters applies those rules to a proposal.
func (c *member) admitDeadLetters(ctx context.Context, p *proposal) error {
	switch c.Kind {
	case engine.KindQueue:
		if p.command.DeclaresCapacity() || (len(p.batch) == 1 && p.batch[0].DeclaresCapacity()) {
			return c.keepDeadLetters(ctx)
		}
		if c.instance.blockingDeadLetters.Get() > 0 && p.kind != receivedPush && p.command.AddsJobs() {
			return c.checkDeadLetters(ctx)
		}
	case engine.KindLog:
		c.withholdItems(&p.command)
		if n := len(p.batch); n > 0 && p.batch[n-1].StartsWith(replica.ClaimItems) { // a batch ends with its claim
			p.batch = slices.Clone(p.batch)
			c.withholdItems(&p.batch[n-1])
		}
	}
	return nil
}

// keepDeadLetters stores the policy of a queue that is about to get its first types, and with them its capacity. The command fails
// if the queue has changed, so that it cannot undo a concurrent SetPolicy.
func (c *member) keepDeadLetters(ctx context.Context) error {
	if schema := c.Schema(); schema.Declared() {
		return nil
	}
	// A command can refer to a position only after the first command. A queue of v0.2 that cannot be converted yet is not new.
	if err := c.convert(ctx, false); err != nil || !c.supportsV3() {
		return err
	}
	for {
		var cmd replica.Command
		var needed bool
		err := c.readQueue(ctx, false, func(r *replica.Replica) {
			op, unlimited := r.KeepDeadLettersOp()
			cmd, needed = replica.NewCommand(0, op), unlimited && !r.Schema().Declared()
			cmd.Since, cmd.History = max(r.Since(r.Changed()), 1), r.History().Number()
		})
		if err == nil && needed {
			_, err = c.propose(ctx, &proposal{kind: control, command: cmd})
		}
		if err != nil || !needed {
			return fault.AsNotApplied(err)
		}
	}
}

// configuredPolicy returns the operation, if one is needed, that keeps the dead letters of a queue whose configuration sets no
// policy, but resets the queue or gives it a capacity.
func (c *member) configuredPolicy(ctx context.Context, reset bool) (ops []replica.Op, err error) {
	read := func(r *replica.Replica) {
		if op, needed := r.KeepDeadLettersOp(); needed {
			ops = []replica.Op{op}
		}
	}
	if reset {
		read(replica.New(replica.KindQueue))
		return ops, nil
	}
	err = c.readQueue(ctx, false, read)
	return ops, fault.AsNotApplied(err)
}

// checkDeadLetters fails if the dead letters of a queue block it. The read is linearizable, because another node may just have
// removed them.
func (c *member) checkDeadLetters(ctx context.Context) error {
	var blocking int
	if err := c.readQueue(ctx, false, func(r *replica.Replica) { blocking = r.BlockingDeadLetters() }); err != nil {
		return fault.AsNotApplied(err)
	}
	if blocking > 0 {
		return fault.NotApplied(fault.NoRoom(blockedNote(blocking)))
	}
	return nil
}

// blockedNote describes the result of replica.Replica.BlockingDeadLetters. It is empty for zero.
func blockedNote(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("the queue accepts no jobs, because its %d dead letters exceed its bound; retry or purge them, or set MaxFailed or FailedTTL (--max-failed, --failed-ttl) in its policy", n)
}

// withholdItems empties a claim on a worker group that is blocked by its dead letters. It does not modify the previous cmd.Do.
func (c *member) withholdItems(cmd *replica.Command) {
	if !cmd.StartsWith(replica.ClaimItems) {
		return
	}
	claim, blocked := &cmd.Do[0], false
	c.inspect(func(m *stateMachine) {
		w := m.data.Log().Workers(string(claim.Key))
		blocked = w != nil && w.BlockedByDeadLetters()
	})
	if blocked {
		cmd.Do = []replica.Op{claim.EmptyClaim()}
	}
}
