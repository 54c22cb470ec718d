package jobqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/node"
)

const (
	defaultPoolLease   = 30 * time.Second
	defaultGracePeriod = 25 * time.Second
	maxPoolWorkers     = 1 << 16
	// minReportWait is how long a pool waits for the result of a handler to be stored, even beyond the grace period.
	minReportWait = time.Second
)

func (p Pool) resolve() (Pool, error) {
	p.Workers, p.Lease = cmp.Or(p.Workers, 1), cmp.Or(p.Lease, defaultPoolLease)
	p.GracePeriod = cmp.Or(p.GracePeriod, defaultGracePeriod)
	switch {
	case p.Workers < 0 || p.Workers > maxPoolWorkers:
		return p, fault.NotApplied(fmt.Errorf("Pool.Workers %d is not between 1 and %d", p.Workers, maxPoolWorkers))
	case p.Timeout < 0:
		return p, fault.NotApplied(fmt.Errorf("Pool.Timeout %v is negative", p.Timeout))
	default:
		return p, engine.CheckLease(p.Lease)
	}
}

// RunPool implements Queue.
func (c *Claimer) RunPool(ctx context.Context, pool Pool, take TakeFunc) error {
	pool, err := pool.resolve()
	if err != nil {
		return err
	}
	if c.Collection.Local.TxnOf(ctx) != nil {
		return engine.Reject(c.Collection.Backend, errWorkersInTxn)
	}

	claimCtx, stopClaiming := context.WithCancel(ctx)
	defer stopClaiming()
	handlerCtx, stopHandlers := context.WithCancelCause(node.WithWork(context.WithoutCancel(ctx)))
	defer stopHandlers(nil)
	finish, ok := c.Collection.Local.Node.StartWork(stopClaiming, func() { stopHandlers(fault.ErrLost) })
	if !ok {
		return drainError(ctx)
	}
	defer finish()

	var workers sync.WaitGroup
	failure := make(chan error, 1)
	stop := func(err error) {
		if p, ok := errors.AsType[*panics.Panic](err); ok {
			p.Log(c.Logger, "a pool stops because of a panic outside its handler")
		}
		if claimCtx.Err() == nil {
			select {
			case failure <- err:
			default:
			}
			stopClaiming()
		}
	}
	for range pool.Workers {
		workers.Go(func() {
			panics.Handle(func() { stop(c.runWorker(claimCtx, handlerCtx, pool, take)) }, func(p *panics.Panic) { stop(p) })
		})
	}
	<-claimCtx.Done()
	grace := time.AfterFunc(pool.GracePeriod, func() { stopHandlers(fault.ErrPoolStopped) })
	defer grace.Stop()
	workers.Wait()
	close(failure)
	return cmp.Or(<-failure, drainError(ctx))
}

// drainError returns the result of a pool that was stopped by ctx, or otherwise by the shutdown of the node.
func drainError(ctx context.Context) error {
	if ctx.Err() != nil {
		return nil
	}
	return fault.NotApplied(groups.ErrClosed)
}

// runWorker runs one handler at a time until take fails. It claims the next job while the result of the previous job is
// in flight, so a worker needs one round trip per job.
func (c *Claimer) runWorker(claimCtx, handlerCtx context.Context, pool Pool, take TakeFunc) error {
	var previous pendingReport
	defer previous.wait(handlerCtx)
	for {
		j, handler, err := take(claimCtx, pool.Lease)
		if err != nil {
			return err
		}
		report := j.RunHandler(handlerCtx, pool.Timeout, handler)
		next := pendingReport{make(chan struct{}), time.Now()}
		previous.wait(handlerCtx)
		previous = next
		go func() {
			defer close(next.done)
			report()
		}()
	}
}

// pendingReport is the result of a handler while it is in flight. The zero value stands for no result.
type pendingReport struct {
	done       chan struct{}
	returnedAt time.Time
}

// wait waits until the result is reported, or until ctx is done and minReportWait has passed since the handler returned. The
// command in flight then continues until it times out or the handle is closed.
func (r *pendingReport) wait(ctx context.Context) {
	if r.done == nil {
		return
	}
	select {
	case <-r.done:
	case <-ctx.Done():
		select {
		case <-r.done:
		case <-time.After(minReportWait - time.Since(r.returnedAt)):
		}
	}
}

// Pool mirrors the type of package collections, which documents the fields.
type Pool struct {
	Workers     int
	Lease       time.Duration
	Timeout     time.Duration
	GracePeriod time.Duration
}

// scheduler is the state of one call of RunPeriodic.
type scheduler struct {
	schedule.Periodic
	claimer *Claimer
	build   func(tick time.Time) []Request
	// blocked is set while the queue has no room, so that only the first rejection is logged.
	blocked bool
	// registered is set once the queue has known the schedule.
	registered bool
	// start is the group's time at the first read of the latest tick.
	start time.Time
}

// RunPeriodic implements Queue.
func (c *Claimer) RunPeriodic(ctx context.Context, p schedule.Periodic, build func(time.Time) []Request) error {
	p, err := p.Resolve()
	if err != nil {
		return err
	}
	if c.Collection.Local.TxnOf(ctx) != nil {
		return engine.Reject(c.Collection.Backend, errWorkersInTxn)
	}
	s := &scheduler{Periodic: p, claimer: c, build: build}
	for err == nil && ctx.Err() == nil {
		var wait time.Duration
		if wait, err = s.step(ctx); fault.IsTransient(err) {
			wait, err = schedule.TickRetryDelay, nil
		}
		if err == nil && wait > 0 && !c.Collection.Backend.Sleep(ctx, wait) {
			err = c.Collection.Backend.Strong(ctx) // reports why the group has stopped
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// step enqueues the ticks that are due, and returns how long to wait before the next step.
func (s *scheduler) step(ctx context.Context) (time.Duration, error) {
	c := s.claimer.Collection
	lastTick := &exchange.ReadCounter{Counter: exchange.LatestTick, Name: s.Name}
	if err := c.Backend.Perform(ctx, lastTick, exchange.CallRead); err != nil {
		return 0, err
	}
	last := time.Unix(0, int64(lastTick.Value)).UTC()
	if s.registered && !lastTick.Found {
		s.claimer.Logger.Warn("the queue has forgotten a periodic schedule, for example because it has more than 4,096; ticks that were due are skipped", "schedule", s.Name)
	}
	s.registered = lastTick.Found
	now := time.Unix(0, c.Backend.Now()).UTC()
	if s.start.IsZero() {
		s.start = now
	}
	if !lastTick.Found {
		if schedule.LooksLikeTick(now) { // MovedTick would take the time of the registration for a tick
			return time.Millisecond, nil
		}
		_, _, err := c.Apply(ctx, c.Coder.Command(replica.Op{Act: replica.RegisterSchedule, Key: replica.Text(s.Name)}))
		return 0, err
	}
	if tick, moved := schedule.MovedTick(s.Schedule, last, s.start); moved {
		// The tick is recorded without a job, because a later start would otherwise take it for a missed tick.
		res, _, err := c.Apply(ctx, c.Coder.Command(replica.TickOp(s.Name, tick.UnixNano())))
		if err == nil && res.Problem == replica.None {
			s.claimer.Logger.Info("the schedule of a periodic job has changed; skipped its tick in the past", "schedule", s.Name, "tick", tick)
		}
		if fault.IsFull(err) {
			return engine.PollInterval, nil
		}
		return schedule.TickRetryDelay, err
	}
	ticks, skipped, err := schedule.DueTicks(s.Schedule, last, now, s.CatchUp)
	if err != nil {
		return 0, err
	}
	if len(ticks) == 0 {
		if next := s.Schedule.Next(last); next.After(now) {
			return min(next.Sub(now), time.Minute), nil // the group's clock may be corrected in the meantime
		}
		return time.Minute, nil
	}
	if err := c.PrepareWrite(ctx); err != nil {
		return 0, err
	}
	for i, tick := range ticks {
		ops, err := s.claimer.appendEnqueues([]replica.Op{replica.TickOp(s.Name, tick.UnixNano())}, s.build(tick))
		if err != nil {
			return 0, err
		}
		res, err := s.claimer.applyTick(ctx, c.Coder.Command(ops...))
		if res.Problem == replica.QueueFull {
			err = fault.ErrNoRoom
		}
		switch {
		case errors.Is(err, fault.ErrQueueFull), errors.Is(err, fault.ErrQuotaExceeded), errors.Is(err, fault.ErrDeadLetter), fault.IsFull(err):
			if !s.blocked {
				s.claimer.Logger.Warn("cannot enqueue a periodic job; retrying", "schedule", s.Name, "err", err)
			}
			s.blocked = true
			return engine.PollInterval, nil
		case err != nil:
			return 0, err
		case res.Problem != replica.None: // another process was faster, or the tick is not yet due
			return schedule.TickRetryDelay, nil
		case i == 0 && skipped:
			s.claimer.Logger.Warn("skipped missed ticks of a periodic job", "schedule", s.Name, "after", last, "before", tick)
		}
		s.blocked = false
	}
	return 0, nil
}
