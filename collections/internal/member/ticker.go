package member

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
)

const (
	// minTickGrace and graceRoundTrips make up the time for which other members wait for the leader to enqueue a tick. The leader
	// may have to finish the previous tick, and then needs a read, a commit and a message to the member.
	minTickGrace    = 500 * time.Millisecond
	graceRoundTrips = 5
	// tickLookahead is how long before its tick a schedule gets a goroutine. It exceeds the interval between two updates, so that
	// no tick has to wake the maintainer, which reads all schedules.
	tickLookahead = 2 * engine.PollInterval
	// zoneGrace is how long a member that lacks a time zone waits for other members, before it counts a schedule as blocked.
	// It allows for an election.
	zoneGrace = time.Minute
)

// scheduleTicker enqueues the ticks of a queue's stored schedules for a maintainer. Each schedule whose tick is near has its own
// goroutine, so none waits for the commits of another. replica.MaxStoredSchedules limits their number.
type scheduleTicker struct {
	coll   *member
	logger *slog.Logger
	// runners holds the schedules of the latest update by name.
	runners map[string]*tickRunner
	running sync.WaitGroup
}

// skippingSchedules describes the schedules of a queue that keep skipping their ticks; see schedule.KeepsSkipping.
type skippingSchedules struct {
	count int
	since int64 // when the oldest of their unfinished jobs was enqueued, in Unix nanoseconds
}

// update starts the schedules whose tick is near, and reports the problems of all. Call it every engine.PollInterval, after a
// replica.ScheduleEvent, and when the member becomes the leader.
func (t *scheduleTicker) update() {
	var stored []replica.StoredSchedule
	var unfinished []int64 // for each schedule, the result of UnfinishedSince
	now, grace := t.coll.Now(), t.grace()
	t.coll.inspect(func(m *stateMachine) {
		q := m.data.Queue()
		stored = slices.AppendSeq(make([]replica.StoredSchedule, 0, len(t.runners)), q.Schedules())
		unfinished = make([]int64, len(stored))
		for i := range stored {
			if stored[i].Unique {
				unfinished[i] = q.UnfinishedSince(stored[i].Key, now)
			}
		}
	})
	previous := t.runners
	t.runners = make(map[string]*tickRunner, len(stored))
	var blocked int64
	skipping := new(skippingSchedules)
	byKey := make(map[string][]*tickRunner)
	for i := range stored {
		s := &stored[i]
		r := previous[s.Name]
		if r != nil && r.timing == s.Timing {
			delete(previous, s.Name)
		} else {
			r = newTickRunner(t, s)
		}
		t.runners[s.Name] = r
		if s.Paused {
			continue
		}
		if !s.Unique && r.ticks != nil {
			earlier := byKey[s.Key]
			r.earlier.Store(&earlier)
			byKey[s.Key] = append(earlier, r)
		} else {
			r.earlier.Store(nil)
		}
		r.resume(s, now, grace)
		if r.isBlocked(s, now) {
			blocked++
		}
		if r.ticks != nil && schedule.KeepsSkipping(r.ticks, s, unfinished[i]) {
			skipping.count++
			skipping.since = min(cmp.Or(skipping.since, unfinished[i]), unfinished[i])
		}
	}
	for _, obsolete := range previous {
		obsolete.cancel()
	}
	t.warnOfSharedKeys(stored)
	t.coll.instance.metrics.blockedSchedules.Store(blocked)
	t.coll.instance.metrics.skippingSchedules.Store(skipping)
}

// stop forgets all schedules, and waits for their goroutines. The ticker can be updated again.
func (t *scheduleTicker) stop() {
	if t.runners != nil {
		t.coll.instance.metrics.blockedSchedules.Store(0)
		t.coll.instance.metrics.skippingSchedules.Store(nil)
	}
	for _, r := range t.runners {
		r.cancel()
	}
	t.runners = nil
	t.running.Wait()
}

// start runs f in a goroutine that stop waits for, and returns the function that cancels it.
func (t *scheduleTicker) start(f func(context.Context)) context.CancelFunc {
	ctx, cancel := context.WithCancel(t.coll.Lifetime.Context)
	t.running.Go(func() {
		defer cancel()
		f(ctx)
	})
	return cancel
}

// grace returns how long this member leaves a due tick to the leader.
func (t *scheduleTicker) grace() time.Duration {
	if t.coll.group.IsLeader() {
		return 0
	}
	var slowest time.Duration // even a nearby leader may need a distant voter for its quorum
	for _, m := range t.coll.group.Members() {
		if rtt, ok := t.coll.instance.Node.Host.RTT(m.Peer); ok && m.Voter {
			slowest = max(slowest, rtt)
		}
	}
	return min(minTickGrace+graceRoundTrips*slowest, outageAfter/2) // a takeover must not look like an outage
}

// warnOfSharedKeys logs the schedules that share a unique key.
func (t *scheduleTicker) warnOfSharedKeys(stored []replica.StoredSchedule) {
	owners := make(map[string]string)
	for _, s := range stored {
		if !s.Unique || s.Paused {
			continue
		}
		if other, r := owners[s.Key], t.runners[s.Name]; other != "" && !r.warnedOfKey {
			r.warnedOfKey = true
			t.logger.Warn("two schedules have the same unique key, so each skips its ticks while the other's job is unfinished", "schedule", s.Name, "other", other)
		}
		owners[s.Key] = s.Name
	}
}
