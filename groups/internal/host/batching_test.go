package host

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"
)

// Calls that arrive while the loop yields join the current batch.
func TestCallsShareBatch(t *testing.T) {
	t.Parallel()
	rounds := make(chan int, 8)
	e := &fakeEngine{gate: func(waiting int) int {
		if waiting > 0 {
			rounds <- waiting
		}
		return waiting
	}}
	g := newTestGroup(t, e, &sumMachine{}, GroupConfig{})
	var callers sync.WaitGroup
	g.batcher.callers.Add(1) // simulates a second caller
	g.batcher.yield = sync.OnceFunc(func() {
		callers.Go(func() { g.Do(context.Background(), newTestCall("second")) })
		for callsInFlight(g) < 2 {
			runtime.Gosched()
		}
	})
	g.Do(t.Context(), newTestCall("first"))
	callers.Wait()
	if got := <-rounds; got != 2 {
		t.Errorf("the first batch had %d calls, want 2", got)
	}
	g.batcher.callers.Add(-1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	g.Do(ctx, newTestCall("cancelled"))
	g.AwaitRead(ctx, NewRead())
	if got := g.batcher.callers.Load(); got != 0 {
		t.Errorf("%d callers are counted after all have returned", got)
	}
}

// The loop does not yield for a single caller, and yields rarely if yields are slow.
func TestSlowYieldsTriggerBackoff(t *testing.T) {
	t.Parallel()
	var clock, takes time.Duration
	yields := 0
	g := batcher{now: func() time.Duration { return clock }, yield: func() { yields++; clock += takes }}
	rounds := func(callers int32, took time.Duration) int {
		g.callers.Store(callers)
		yields, takes = 0, took
		for end := clock + 10*time.Second; clock < end; clock += 100 * time.Microsecond {
			g.maybeYield()
		}
		return yields
	}
	if got := rounds(1, time.Microsecond); got != 0 {
		t.Errorf("%d yields for one caller", got)
	}
	if got := rounds(2, 100*time.Microsecond); got != 50_000 {
		t.Errorf("%d yields in 50,000 rounds", got)
	}
	if got := rounds(2, 10*time.Millisecond); got < 5 || got > 11 {
		t.Errorf("%d yields of 10 ms in 10 s, want 1%% of the time", got)
	}
	if got := rounds(2, 100*time.Microsecond); got < 40_000 {
		t.Errorf("%d yields after the processors are free again", got)
	}
}

// An occasional long yield, such as during garbage collection, does not trigger the backoff.
func TestSingleSlowYieldIsTolerated(t *testing.T) {
	t.Parallel()
	var clock time.Duration
	yields := 0
	g := batcher{now: func() time.Duration { return clock }}
	g.yield = func() {
		yields++
		if yields%100 == 0 {
			clock += 3 * time.Millisecond
		}
	}
	g.callers.Store(16)
	for range 1000 {
		g.maybeYield()
	}
	if yields != 1000 {
		t.Errorf("%d yields in 1,000 rounds", yields)
	}
}
