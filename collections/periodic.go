package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/input"
)

// Periodic configures [PriorityQueue.RunPeriodic].
type Periodic struct {
	// Name identifies the schedule within the queue, which stores the latest tick under it. It is required, and may have
	// up to 256 bytes. A queue remembers the 4,096 names with the most recent ticks, and RunPeriodic
	// logs a warning if its name is displaced.
	Name string
	// Schedule defines the ticks. It is required.
	Schedule Schedule
	// CatchUp limits how many overdue ticks are enqueued after a time in which no node could enqueue them. The latest
	// ones are enqueued, oldest first, and the others are skipped with a warning. The default is 1, and the maximum is
	// 100,000.
	CatchUp int
}

const (
	maxScheduleName = 256
	maxCatchUp      = 100_000
	// maxTickBurst is the number of ticks by which a schedule may exceed one tick per minInterval.
	maxTickBurst = 1000
	// tickRetryDelay is the delay before a rejected tick is sent again. The leader rejects a tick that is not yet due by
	// its own clock.
	tickRetryDelay = 5 * time.Millisecond
)

func (p Periodic) resolve() (Periodic, error) {
	p.Name, p.CatchUp = input.Text(p.Name), cmp.Or(p.CatchUp, 1)
	interval, isInterval := p.Schedule.(intervalSchedule)
	var err error
	switch {
	case p.Name == "" || len(p.Name) > maxScheduleName:
		err = fmt.Errorf("Periodic.Name must have 1 to %d bytes", maxScheduleName)
	case p.Schedule == nil:
		err = errors.New("Periodic.Schedule is nil")
	case isInterval && time.Duration(interval) < minInterval:
		err = fmt.Errorf("the interval %v is shorter than %v", time.Duration(interval), minInterval)
	case p.CatchUp < 0 || p.CatchUp > maxCatchUp:
		err = fmt.Errorf("Periodic.CatchUp %d is not between 1 and %d", p.CatchUp, maxCatchUp)
	}
	return p, notApplied(err)
}

// RunPeriodic enqueues a job at each tick of a schedule until ctx is done, and then returns nil. It makes the queue
// managed; see [PriorityQueue].
//
// Run it with the same configuration in any number of processes. The queue records each tick in the same atomic write
// as its job, so each tick is enqueued exactly once, as long as one of the processes can reach the queue. Ticks are
// measured on the group's clock, and the first is the one after the name was first used.
//
// build returns the job for a tick. Several processes may call it for the same tick, so it must have no side effects.
// Include the tick in the key to run every tick, or use a fixed key with Unique to skip ticks while the previous job is
// unfinished.
//
// RunPeriodic waits while the queue is offline, full or over its quota. It returns an error if the configuration is
// invalid, if a job cannot be encoded, if the queue cannot become managed, or if the handle is closed.
func (q *PriorityQueue[P, K, V]) RunPeriodic(ctx context.Context, periodic Periodic, build func(tick time.Time) JobSpec[P, K, V]) error {
	if build == nil {
		return notApplied(errors.New("the function that builds the job is nil"))
	}
	return q.jobs.runPeriodic(ctx, periodic, func(tick time.Time) []jobRequest {
		return jobRequests([]JobSpec[P, K, V]{build(tick)})
	})
}

// scheduler is the state of one call of RunPeriodic.
type scheduler struct {
	Periodic
	claimer *claimer
	build   func(tick time.Time) []jobRequest
	// blocked is set while the queue has no room, so that only the first rejection is logged.
	blocked bool
	// registered is set once the queue has known the schedule.
	registered bool
}

// runPeriodic implements jobCore.
func (c *claimer) runPeriodic(ctx context.Context, p Periodic, build func(time.Time) []jobRequest) error {
	p, err := p.resolve()
	if err != nil {
		return err
	}
	if dependsOnHost(p.Schedule) {
		c.logger.Warn("a periodic job uses time.Local, so processes in different time zones enqueue different ticks; pass a named location to Cron", "schedule", p.Name)
	}
	s := &scheduler{Periodic: p, claimer: c, build: build}
	for err = c.activate(ctx); err == nil && ctx.Err() == nil; {
		var wait time.Duration
		if wait, err = s.step(ctx); isTransient(err) {
			wait, err = tickRetryDelay, nil
		}
		if err == nil && wait > 0 && !c.coll.backend.sleep(ctx, wait) {
			err = c.coll.backend.strong(ctx) // reports why the group has stopped
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// step enqueues the ticks that are due, and returns how long to wait before the next step.
func (s *scheduler) step(ctx context.Context) (time.Duration, error) {
	c := s.claimer.coll
	lastTick := &counterExchange{counter: latestTick, name: s.Name}
	if err := c.backend.perform(ctx, lastTick, callRead); err != nil {
		return 0, err
	}
	last := time.Unix(0, int64(lastTick.value)).UTC()
	if s.registered && !lastTick.found {
		s.claimer.logger.Warn("the queue has forgotten a periodic schedule, for example because it has more than 4,096; ticks that were due are skipped", "schedule", s.Name)
	}
	s.registered = lastTick.found
	if !lastTick.found {
		_, _, err := c.backend.apply(ctx, c.command(replica.Op{Act: replica.RegisterSchedule, Key: replica.Text(s.Name)}))
		return 0, err
	}
	now := time.Unix(0, c.backend.now()).UTC()
	ticks, skipped, err := dueTicks(s.Schedule, last, now, s.CatchUp)
	if err != nil {
		return 0, err
	}
	if len(ticks) == 0 {
		if next := s.Schedule.Next(last); next.After(now) {
			return min(next.Sub(now), time.Minute), nil // the group's clock may be corrected in the meantime
		}
		return time.Minute, nil
	}
	for i, tick := range ticks {
		ops, err := s.claimer.appendEnqueues([]replica.Op{replica.TickOp(s.Name, tick.UnixNano())}, s.build(tick))
		if err != nil {
			return 0, err
		}
		res, _, err := c.backend.apply(ctx, c.command(ops...))
		if res.Problem == replica.QueueFull {
			err = errNoRoom
		}
		switch {
		case errors.Is(err, ErrQueueFull), errors.Is(err, ErrQuotaExceeded), errors.Is(err, ErrDiskFull):
			if !s.blocked {
				s.claimer.logger.Warn("cannot enqueue a periodic job; retrying", "schedule", s.Name, "err", err)
			}
			s.blocked = true
			return pollInterval, nil
		case err != nil:
			return 0, err
		case res.Problem != replica.None: // another process was faster, or the tick is not yet due
			return tickRetryDelay, nil
		case i == 0 && skipped:
			s.claimer.logger.Warn("skipped missed ticks of a periodic job", "schedule", s.Name, "after", last, "before", tick)
		}
		s.blocked = false
	}
	return 0, nil
}

// dueTicks returns the latest ticks in the interval (last, now], at most limit of them, and whether it left out earlier
// ones. It searches backwards from now in growing windows, so a long outage does not make it enumerate every tick.
func dueTicks(s Schedule, last, now time.Time, limit int) (ticks []time.Time, skipped bool, err error) {
	for window := time.Second; ; window *= 2 {
		from, complete := now.Add(-window), window >= now.Sub(last) || window > math.MaxInt64/4
		if complete {
			from = last
		}
		ticks = ticks[:0]
		allowed := int64(now.Sub(from)/minInterval) + maxTickBurst
		for tick := s.Next(from); tick.After(from) && !tick.After(now); from, tick = tick, s.Next(tick) {
			allowed--
			if allowed < 0 {
				return nil, false, notApplied(fmt.Errorf("the schedule has more than one tick per %v", minInterval))
			}
			ticks = append(ticks, tick)
			if len(ticks) > limit+1 {
				ticks = ticks[1:]
			}
		}
		if complete || len(ticks) > limit {
			return ticks[max(len(ticks)-limit, 0):], len(ticks) > limit, nil
		}
	}
}
