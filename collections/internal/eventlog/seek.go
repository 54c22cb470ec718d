package eventlog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// skipLease is the lease of the jobs that a move claims in order to complete them. It limits their delay if the caller stops.
const skipLease = 30 * time.Second

// seekCursor moves a cursor to a position.
func (l *Log) seekCursor(ctx context.Context, name string, p logread.Position) (*exchange.Reply, error) {
	x, err := l.locateStart(ctx, p)
	if err != nil {
		return nil, err
	}
	return l.executeSeek(ctx, replica.SeekCursor, name, p, replica.SeekOp(replica.SeekCursor, name, x.At.Offset, x.Estimated))
}

// executeSeek executes the operations that move a consumer. An idempotency key identifies the request instead of the operations,
// because a repetition may resolve p differently or find the consumer in another state.
func (l *Log) executeSeek(ctx context.Context, act replica.Action, name string, p logread.Position, ops ...replica.Op) (*exchange.Reply, error) {
	id, err := engine.WriteIDOf(ctx)
	if err != nil {
		return nil, err
	}
	request := replica.NewCommand(0, replica.SeekOp(act, name+"\n"+p.String(), 0, false))
	cmd := replica.NewCommand(0, ops...)
	cmd.Identity = id.Identity(&request, 0)
	res, _, err := l.coll.Apply(ctx, cmd)
	return res, err
}

// PlanMove implements Workers.
func (w *workers) PlanMove(ctx context.Context, p logread.Position) (replica.Move, error) {
	if w.invalid != nil {
		return replica.Move{}, w.invalid
	}
	at, err := w.log.locateStart(ctx, p)
	if err != nil {
		return replica.Move{}, err
	}
	plan, err := w.plan(ctx, at.At.Offset)
	return plan.Move, err
}

// Move implements Workers.
func (w *workers) Move(ctx context.Context, p logread.Position) (replica.Move, error) {
	if _, err := w.create(ctx, p); err != nil {
		return replica.Move{}, err
	}
	at, err := w.log.locateStart(ctx, p)
	if err != nil {
		return replica.Move{}, err
	}
	plan, err := w.plan(ctx, at.At.Offset)
	if err != nil {
		return replica.Move{}, fault.AsNotApplied(err)
	}
	ops := []replica.Op{replica.SeekOp(replica.SeekWorkers, w.name, at.At.Offset, at.Estimated)}
	if !plan.Move.Restarts {
		if len(plan.Jobs) == 0 {
			return replica.Move{}, fault.Rejected(w.errCannotSkip(plan.Move.Skipped))
		}
		ops = w.skipOps(plan)
	}
	res, err := w.log.executeSeek(ctx, replica.SeekWorkers, w.name, p, ops...)
	switch {
	case err != nil:
		return replica.Move{}, err
	case plan.Move.Restarts && res.Replayed: // the plan is for the state after the first call
		return replica.Move{From: plan.Move.From, To: plan.Move.To}, nil
	case plan.Move.Restarts:
		return plan.Move, nil
	}
	if err := w.finishSkip(ctx, plan.Move.To, res); err != nil {
		return replica.Move{}, fmt.Errorf("collections: %w: the move may have skipped only some items: %v", groups.ErrOutcomeUnknown, err)
	}
	return plan.Move, nil
}

// plan reads the effect of a move to an offset.
func (w *workers) plan(ctx context.Context, to uint64) (*exchange.LogPlanMove, error) {
	x := &exchange.LogPlanMove{Name: w.name, To: max(to, 1)}
	err := w.log.call(ctx, x, exchange.CallRead)
	if exchange.IsUnsupported(err) {
		x.Move, err = w.planRestart(ctx, x.To)
	}
	return x, err
}

// planRestart derives a plan from the group's progress, for a member of v0.15. Such a member does not reveal the jobs, so planRestart
// fails if the move could have to keep some of them.
func (w *workers) planRestart(ctx context.Context, to uint64) (replica.Move, error) {
	x := new(exchange.LogInspect)
	if err := w.log.call(ctx, x, exchange.CallRead); err != nil {
		return replica.Move{}, err
	}
	log := &x.Info
	i := slices.IndexFunc(log.Workers, func(g exchange.WorkersInfo) bool { return g.Name == w.name })
	if i < 0 {
		return replica.Move{From: to, To: to, Restarts: true}, nil
	}
	g := &log.Workers[i]
	m := replica.Move{From: g.Offset, To: to, Restarts: true, Claims: g.Jobs.Taken, DeadLetters: g.Jobs.Failed}
	finishedFrom := func(offset uint64) uint64 { return max(log.Next-max(offset, log.Oldest), g.Lag) - g.Lag }
	switch {
	case to <= g.Offset:
		m.Repeated = finishedFrom(to)
	case finishedFrom(g.Offset) == 0 || to == log.Next:
		m.Skipped = g.Lag - min(log.Next-to, g.Lag)
	default:
		return m, fault.NotApplied(fmt.Errorf("%w: worker group %q has finished items after offset %d, which a member of v0.15 would deliver again; upgrade the members of the log first",
			groups.ErrUnsupportedByMember, w.name, g.Offset))
	}
	return m, nil
}

// skipOps returns the operations that complete the jobs of a plan. A job without a token must be claimed first, and so must the
// items that wait for a completed job. The same command claims them, so that no worker starts them.
func (w *workers) skipOps(plan *exchange.LogPlanMove) (ops []replica.Op) {
	unclaimed := plan.Move.Skipped
	for _, j := range plan.Jobs {
		ref := w.refOf(replica.ItemClaim{Offset: j.Offset, Token: j.Token})
		switch {
		case j.Token != 0:
			ops = append(ops, replica.CompleteOp(ref))
			unclaimed--
		case j.State != replica.JobReady:
			ops = append(ops, replica.Op{Act: replica.Retry, Key: replica.Text(ref.Key)})
		}
	}
	if unclaimed == 0 {
		return ops
	}
	leases := slices.Repeat([]time.Duration{skipLease}, int(min(unclaimed, uint64(len(plan.Jobs)))))
	return append(ops, replica.ClaimItemsOp(w.name, w.log.nodeName, &replica.ClaimRequest{Leases: leases}))
}

// maxIdleSkips limits the consecutive commands of a move that skip no item. Such a command has only claimed items, or has lost a
// race with a worker.
const maxIdleSkips = 8

// finishSkip continues a move after the result of its first skipOps, until the group has no open item before an offset.
func (w *workers) finishSkip(ctx context.Context, to uint64, res *exchange.Reply) error {
	for idle, previous := 0, uint64(0); ; idle++ {
		if err := w.releaseClaimsFrom(ctx, to, res); err != nil {
			return err
		}
		plan, err := w.plan(ctx, to)
		if err != nil || plan.Move.Skipped == 0 {
			return err
		}
		if plan.Move.Skipped != previous {
			idle, previous = 0, plan.Move.Skipped
		}
		if len(plan.Jobs) == 0 || idle == maxIdleSkips {
			return w.errCannotSkip(plan.Move.Skipped)
		}
		if res, _, err = w.log.coll.Apply(ctx, replica.NewCommand(0, w.skipOps(plan)...)); err != nil {
			return err
		}
	}
}

// releaseClaimsFrom returns the jobs from an offset on that skipOps has claimed. A claim cannot name its items, and takes the
// oldest ready ones.
func (w *workers) releaseClaimsFrom(ctx context.Context, offset uint64, res *exchange.Reply) error {
	if res.Token == 0 && res.Problem == replica.None { // the command has claimed nothing
		return nil
	}
	claims, err := w.claimsOf(res)
	var ops []replica.Op
	for _, c := range claims.Jobs {
		if c.Offset >= offset {
			ops = append(ops, replica.ReleaseUntriedOp(w.refOf(c), 0))
		}
	}
	if len(ops) > 0 {
		_, _, err = w.log.coll.Apply(ctx, replica.NewCommand(0, ops...))
	}
	return err
}

func (w *workers) errCannotSkip(n uint64) error {
	return fmt.Errorf("worker group %q cannot deliver %d of the items to skip, because they wait for a later item of their key or the group has too many dead letters; "+
		"move it again when that item is finished or the dead letters are purged", w.name, n)
}
