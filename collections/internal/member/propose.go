package member

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// proposalKind selects the rules that apply to a proposal.
type proposalKind uint8

const (
	// callerWrite is a command of a handle or of a client. It is adapted to the group and repeated if necessary; see sendWrite.
	callerWrite proposalKind = iota
	// memberWrite is a tick of a schedule or a change of the configuration. It does not depend on the handle's types.
	memberWrite
	// clientBatch is a batch of a client's commands.
	clientBatch
	// control is a command that adds no data, such as a cleanup.
	control
	// controlBatch is a batch of control commands, such as declarations, claims and completions.
	controlBatch
	// receivedPush is a push that another member has admitted and handed off.
	receivedPush
)

// proposal is one call of the group. It has either a command or a batch, because a slice for one command would be allocated.
type proposal struct {
	kind    proposalKind
	command replica.Command
	batch   []replica.Command
}

// proposalResult holds the Result of a command, or the Batch of a batch.
type proposalResult struct {
	groups.Result[*exchange.Reply]
	groups.Batch[*exchange.Reply]
}

// propose admits a proposal and executes it in the group. Every command of this node reaches the group through propose.
func (c *member) propose(ctx context.Context, p *proposal) (res proposalResult, err error) {
	c.yieldToStarved(ctx, p)
	reserved, err := c.admit(ctx, p)
	lacksRoom := errors.Is(err, fault.ErrQuotaExceeded) || errors.Is(err, fault.ErrQueueFull) || errors.Is(err, fault.ErrLogFull)
	if p.kind == callerWrite && lacksRoom {
		res.Value, res.Index, err = c.RecordedOr(ctx, p.command.Identity, err)
		return res, err
	}
	if err != nil {
		return res, err
	}
	defer c.instance.usage.release(reserved)
	if c.instance.hasGrace() {
		res, err = c.proposeAfterGrace(ctx, p)
	} else {
		res, err = c.sendProposal(ctx, p)
	}
	c.recordLockRejection(p.batch, res.Values)
	if err == nil {
		return res, c.confirmNotDeleted(ctx, p)
	}
	if !fault.IsFull(err) {
		return res, err
	}
	dropped := p.dropResults()
	if dropped {
		res, err = c.sendProposal(ctx, p)
	}
	if dropped && err == nil {
		c.warnDroppedResults()
	}
	if p.kind == clientBatch && fault.IsFull(err) { // the batch may also have deletes, and repetitions of applied writes
		err = fault.NotApplied(fault.ErrBatchRejected)
	}
	return res, err
}

// dropResults drops the large results of the jobs that a proposal completes, and reports whether it had any. If a full disk
// rejected completions instead, workers would run each job again until it became a dead letter.
func (p *proposal) dropResults() bool {
	dropped := p.command.DropResults()
	p.batch = slices.Clone(p.batch)
	for i := range p.batch {
		dropped = p.batch[i].DropResults() || dropped
	}
	return dropped
}

// warnDroppedResults logs a warning, at most once a minute.
func (c *member) warnDroppedResults() {
	minute := uint32(time.Now().Unix() / 60)
	previous := c.resultWarningMinute.Swap(minute)
	if previous != minute {
		c.Local.NewLogger().Warn("the memory or the disk is full: jobs are completed without their results; free space, or pause the queue")
	}
}

// sendProposal executes an admitted proposal.
func (c *member) sendProposal(ctx context.Context, p *proposal) (res proposalResult, err error) {
	switch p.kind {
	case callerWrite:
		res.Value, res.Index, err = c.sendWrite(ctx, p.command)
		c.removeBlockers(ctx, &p.command, res.Value)
	case clientBatch, controlBatch:
		before, after := c.heartbeatsAround(ctx, p.batch...)
		res.Batch, err = c.executeBetween(ctx, before, after, p.batch...)
		for i, reply := range res.Values {
			c.reportDiscarded(reply)
			c.removeBlockers(ctx, &p.batch[i], reply)
		}
	case receivedPush:
		res.Result, err = c.executeWithClaim(ctx, p.command, c.earlyClaims.begin())
	default:
		res.Result, err = c.group.Execute(ctx, p.command)
	}
	// The losing history of a merge has committed the call without this member's knowledge, and the winner has dropped a command.
	dropped := func(r *exchange.Reply) bool { return r != nil && r.Problem == replica.DroppedByMerge }
	if err == nil && (dropped(res.Value) || slices.ContainsFunc(res.Values, dropped)) {
		return proposalResult{}, fault.ErrDroppedByMerge
	}
	return res, err
}

// admit converts the collection if necessary, and checks a proposal against the dead letters, a deletion, the versions of the value
// type and the quota. The caller must release the reserved bytes.
func (c *member) admit(ctx context.Context, p *proposal) (reserved int64, err error) {
	if err := c.admitDeadLetters(ctx, p); err != nil {
		return 0, err
	}
	if err := c.convertFor(ctx, p); err != nil {
		return 0, err
	}
	if err := c.checkDeleted(ctx, p); err != nil {
		return 0, fault.AsNotApplied(err)
	}
	if c.Kind == engine.KindLog {
		if err := c.admitAppends(ctx, p); err != nil {
			return 0, err
		}
	}
	switch p.kind {
	case control, controlBatch, receivedPush:
		return 0, nil
	case clientBatch:
		for i := range p.batch {
			if err := c.protectFields(ctx, &p.batch[i]); errors.Is(err, fault.ErrTypeMismatch) && len(p.batch) > 1 {
				return 0, fault.NotApplied(fault.ErrBatchRejected)
			} else if err != nil {
				return 0, err
			}
		}
		return c.reserveForBatch(p.batch)
	default:
		if err := c.protectFields(ctx, &p.command); err != nil {
			return 0, err
		}
		if err := c.preserveOverfull(ctx, &p.command); err != nil {
			return 0, err
		}
		return c.checkQuota(ctx, &p.command)
	}
}

// convert gives the collection replica.LatestFormat. If the group cannot accept that yet, it fails only if needed is set. Each
// error wraps groups.ErrNotApplied, because the caller's write has not been sent.
func (c *member) convert(ctx context.Context, needed bool) error {
	i := c.instance
	if i.hasFormat(replica.LatestFormat) || (!needed && !c.supportsV3()) {
		return nil
	}
	// The local replica may lack a conversion or a change of the command type. Concurrent calls do not wait for each other's read,
	// which takes long in an offline group.
	if err := c.Strong(ctx); err != nil {
		return fault.AsNotApplied(err)
	}
	if !c.supportsV3() {
		if needed {
			return c.unconvertedError()
		}
		return nil
	}
	if err := engine.Acquire(ctx, i.convertSem); err != nil {
		return err
	}
	defer func() { <-i.convertSem }()
	if i.hasFormat(replica.LatestFormat) {
		return nil
	}
	return c.raiseFormat(ctx, replica.LatestFormat)
}

// raiseFormat executes a command that only gives the collection a format. Its error wraps groups.ErrNotApplied.
func (c *member) raiseFormat(ctx context.Context, f replica.Format) error {
	_, err := c.group.Execute(ctx, replica.Command{Format: f})
	return fault.AsNotApplied(err)
}

// sendWrite executes an admitted callerWrite. It downgrades the command if some member does not support it, and declares the
// handle's types again if the schema has lost them.
func (c *member) sendWrite(ctx context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	ctx = c.Spans().WithSpanName(ctx, &cmd)
	if c.Kind.Prioritized {
		c.Local.NoteOwnReplacement(ctx, &cmd)
		c.attachTrace(ctx, &cmd)
	}
	for {
		if err := c.checkInput(ctx, cmd.Identity); err != nil {
			return nil, 0, err
		}
		cmd.Type = c.Types.CurrentDigest(cmd.Type)
		newer := cmd.V3 || cmd.Turn != 0
		if newer && !c.supportsV3() {
			if older, ok := cmd.Downgrade(); ok {
				cmd = older
			}
		}
		res, err := c.sendCommand(ctx, cmd)
		if newer && errors.Is(err, groups.ErrUnsupportedByMember) {
			if older, ok := cmd.Downgrade(); ok {
				cmd = older
				continue
			}
		}
		if fault.IsFull(err) {
			return c.RecordedOr(ctx, cmd.Identity, err)
		}
		if err == nil {
			err = fault.DeduplicationError(&res.Value.Result)
		}
		if err != nil {
			return nil, 0, err
		}
		if res.Value.Replayed {
			res.Index = groups.Index(res.Value.FirstVersion)
		}
		c.reportDiscarded(res.Value)
		switch w := res.Value; w.Problem {
		case replica.UnknownTypes:
			if c.Kind.IsLock() && cmd.Type != c.Types.Digest() { // a detached lease cannot exist without its type
				return w, res.Index, nil
			}
		case replica.Undecodable:
			return nil, 0, fault.NotApplied(fault.ErrCannotHold)
		case replica.LogFull: // clients expect an error, not this problem
			return nil, 0, fault.LogFullError(c.Name, &w.Result)
		default:
			return w, res.Index, nil
		}
		if err := c.Backend.Declare(ctx); err != nil { // the group switched to a history that lacks the types
			return nil, 0, err
		}
	}
}

// reportDiscarded logs and counts the attempted jobs that a command has replaced or removed. reply may be nil.
func (c *member) reportDiscarded(reply *exchange.Reply) {
	if reply == nil || reply.Replayed {
		return
	}
	d := reply.Discarded
	if n := int(d.Replaced + d.Removed); n > 0 {
		c.instance.metrics.discardedJobs.Add(n)
		c.Local.NewLogger().Warn("an attempted job was removed or replaced, and may have made only some of its steps; check its targets",
			"removed", d.Removed, "replaced", d.Replaced, "last_job", c.Coder.KeyText(d.LastKey))
	}
}

// sendCommand executes a command in the group, with the heartbeats that it needs. A push includes an early claim if there is one,
// and may otherwise be handed off to a member that has one.
func (c *member) sendCommand(ctx context.Context, cmd replica.Command) (groups.Result[*exchange.Reply], error) {
	if before, after := c.heartbeatsAround(ctx, cmd); len(before) > 0 {
		batch, err := c.executeBetween(ctx, before, after, cmd)
		if err != nil {
			return groups.Result[*exchange.Reply]{}, err
		}
		return groups.Result[*exchange.Reply]{Value: batch.Values[0], Index: batch.Range.First}, nil
	}
	var claim *earlyClaim
	if c.Kind.Prioritized && mayIncludeClaim(&cmd) {
		claim = c.earlyClaims.begin()
		if claim == nil && c.handOff(&cmd) {
			return c.finishHandoff(ctx, &cmd)
		}
	}
	return c.executeWithClaim(ctx, cmd, claim)
}

// executeWithClaim executes a command and a result of earlyClaims.begin in one call.
func (c *member) executeWithClaim(ctx context.Context, cmd replica.Command, claim *earlyClaim) (groups.Result[*exchange.Reply], error) {
	if claim == nil {
		return c.group.Execute(ctx, cmd)
	}
	defer c.earlyClaims.finish(claim)
	batch, err := c.group.ExecuteMany(ctx, cmd, claim.command)
	if err != nil {
		return groups.Result[*exchange.Reply]{}, err
	}
	claim.result = batch.Values[1]
	return groups.Result[*exchange.Reply]{Value: batch.Values[0], Index: batch.Range.First}, nil
}

// executeBetween executes cmds atomically with the heartbeats, unless these do not fit. It returns only the results of cmds.
func (c *member) executeBetween(ctx context.Context, before, after []replica.Command, cmds ...replica.Command) (groups.Batch[*exchange.Reply], error) {
	if len(before) > 0 {
		b, err := c.group.ExecuteMany(ctx, slices.Concat(before, cmds, after)...)
		if err == nil {
			b.Values = b.Values[len(before):][:len(cmds)]
			b.Range = groups.Range{First: b.Range.First + groups.Index(len(before)), Last: b.Range.Last - groups.Index(len(after))}
		}
		if !errors.Is(err, groups.ErrTooLarge) {
			return b, err
		}
	}
	return c.group.ExecuteMany(ctx, cmds...)
}

// attachTrace makes the jobs that a command pushes carry the trace context of ctx.
func (c *member) attachTrace(ctx context.Context, cmd *replica.Command) {
	if !c.instance.hasFormat(replica.FormatManaged) || !slices.ContainsFunc(cmd.Do, func(op replica.Op) bool { return op.Act.Pushes() }) {
		return
	}
	if encoded := c.Spans().EncodeTrace(ctx); encoded != "" {
		cmd.Do = append([]replica.Op{{Act: replica.SetTrace, Value: encoded}}, cmd.Do...)
		cmd.V3 = true
		cmd.Managed = true
	}
}
