package overloadtest

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Once a disturbance is over, the control serves every call that a plain queue serves.
func TestNoEstimateOutlivesItsCause(t *testing.T) {
	const timeout = time.Second
	for _, c := range []struct {
		name    string
		rtt     time.Duration
		rate    int
		disturb func(*lab, service)
	}{
		{"two slow commands", 30 * ms, 200, func(l *lab, s service) {
			s.setCost(600 * ms)
			must(0, s.calls[0](l.ctx))
			must(0, s.calls[0](l.ctx))
			s.setCost(20 * time.Microsecond)
			time.Sleep(time.Minute)
		}},
		{"a slow phase", 40 * ms, 100, func(l *lab, s service) {
			s.setCost(400 * ms)
			offerCalls(l, s.calls[1:], 100, timeout, 3*timeout)
			s.setCost(5 * time.Microsecond)
			offerCalls(l, s.calls[1:], 100, timeout, timeout)
		}},
		{"a pause beside a bulk load", 2 * ms, 20, func(l *lab, s service) {
			s.setCost(10 * ms)
			for range 40 {
				l.every(time.Microsecond, func() { s.calls[0](l.ctx) })
			}
			offerCalls(l, s.calls[1:], 20, timeout, 2*timeout)
			s.setCost(800 * ms)
			time.AfterFunc(20*ms, func() { s.setCost(10 * ms) })
			offerCalls(l, s.calls[1:], 20, timeout, recoveryTimeouts*timeout)
		}},
	} {
		simulate(t, c.name, func(t *testing.T, l *lab) {
			if c.rtt != 30*ms {
				tier.Need(t, tier.CI, "is a variant of the slow commands")
			}
			s := openGroup(l, 2)
			s.settle(l, c.rtt)
			c.disturb(l, s)
			after := offerCalls(l, s.calls[1:], c.rate, timeout, 3*timeout)
			time.Sleep(3 * timeout)
			if after.rejected.Load()+after.other.Load() > 0 {
				t.Error(after)
			}
		})
	}
}

// Workers take turns on a key, whose holder sometimes stalls for a whole timeout. Each stall costs every worker at most one call.
func TestRareStallsOfLock(t *testing.T) {
	tier.Need(t, tier.CI, "makes thousands of calls")
	const workers, hold, timeout = 12, 20 * ms, time.Second
	simulate(t, "", func(t *testing.T, l *lab) {
		s := openLockClients(l, 1)
		s.setCost(hold)
		var failed atomic.Int64
		for range workers {
			l.every(hold, func() {
				if _, err := l.timed(timeout, s.calls[0]); err != nil {
					failed.Add(1)
				}
			})
		}
		for stall := range 12 {
			time.Sleep(2 * timeout)
			s.setCost(timeout)
			time.Sleep(timeout / 2)
			s.setCost(hold)
			time.Sleep(2 * timeout)
			if n := failed.Swap(0); n > workers {
				t.Errorf("stall %d has cost %d calls", stall, n)
			}
		}
	})
}

// Calls that the control has held back take effect in the order in which they were made, or not at all.
func TestHeldCallsKeepTheirOrder(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		g, _ := joinSlow(l, 1, 2*ms, ms)
		indexes := make([]groups.Index, 300)
		var calls sync.WaitGroup
		for i := range indexes {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(l.ctx, []time.Duration{200 * ms, 300 * ms, 200 * ms, time.Second}[i%4])
				defer cancel()
				if i%50 == 0 {
					ctx = l.ctx
				}
				if res, err := g.Execute(ctx, 0); err == nil {
					indexes[i] = res.Index
				}
			})
			time.Sleep(applyTime / 3)
		}
		calls.Wait()
		served := slices.DeleteFunc(indexes, func(i groups.Index) bool { return i == 0 })
		if !slices.IsSorted(served) || len(served) < 80 || len(served) > 250 {
			t.Errorf("the %d calls that were served have the indexes %v", len(served), served)
		}
	})
}

// Writes with too little time are no overload, although later writes must wait for their fences.
func TestHastyCallsBesideOthers(t *testing.T) {
	tier.Need(t, tier.CI, "makes 3,000 calls")
	simulate(t, "", func(t *testing.T, l *lab) {
		s := openMapClients(l, 1)
		s.settle(l, 40*ms)
		latency := must(l.timed(time.Minute, s.calls[0]))
		l.every(50*ms, func() { l.tasks.Go(func() { l.timed(latency/2, s.calls[0]) }) })
		c := offerCalls(l, s.calls, 100, 3*latency, 25*time.Second)
		time.Sleep(3 * latency)
		if c.rejected.Load()+c.other.Load() > c.succeeded.Load()/100 {
			t.Error(c)
		}
	})
}

// Slow commands make the cheap ones behind them seem slow. The calls that are held for that reason start later, and in order.
func TestWronglyHeldCallsStartInOrder(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		g, _ := joinSlow(l, 1, 2*ms, ms)
		for _, pause := range slices.Concat([]time.Duration{300 * ms, 300 * ms, 300 * ms}, make([]time.Duration, 10)) {
			l.tasks.Go(func() { must(g.Execute(l.ctx, pause)) })
			time.Sleep(10 * ms)
		}
		time.Sleep(550 * ms)
		indexes := make([]groups.Index, 4)
		for i := range indexes {
			l.tasks.Go(func() {
				ctx, cancel := context.WithTimeout(l.ctx, 2*time.Second)
				defer cancel()
				if i == len(indexes)-1 {
					ctx = l.ctx
				}
				res, _ := g.Execute(ctx, 0) // the index of a failed call is zero
				indexes[i] = res.Index
			})
			time.Sleep(10 * ms)
		}
		l.tasks.Wait()
		if !slices.IsSorted(indexes) || indexes[0] == 0 {
			t.Errorf("the calls have the indexes %v", indexes)
		}
	})
}

// A held call has its own deadline, so it does not fail with ErrOverloaded while a slow command exceeds the group's patience.
func TestHeldCallOutlastsPatience(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		g, calls := joinSlow(l, 1, 2*ms, ms)
		for _, pause := range []time.Duration{5 * time.Second, 5 * time.Second, 30 * time.Second} {
			must(g.Feed(l.ctx, pause))
			time.Sleep(100 * ms)
		}
		must(g.FeedMany(l.ctx, make([]time.Duration, 20)...))
		time.Sleep(11 * time.Second)
		if _, err := l.timed(time.Minute, calls[0]); err != nil {
			t.Error(err)
		}
	})
}
