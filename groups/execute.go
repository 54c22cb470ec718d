package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// Execute submits a command, waits until a quorum has committed it and this member has applied it, and returns the
// result of the local state machine. A subsequent weak query sees the effect.
//
// Calls on one handle take effect in the order in which they were made. A call is retried across leader changes, and a
// successful call is applied exactly once. Every error wraps either [ErrNotApplied] or [ErrOutcomeUnknown]. If ctx is
// done first, the error also wraps the context's error, and a command that was already sent may still be applied. On a
// member that cannot fetch the state, Execute fails with [ErrStuck] after [Consensus.Patience].
//
// Under overload, a call that would miss the deadline of ctx is not sent. It fails at its deadline with
// [ErrNotApplied] and the context's error.
func (g *Group[C, Q, R]) Execute(ctx context.Context, cmd C) (Result[R], error) {
	const op = "groups: execute"
	var res Result[R]
	c := g.pools.getCall()
	c.single[0] = cmd
	err := g.submitTraced(ctx, op, c, c.single[:], false, func(c *call[C, R]) {
		res = Result[R]{Value: c.value, Index: Index(c.First)}
	})
	return res, err
}

// ExecuteMany is like [Group.Execute] for several commands. The commands are atomic: they get contiguous indices, and
// either all of them are applied or none. Their total encoded size must not exceed [MaxCallBytes].
func (g *Group[C, Q, R]) ExecuteMany(ctx context.Context, cmds ...C) (Batch[R], error) {
	var batch Batch[R]
	err := g.submitMany(ctx, "groups: execute many", cmds, false, func(c *call[C, R]) {
		if len(cmds) == 1 {
			c.values = []R{c.value}
		}
		batch = Batch[R]{Values: c.values, Range: rangeOf(c)}
	})
	return batch, err
}

// Feed submits a command without waiting for its result, and returns the index that the leader assigned to it. If the
// leader fails before the command is committed, the command is not lost but may get a later index. Use
// When().Committed().Reaches to wait until this member has applied it. Feed returns the same errors as [Group.Execute].
func (g *Group[C, Q, R]) Feed(ctx context.Context, cmd C) (Index, error) {
	const op = "groups: feed"
	var index Index
	c := g.pools.getCall()
	c.single[0] = cmd
	err := g.submitTraced(ctx, op, c, c.single[:], true, func(c *call[C, R]) { index = Index(c.First) })
	return index, err
}

// FeedMany is like [Group.Feed] for several commands. The commands are atomic, as with [Group.ExecuteMany].
func (g *Group[C, Q, R]) FeedMany(ctx context.Context, cmds ...C) (Range, error) {
	var r Range
	err := g.submitMany(ctx, "groups: feed many", cmds, true, func(c *call[C, R]) { r = rangeOf(c) })
	return r, err
}

func rangeOf[C, R any](c *call[C, R]) Range {
	return Range{First: Index(c.First), Last: Index(c.First) + Index(c.Count) - 1}
}

// Query runs q on the local state machine.
//
// A [Weak] query reads the state that this member has applied, and also works while the group is offline. A [Strong]
// query is linearizable and is retried across leader changes. It fails with [ErrOffline] if no leader confirms it
// within [Consensus.Patience], and with [ErrStuck] if this member cannot fetch the state.
//
// Both kinds wait while the state machine applies commands, up to 512 at a time, or takes a snapshot. This wait is
// short unless the state machine is slow. If ctx is done first, the query fails with the context's error.
// Queries also wait while the member replaces a state that does not fit twice into the node's memory limit.
//
// On a member without a stored state, weak queries wait until it has been online, or until discovery has found no other member.
// Ten seconds after the first query, they read the local state anyway, and the log and [Status.Note] report that.
//
// After a restart, a weak query waits until the member has restored its stored snapshot and replayed its log, which needs no
// quorum. After a crash, only a leader can confirm the last commands in that log. The query waits for one for up to twice
// [Consensus.ElectionTimeout], and then reads the state without them.
//
// The state machine's Query method runs in the caller's goroutine, concurrently with other queries.
func (g *Group[C, Q, R]) Query(ctx context.Context, q Q, consistency Consistency) (Result[R], error) {
	const op = "groups: query"
	var none Result[R]
	if err := g.checkUsable(ctx); err != nil {
		return none, notApplied(op, err)
	}
	switch consistency {
	case Weak:
		if err := g.host.Err(); err != nil {
			return none, notApplied(op, err)
		}
		if err := g.awaitState(ctx); err != nil {
			return none, g.queryWaitError(op, err)
		}
		res, err := g.adapter.query(ctx, g.host.Done(), q)
		if err != nil {
			return none, g.queryWaitError(op, err)
		}
		return res, nil
	case Strong:
		if !g.host.Tracer.Traces(ctx) {
			return g.strongQuery(ctx, op, q, nil)
		}
		span := g.host.Tracer.StartSpan(ctx, "query", 0)
		res, err := g.strongQuery(ctx, op, q, span)
		span.End(spanOutcome(err), err)
		return res, err
	default:
		return none, notApplied(op, fmt.Errorf("unknown %v", consistency))
	}
}

// awaitState waits until the member has a state for a weak query.
func (g *Group[C, Q, R]) awaitState(ctx context.Context) error {
	// A collection also uses weak queries for its status and its writes, so it chooses which of them wait for other members.
	if isCollection := g.formats != nil; !isCollection {
		if err := g.host.AwaitFirstSync(ctx); err != nil {
			return err
		}
	}
	return g.host.Replay.Await(ctx, g.host.Done())
}

// strongQuery runs a linearizable query.
func (g *Group[C, Q, R]) strongQuery(ctx context.Context, op string, q Q, span *host.Span) (none Result[R], err error) {
	for {
		resets := g.adapter.resetCount()
		if err := g.awaitReadIndex(ctx, op, span); err != nil {
			return none, err
		}
		// The read index is valid only for the state machine that was current when it was confirmed. If the member was
		// reset since then, by a merge or a removal, it needs a new read index.
		res, ok, err := g.adapter.querySince(ctx, g.host.Done(), resets, q)
		if err != nil {
			return none, g.queryWaitError(op, err)
		}
		if ok && g.host.State().Fenced {
			return none, notApplied(op, ErrReplaced)
		}
		if ok {
			return res, nil
		}
	}
}

// queryWaitError returns the error for a query that stopped waiting for the state machine because of cause.
func (g *handle) queryWaitError(op string, cause error) error {
	if end := g.host.Err(); end != nil && sentinel.IsExactly(cause, ErrClosed) {
		cause = end
	}
	return g.annotateError(notApplied(op, cause))
}

// awaitReadIndex waits until the state machine has applied every command that was acknowledged before the call.
func (g *handle) awaitReadIndex(ctx context.Context, op string, span *host.Span) error {
	r := g.getRead()
	r.Span = span
	reusable, err := g.host.AwaitRead(ctx, r)
	if reusable {
		g.reads.Put(r)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, host.ErrUnconfirmed):
		return g.annotateError(&callError{op: op, outcome: ErrOffline})
	default:
		return g.annotateError(notApplied(op, err))
	}
}

// annotateError adds a note to a call error if the group is offline or the state machine is slow.
func (g *handle) annotateError(err error) error {
	e, ok := err.(*callError)
	if !ok {
		return err
	}
	if errors.Is(e.cause, ErrStuck) {
		return err // the cause already has the reason
	}
	if s := g.host.State(); !s.Online && s.Err == nil && s.Reason != "" {
		e.note = g.host.OfflineReason(s)
	} else {
		e.note = cmp.Or(g.host.DescribeSlowCalls(s), g.host.OverloadNote())
	}
	return e
}
