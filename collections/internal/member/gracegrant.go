package member

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// proposeAfterGrace is sendProposal for a collection that has grace periods.
func (c *member) proposeAfterGrace(ctx context.Context, p *proposal) (proposalResult, error) {
	// The other writes in a client's batch must not fail with an ephemeral entry.
	isShared := len(p.batch) > 1 && p.kind == clientBatch && !c.Kind.IsLock()
	err := c.admitLease(ctx, &p.command)
	for i := 0; i < len(p.batch) && err == nil; i++ {
		err = c.admitLease(ctx, &p.batch[i])
	}
	if err != nil && isShared {
		err = fault.NotApplied(fault.ErrBatchRejected)
	}
	if err != nil {
		return proposalResult{}, err
	}
	sentIn := c.instance.grace.Load()
	res, err := c.sendProposal(ctx, p)
	if err != nil {
		return res, err
	}
	err = c.confirmLease(ctx, sentIn, &p.command, res.Value)
	for i, reply := range res.Values {
		err = cmp.Or(err, c.confirmLease(ctx, sentIn, &p.batch[i], reply))
	}
	if err != nil && isShared {
		err = fmt.Errorf("collections: %w: %w", groups.ErrOutcomeUnknown, fault.ErrBatchRejected)
	}
	if err != nil {
		return proposalResult{}, err
	}
	return res, nil
}

// callerLease returns the longest lease time that the sender of a grant may have. A forgotten holder probably had the same.
func (c *member) callerLease(grant *replica.Command) time.Duration {
	ttl := time.Duration(grant.Do[0].TTL)
	switch hasInitialLease := c.Kind.IsLock() && grant.Type == c.Types.Digest(); {
	case !hasInitialLease:
		return ttl
	case c.IsReplica:
		return 0 // instance.leaseTime includes it
	default:
		return leasing.MaxLeaseTime(ttl)
	}
}

// admitLease rejects a grant during the grace period, and any lease while the registry cannot record it. It stamps a grant if
// necessary.
func (c *member) admitLease(ctx context.Context, cmd *replica.Command) error {
	i := c.instance
	if cmd.LeaseTime(c.Kind.IsLock()) == 0 {
		return nil
	}
	if i.recorder != nil && i.recorder.failed.Load() {
		if err := c.recordLeases(nil); err != nil {
			return fault.NotApplied(err)
		}
	}
	if !cmd.GrantsLease() {
		return nil
	}
	lease := c.callerLease(cmd)
	if i.grace.Load() == nil || c.graceError(lease) != nil {
		if err := c.startGrace(ctx); err != nil { // the member may be offline, or its replica may lag
			return fault.AsNotApplied(err)
		}
		if g := i.grace.Load(); g != nil {
			g.requested.Store(true)
			g.forgotten.Store(nil) // an operator may have deleted the records
		}
		if err := c.graceError(lease); err != nil {
			return err
		}
	}
	hasHistoryField := cmd.Turn != 0 || cmd.V3
	if g := i.grace.Load(); g != nil && g.inherited > 0 && hasHistoryField && cmd.Since == 0 {
		cmd.History = g.stamp()
	}
	return nil
}

// confirmLease fails if the sender of an applied command must not learn of its lease. sentIn is the period in which the command was
// admitted. reply may be nil.
//
// A command obtains a lease during the grace period if it was admitted before the loss and was still in flight. Its caller never learns
// the token, so a lock expires unused. An entry is removed, because it would be visible and would make the caller's next attempt fail.
func (c *member) confirmLease(ctx context.Context, sentIn *gracePeriod, cmd *replica.Command, reply *exchange.Reply) error {
	if reply == nil || reply.Conflicted() {
		return nil
	}
	// A client's fence has no operations, but returns the result of an earlier command.
	isFence := len(cmd.Do) == 0 && reply.Replayed
	if cmd.LeaseTime(c.Kind.IsLock()) == 0 && !isFence {
		return nil
	}
	if cmd.GrantsLease() && reply.Token != 0 {
		if err := c.graceError(c.callerLease(cmd)); err != nil {
			if !c.Kind.IsLock() && !reply.Replayed {
				release := replica.NewCommand(0, replica.UndoPutEphemeralOp(cmd.Do[0], reply.Token))
				_, _ = c.propose(ctx, &proposal{kind: control, command: release}) // after a failure, the entry expires
			}
			return err
		}
	}
	return c.confirmRecorded(sentIn)
}

// confirmRecorded is recordLeases for a command that has been applied.
func (c *member) confirmRecorded(sentIn *gracePeriod) error {
	if err := c.recordLeases(sentIn); err != nil {
		return fmt.Errorf("collections: %w: %w", groups.ErrOutcomeUnknown, err)
	}
	return nil
}

// recordLeases records the leases that a command may have started. sentIn is the period from before that command, or nil.
func (c *member) recordLeases(sentIn *gracePeriod) error {
	i := c.instance
	g := i.grace.Load()
	err := i.recorder.cover(g)
	if sentIn != g {
		err = cmp.Or(err, i.recorder.cover(sentIn))
	}
	if i.spansHosts { // the collection's own members do not rely on the record
		return nil
	}
	return err
}
