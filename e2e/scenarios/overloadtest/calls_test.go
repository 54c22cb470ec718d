package overloadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// applyTime is the time that slowMachine needs for a command.
const applyTime = 10 * ms

type slowMachine struct{}

func (slowMachine) Signature() id.ID   { return id.Of("slow") }
func (slowMachine) Query(struct{}) int { return 0 }

func (slowMachine) Apply(_ groups.ApplyContext, pause time.Duration) int {
	time.Sleep(applyTime + pause)
	return 0
}

type slowGroup = groups.Group[time.Duration, struct{}, int]

// joinSlow starts a group with two more members than handles. It returns one of those two, and a call for each handle.
func joinSlow(l *lab, handles int, rtt, syncTime time.Duration) (first *slowGroup, calls []func(context.Context) error) {
	for i := range handles + 2 {
		n, disk := l.add(), slowdisk.New()
		l.servers, l.disks = append(l.servers, n), append(l.disks, disk)
		g := must(groups.Join(n, groups.OpenKey("g"), func() slowMachine { return slowMachine{} }, groups.ExpectMembers(3), groups.WithStorage(disk)))
		if i < 2 {
			first = g
			continue
		}
		must(g.Execute(l.ctx, 0))
		calls = append(calls, func(ctx context.Context) error {
			_, err := g.Execute(ctx, 0)
			return err
		})
	}
	for _, n := range l.servers[2:] {
		l.move(n, rtt)
	}
	l.setSync(syncTime)
	time.Sleep(20 * time.Second)
	return first, calls
}

// tally counts calls by their outcomes.
type tally struct{ succeeded, rejected, other atomic.Int64 }

func (c *tally) String() string {
	return fmt.Sprintf("%d succeeded, %d rejected, %d other", c.succeeded.Load(), c.rejected.Load(), c.other.Load())
}

// offerCalls starts calls at a rate per second for a duration. The result is complete one timeout later.
func offerCalls(l *lab, calls []func(context.Context) error, rate int, timeout, duration time.Duration) *tally {
	c := new(tally)
	for start, sent := time.Now(), 0; time.Since(start) < duration; time.Sleep(timeout / 100) {
		for ; float64(sent) < time.Since(start).Seconds()*float64(rate); sent++ {
			next := calls[sent%len(calls)]
			l.tasks.Go(func() {
				switch _, err := l.timed(timeout, next); {
				case err == nil:
					c.succeeded.Add(1)
				case errors.Is(err, groups.ErrNotApplied) && errors.Is(err, context.DeadlineExceeded):
					c.rejected.Add(1)
				default:
					c.other.Add(1)
				}
			})
		}
	}
	return c
}

// expectGoodput offers a percentage of the capacity, which is in calls per second, and then half of the capacity. It
// starts to count after warmUp timeouts.
func expectGoodput(t *testing.T, l *lab, calls []func(context.Context) error, capacity, percent, warmUp int, timeout time.Duration) {
	offerCalls(l, calls, capacity*percent/100, timeout, time.Duration(warmUp)*timeout)
	during := offerCalls(l, calls, capacity*percent/100, timeout, 6*timeout)
	offerCalls(l, calls, capacity/2, timeout, 2*timeout)
	after := offerCalls(l, calls, capacity/2, timeout, timeout)
	time.Sleep(timeout + time.Second)
	possible := int64(6 * timeout.Seconds() * float64(capacity))
	t.Logf("capacity %d: %v; afterward %v", possible, during, after)
	if during.succeeded.Load() < possible*8/10 || during.other.Load() > possible/5 {
		t.Error("want 80% of the capacity, and ErrNotApplied for the excess")
	}
	if after.rejected.Load()+after.other.Load() > 0 {
		t.Error("calls fail after the overload")
	}
}

func TestOverloadedStateMachine(t *testing.T) {
	for i, c := range []struct {
		handles, percent, warmUp int
		rtt, sync, timeout       time.Duration
	}{
		{1, 200, 4, 2 * ms, ms, 200 * ms},
		{8, 1000, 4, 2 * ms, ms, 200 * ms},
		{1, 1000, 4, 100 * ms, 20 * ms, 2 * time.Second},
		{8, 120, 7, 2 * ms, ms, 130 * ms},     // the first call times out only after five timeouts
		{1, 1000, 7, 800 * ms, ms, 2400 * ms}, // a third of the timeout passes before a command is committed
		{8, 200, 7, 800 * ms, time.Second, 9 * time.Second},
		{8, 1000, 7, 150 * ms, ms, time.Second}, // the commands in transit alone could use up the timeout
	} {
		simulate(t, fmt.Sprint(c.handles, c.percent, c.rtt), func(t *testing.T, l *lab) {
			if i > 0 {
				tier.Need(t, tier.CI, "needs many nodes or calls")
			}
			_, calls := joinSlow(l, c.handles, c.rtt, c.sync)
			var rejecting atomic.Pointer[mosaik.Network] // the member that has most recently rejected a call
			for i, call := range calls {
				calls[i] = func(ctx context.Context) error {
					err := call(ctx)
					if errors.Is(err, groups.ErrNotApplied) {
						rejecting.Store(l.servers[2+i])
					}
					return err
				}
			}
			expectGoodput(t, l, calls, int(time.Second/applyTime), c.percent, c.warmUp, c.timeout)
			if rejecting.Load() == nil {
				t.Fatal("no call was rejected")
			}
			if g := rejecting.Load().Status().Groups[0]; !slices.Contains(g.NoteCodes, status.CodeOverloaded) {
				t.Errorf("the status does not report the overload: %q", g.Notes)
			}
		})
	}
}

// Either member alone could use the whole capacity, but neither starves the other.
func TestOverloadedMembersGetSimilarShares(t *testing.T) {
	tier.Need(t, tier.CI, "makes 7,000 calls")
	simulate(t, "", func(t *testing.T, l *lab) {
		const timeout = time.Second
		_, calls := joinSlow(l, 2, 80*ms, ms)
		var first *tally
		var earlier sync.WaitGroup
		earlier.Go(func() {
			offerCalls(l, calls[:1], 200, timeout, 14*timeout)
			first = offerCalls(l, calls[:1], 200, timeout, 6*timeout)
		})
		time.Sleep(4 * timeout)
		offerCalls(l, calls[1:], 200, timeout, 10*timeout)
		second := offerCalls(l, calls[1:], 200, timeout, 6*timeout)
		earlier.Wait()
		time.Sleep(timeout)
		t.Logf("%v; %v", first, second)
		if min(first.succeeded.Load(), second.succeeded.Load()) < 150 {
			t.Error("want a quarter of the capacity for each member")
		}
	})
}

// The margin of a call grows with the commands of the late calls, not with their number.
func TestOverloadedByBatches(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		g, _ := joinSlow(l, 1, 2*ms, ms)
		batch := make([]time.Duration, 10)
		call := func(ctx context.Context) error {
			_, err := g.ExecuteMany(ctx, batch...)
			return err
		}
		expectGoodput(t, l, []func(context.Context) error{call}, int(time.Second/applyTime)/len(batch), 200, 4, 1050*ms)
	})
}

// A stall makes the first calls slow. The calls that have waited for room behind them are still in time.
func TestBurstBeyondWindowDuringStall(t *testing.T) {
	tier.Need(t, tier.CI, "makes 2,000 calls")
	simulate(t, "", func(t *testing.T, l *lab) {
		s := openGroup(l, 1)
		l.setSync(1500 * ms)
		time.AfterFunc(100*ms, func() { l.setSync(ms) })
		c := offerCalls(l, s.calls, 40_000, 2500*ms, 75*ms)
		time.Sleep(3 * time.Second)
		if c.rejected.Load()+c.other.Load() > 0 {
			t.Error(c)
		}
	})
}

// Calls that a plain queue would serve in time are not rejected.
func TestBacklogWithoutOverload(t *testing.T) {
	const timeout = 3 * time.Second
	for name, load := range map[string]func(*lab, *slowGroup, []func(context.Context) error) *tally{
		"near capacity": func(l *lab, _ *slowGroup, calls []func(context.Context) error) *tally {
			return offerCalls(l, calls, 95, 100*ms, timeout)
		},
		"burst": func(l *lab, _ *slowGroup, calls []func(context.Context) error) *tally {
			return offerCalls(l, calls, 1000, timeout, 310*ms)
		},
		"pause": func(l *lab, g *slowGroup, calls []func(context.Context) error) *tally {
			must(g.Feed(l.ctx, 2500*ms))
			return offerCalls(l, calls, 80, timeout, 2*timeout)
		},
		"election": func(l *lab, g *slowGroup, calls []func(context.Context) error) *tally {
			must(0, g.LeadershipTransfer(l.ctx, l.servers[1].ID()))
			l.kill(l.servers[1])
			return offerCalls(l, calls, 80, 2*timeout, 2*timeout)
		},
	} {
		simulate(t, name, func(t *testing.T, l *lab) {
			if name != "burst" {
				tier.Need(t, tier.CI, "is a variant of the burst")
			}
			g, calls := joinSlow(l, 1, 2*ms, ms)
			c := load(l, g, calls)
			l.tasks.Wait()
			if c.rejected.Load()+c.other.Load() > 0 {
				t.Error(c)
			}
		})
	}
}

// measureCapacity returns the calls per second that callers without deadlines achieve after a warm-up.
func measureCapacity(l *lab, calls []func(context.Context) error, duration time.Duration) int {
	var callers sync.WaitGroup
	var served atomic.Int64
	start := time.Now()
	for i := range 1200 * len(calls) {
		callers.Go(func() {
			for time.Since(start) < 2*duration && calls[i%len(calls)](l.ctx) == nil {
				served.Add(1)
			}
		})
	}
	defer callers.Wait()
	time.Sleep(duration)
	before := served.Load()
	time.Sleep(duration)
	return int(float64(served.Load()-before) / duration.Seconds())
}

// On a slow disk, the limits on the calls in flight are the bottleneck.
func TestOverloadedWrites(t *testing.T) {
	tier.Need(t, tier.CI, "makes 200,000 calls")
	const latency = 800 * ms
	for _, name := range []string{"replica", "client"} {
		simulate(t, name, func(t *testing.T, l *lab) {
			m := serve(l, "m", collections.NewMap[string, int])[0]
			n, put := l.servers[0], m.Put
			if name == "client" {
				n = l.add()
				put = must(collections.NewMapClient[string, int](n, "m")).Put
			}
			calls := []func(context.Context) error{func(ctx context.Context) error {
				_, err := put(ctx, "k", 1)
				return err
			}}
			must(0, calls[0](l.ctx))
			l.setSync(400 * ms)
			capacity := measureCapacity(l, calls, 3*latency)
			expectGoodput(t, l, calls, capacity, 250, 4, 3*latency)
			if s := fmt.Sprintf("%#v", n.Status()); !strings.Contains(s, "is overloaded") {
				t.Error("the status does not report the overload")
			}
		})
	}
}

// A client's link is the bottleneck, so far fewer writes than it may have in flight use up their timeout.
func TestOverloadedUplink(t *testing.T) {
	tier.Need(t, tier.CI, "makes 10,000 calls")
	for _, percent := range []int{200, 1000} {
		simulate(t, fmt.Sprint(percent), func(t *testing.T, l *lab) {
			s := openNarrowClient(l, 1)
			s.settle(l, 20*ms)
			s.setCost(10 * ms)
			expectGoodput(t, l, s.calls, 90, percent, 4*percent/100+4, 500*ms)
		})
	}
}

// A write that times out while an earlier write is being fenced still reports the outage.
func TestWriteAfterUnknownOutcomeReportsOutage(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		serve(l, "m", collections.NewMap[string, int])
		n := l.add()
		m := must(collections.NewMapClient[string, int](n, "m"))
		put := func(ctx context.Context) error {
			_, err := m.Put(ctx, "k", 1)
			return err
		}
		must(0, put(l.ctx))
		l.Isolate(n.ID())
		if _, err := l.timed(100*ms, put); !errors.Is(err, groups.ErrOutcomeUnknown) {
			t.Fatalf("the first write returned %v", err)
		}
		time.Sleep(time.Minute)
		_, err := l.timed(100*ms, put)
		for _, want := range []error{groups.ErrNotApplied, groups.ErrOffline, context.DeadlineExceeded} {
			if !errors.Is(err, want) {
				t.Errorf("error %v does not wrap %v", err, want)
			}
		}
	})
}

// During an outage, more writes than a client may have in flight fail as early as a single write.
func TestManyWritesFailTogetherInOutage(t *testing.T) {
	tier.Need(t, tier.CI, "simulates minutes of an outage")
	simulate(t, "", func(t *testing.T, l *lab) {
		serve(l, "m", collections.NewMap[string, int])
		n := l.add()
		m := must(collections.NewMapClient[string, int](n, "m"))
		put := func(ctx context.Context) error {
			_, err := m.Put(ctx, "k", 1)
			return err
		}
		must(0, put(l.ctx))
		l.Isolate(n.ID())
		time.Sleep(time.Minute)
		single, _ := l.timed(time.Hour, put)
		for range 1025 {
			l.tasks.Go(func() {
				if took, err := l.timed(time.Hour, put); took > single*3/2 || !errors.Is(err, groups.ErrOffline) {
					t.Errorf("error %v after %v, want ErrOffline after %v", err, took, single)
				}
			})
		}
		l.tasks.Wait()
	})
}

// A worker keeps its job although its handle has a backlog of writes that takes longer than the lease.
func TestLeaseSurvivesOverload(t *testing.T) {
	tier.Need(t, tier.CI, "makes 24,000 calls")
	for _, name := range []string{"replica", "client"} {
		simulate(t, name, func(t *testing.T, l *lab) {
			q := serve(l, "q", collections.NewPriorityQueue[int, string, int])[0]
			push, work := q.Push, q.RunPool
			if name == "client" {
				c := must(collections.NewPriorityQueueClient[int, string, int](l.add(), "q"))
				push, work = c.Push, c.RunPool
			}
			must(push(l.ctx, 0, "job", 0))
			ctx, stop := context.WithCancel(l.ctx)
			defer stop()
			err := work(ctx, collections.Pool{Workers: 1, Lease: 6 * time.Second}, func(ctx context.Context, _ *collections.Job[int, string, int]) error {
				defer stop()
				l.setSync(400 * ms)
				for range 12_000 {
					l.tasks.Go(func() { must(push(l.ctx, 0, "other", 0)) })
				}
				l.tasks.Wait()
				if err := context.Cause(ctx); err != nil {
					t.Errorf("the lease has ended: %v", err)
				}
				return nil
			})
			if ctx.Err() == nil {
				t.Errorf("RunPool has failed: %v", err)
			}
		})
	}
}
