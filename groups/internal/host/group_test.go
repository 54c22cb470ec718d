package host

import (
	"context"
	"encoding/binary"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Calls from many goroutines are all applied, in order per goroutine. Each call receives its own result, although Call
// objects are reused.
func TestCallsAreAppliedInOrder(t *testing.T) {
	t.Parallel()
	const senders, each = 32, 200
	m := &sumMachine{}
	g := newTestGroup(t, &fakeEngine{}, m, GroupConfig{MaxCalls: 8}) // so that most calls are queued
	results := make([][]uint64, senders)
	var wg sync.WaitGroup
	for s := range senders {
		wg.Go(func() {
			c := newTestCall("")
			for n := range each {
				c.Payload = binary.BigEndian.AppendUint64(nil, uint64(s))
				c.Payload = binary.BigEndian.AppendUint64(c.Payload, uint64(n))
				if reusable := g.Do(t.Context(), c); !reusable || c.Failure != 0 {
					t.Errorf("sender %d call %d: failure %d, reusable %v", s, n, c.Failure, reusable)
					return
				}
				results[s] = append(results[s], *c.Results.(*uint64))
				if c.First != *c.Results.(*uint64) {
					t.Errorf("index %d, but the result belongs to command %d", c.First, *c.Results.(*uint64))
				}
			}
		})
	}
	wg.Wait()
	if got, want := g.Progress.Applied(), core.Index(senders*each); got != want {
		t.Fatalf("applied %d commands, want %d", got, want)
	}
	next := make([]uint64, senders)
	for i := 0; i < len(m.log); i += 2 {
		if s, n := m.log[i], m.log[i+1]; n != next[s] {
			t.Fatalf("call %d of sender %d was applied, want call %d", n, s, next[s])
		}
		next[m.log[i]]++
	}
	for s, r := range results {
		for i := 1; i < len(r); i++ {
			if r[i] <= r[i-1] {
				t.Fatalf("results of sender %d decrease: %d after %d", s, r[i], r[i-1])
			}
		}
	}
}

// An idle group has no goroutine.
func TestIdleGroupHasNoGoroutine(t *testing.T) {
	t.Parallel()
	g := newTestGroup(t, &fakeEngine{}, &sumMachine{}, GroupConfig{})
	g.Do(t.Context(), newTestCall("x"))
	g.roles.wg.Wait() // returns only after the loop and the applier have exited
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mailbox.looping || g.applyQueue.applying {
		t.Fatalf("looping %v, applying %v while idle", g.mailbox.looping, g.applyQueue.applying)
	}
}

// A slow state machine does not block the engine.
func TestSlowStateMachineDoesNotBlockEngine(t *testing.T) {
	t.Parallel()
	hold := make(chan struct{})
	m := &sumMachine{hook: func(core.Item) { <-hold }}
	var flushes atomic.Int64
	e := &fakeEngine{before: func(*core.Output) { flushes.Add(1) }}
	g := newTestGroup(t, e, m, GroupConfig{})
	done := make(chan struct{})
	go func() { g.Do(context.Background(), newTestCall("x")); close(done) }()
	for flushes.Load() == 0 {
		runtime.Gosched()
	}
	before := flushes.Load()
	for flushes.Load() < before+10 {
		g.tickOrPark(0, false, new(bond.PulseBatch))
		runtime.Gosched()
	}
	select {
	case <-done:
		t.Fatal("the call returned before it was applied")
	default:
	}
	close(hold)
	<-done
}

func TestCancel(t *testing.T) {
	t.Parallel()
	never := func(int) int { return 0 }
	for _, tc := range []struct {
		name, payload string
		window        int
		fill          bool
		want          core.Failure
	}{
		{name: "before it was sent", payload: "x", window: 8, want: core.FailedCanceled},
		{name: "after it was sent", payload: "sent", window: 8, want: core.FailedUnknown},
		{name: "while it is queued", payload: "sent", window: 1, fill: true, want: core.FailedCanceled},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				g := newTestGroup(t, &fakeEngine{gate: never}, &sumMachine{}, GroupConfig{MaxCalls: tc.window})
				var other sync.WaitGroup
				if tc.fill {
					other.Go(func() { g.Do(context.Background(), newTestCall("first")) })
					synctest.Wait()
				}
				ctx, cancel := context.WithCancelCause(t.Context())
				reason := errors.New("enough")
				time.AfterFunc(10*time.Millisecond, func() { cancel(reason) })
				c := newTestCall(tc.payload)
				if g.Do(ctx, c) {
					t.Error("a canceled call must not be reused")
				}
				if c.Failure != tc.want || !errors.Is(c.Cause, reason) {
					t.Errorf("failure %d cause %v, want %d and the context's cause", c.Failure, c.Cause, tc.want)
				}
				g.stop(context.Background())
				other.Wait()
			})
		})
	}
}

func callsInFlight(g *Group) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mailbox.window.calls
}

// A call that is queued for Config.Patience fails as overloaded, but the call in flight does not.
func TestQueuedCallTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(t, &fakeEngine{gate: func(int) int { return 0 }}, &sumMachine{}, GroupConfig{
			MaxCalls: 1, Engine: core.Config{Patience: 3 * time.Second},
		})
		first, second := newTestCall("sent"), newTestCall("y")
		var wg sync.WaitGroup
		wg.Go(func() { g.Do(context.Background(), first) })
		synctest.Wait()
		wg.Go(func() { g.Do(context.Background(), second) })
		synctest.Wait()
		time.Sleep(2900 * time.Millisecond)
		g.tickOrPark(0, false, new(bond.PulseBatch))
		synctest.Wait()
		if second.completed.Load() {
			t.Fatal("the queued call failed too early")
		}
		time.Sleep(200 * time.Millisecond)
		g.tickOrPark(0, false, new(bond.PulseBatch))
		synctest.Wait()
		if !second.completed.Load() || second.Failure != core.FailedOverloaded {
			t.Fatalf("the queued call: completed %v, failure %d, want overloaded", second.completed.Load(), second.Failure)
		}
		if first.completed.Load() {
			t.Fatal("the driver failed a call in flight")
		}
		g.stop(context.Background())
		wg.Wait()
	})
}

// A queued call does not time out as long as earlier calls are being committed.
func TestQueuedCallWaitsWhileCallsCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const every = 2 * time.Second
		start := time.Now()
		committed := 0
		g := newTestGroup(t, &fakeEngine{gate: func(n int) int { // commits one call per interval
			n = min(n, int(time.Since(start)/every)-committed)
			if n > 0 {
				committed++
				return 1
			}
			return 0
		}}, &sumMachine{}, GroupConfig{MaxCalls: 1, Engine: core.Config{Patience: 3 * time.Second}})
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if c := newTestCall("x"); !g.Do(context.Background(), c) {
					t.Errorf("failure %d after %v", c.Failure, time.Since(start))
				}
			})
		}
		for range 5 * every / (100 * time.Millisecond) {
			time.Sleep(100 * time.Millisecond)
			g.tickOrPark(0, false, new(bond.PulseBatch))
			synctest.Wait()
		}
		wg.Wait()
	})
}

// Completed calls that the engine's session still holds count toward the window, so the next call waits for room.
func TestDetachedCallsCountTowardWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held := core.Load{Calls: 2}
		g := newTestGroup(t, &fakeEngine{before: func(out *core.Output) { out.Detached = held }}, &sumMachine{}, GroupConfig{MaxCalls: 2})
		g.tickOrPark(0, false, new(bond.PulseBatch))
		synctest.Wait()
		c := newTestCall("x")
		var wg sync.WaitGroup
		wg.Go(func() { g.Do(context.Background(), c) })
		synctest.Wait()
		if c.completed.Load() || queuedCalls(g) != 1 {
			t.Fatalf("the call is not queued: completed %v, failure %d", c.completed.Load(), c.Failure)
		}
		held.Calls = 1
		g.tickOrPark(0, false, new(bond.PulseBatch))
		wg.Wait()
		if c.Failure != 0 {
			t.Errorf("failure %d", c.Failure)
		}
	})
}

// A panic in the state machine stops the group, and all pending calls fail with that panic as their cause.
func TestPanicInApply(t *testing.T) {
	t.Parallel()
	m := &sumMachine{}
	m.hook = func(it core.Item) {
		if string(it.Payload) == "poison" {
			panic("bad command")
		}
	}
	release := make(chan struct{})
	e := &fakeEngine{gate: func(n int) int {
		select {
		case <-release:
			return n
		default:
			return 0
		}
	}}
	g := newTestGroup(t, e, m, GroupConfig{MaxCalls: 3})
	calls := []*Call{newTestCall("a"), newTestCall("poison"), newTestCall("b"), newTestCall("queued")}
	var wg sync.WaitGroup
	for i, c := range calls {
		wg.Go(func() { g.Do(context.Background(), c) })
		for callsInFlight(g)+queuedCalls(g) < i+1 {
			runtime.Gosched()
		}
	}
	close(release)
	g.tickOrPark(0, false, new(bond.PulseBatch))
	wg.Wait()
	if calls[0].Failure != 0 || g.Progress.Applied() != 1 {
		t.Errorf("the call before the poison: failure %d, %d commands applied", calls[0].Failure, g.Progress.Applied())
	}
	for i, c := range calls[1:] {
		var p *testPanic
		if c.Failure == 0 || !errors.As(c.Cause, &p) || p.value != "bad command" || p.at != 2 {
			t.Errorf("call %d: failure %d cause %v, want the panic", i, c.Failure, c.Cause)
		}
	}
	// it may have been admitted after the first call
	if got := calls[3].Failure; got != core.FailedClosed && got != core.FailedUnknown {
		t.Errorf("the queued call: failure %d, want closed or unknown", got)
	}
	if got := calls[2].Failure; got != core.FailedUnknown {
		t.Errorf("the call after the poison: failure %d, want unknown", got)
	}
	<-g.done
	if s := g.State(); s.Err == nil || s.Online || s.Reason == "" {
		t.Errorf("state after the failure: %+v", s)
	}
	late := newTestCall("late")
	g.Do(context.Background(), late)
	if late.Failure != core.FailedClosed || late.Cause == nil {
		t.Errorf("a late call: failure %d, cause %v", late.Failure, late.Cause)
	}
}

func queuedCalls(g *Group) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mailbox.window.queue.Len()
}

// After runtime.Goexit in Apply, Close and Join must not mistake a slow store for a busy state machine.
func TestGoexitEndsApplier(t *testing.T) {
	t.Parallel()
	g := newTestGroup(t, &fakeEngine{}, &sumMachine{hook: func(core.Item) { runtime.Goexit() }}, GroupConfig{})
	g.Do(t.Context(), newTestCall("x"))
	g.roles.wg.Wait()
	if g.Err() == nil || g.applyPending() {
		t.Errorf("got error %v and a pending Apply %v, want a failed and idle group", g.Err(), g.applyPending())
	}
}

// A panic or a fatal error in the engine stops the group.
func TestEngineFailure(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken invariant")
	for name, before := range map[string]func(*core.Output){
		"panic": func(*core.Output) { panic(broken) },
		"fatal": func(out *core.Output) { out.Fatal = broken },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newTestGroup(t, &fakeEngine{before: before, gate: func(int) int { return 0 }}, &sumMachine{}, GroupConfig{})
			c := newTestCall("x")
			g.Do(context.Background(), c)
			if c.Failure != core.FailedUnknown || c.Cause == nil {
				t.Fatalf("failure %d, cause %v", c.Failure, c.Cause)
			}
			if _, err := g.AwaitRead(context.Background(), NewRead()); err == nil {
				t.Fatal("a read succeeded on a failed group")
			}
		})
	}
}

// stop applies the committed calls before it returns, and fails the other calls.
func TestStop(t *testing.T) {
	t.Parallel()
	hold := make(chan struct{})
	m := &sumMachine{hook: func(core.Item) { <-hold }}
	var gate atomic.Int64
	gate.Store(2)
	e := &fakeEngine{gate: func(n int) int { return min(n, int(gate.Swap(0))) }}
	g := newTestGroup(t, e, m, GroupConfig{})
	calls := []*Call{newTestCall("a"), newTestCall("b"), newTestCall("c")}
	var wg sync.WaitGroup
	g.mu.Lock() // so that all calls share one flush
	for _, c := range calls {
		wg.Go(func() { g.Do(context.Background(), c) })
	}
	g.mu.Unlock()
	for callsInFlight(g) < 3 {
		runtime.Gosched()
	}
	stopped := make(chan struct{})
	go func() { g.stop(context.Background()); close(stopped) }()
	gate.Store(2)
	close(hold)
	<-stopped
	wg.Wait()
	applied, failed := 0, 0
	for _, c := range calls {
		if c.Failure == 0 {
			applied++
		} else if c.Failure == core.FailedClosed {
			failed++
		}
	}
	if applied+failed != 3 || core.Index(applied) != g.Progress.Applied() {
		t.Fatalf("%d calls succeeded and %d failed as closed, %d commands were applied", applied, failed, g.Progress.Applied())
	}
	g.stop(context.Background()) // a second stop is harmless
}

// A strong read waits until its read index is applied.
func TestReadWaitsForApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hold := make(chan struct{})
		started := make(chan struct{})
		m := &sumMachine{hook: func(core.Item) { close(started); <-hold }}
		g := newTestGroup(t, &fakeEngine{}, m, GroupConfig{})
		go g.Do(context.Background(), newTestCall("x"))
		<-started
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		if reusable, err := g.AwaitRead(ctx, NewRead()); !errors.Is(err, context.DeadlineExceeded) || reusable {
			t.Fatalf("read before apply: %v, reusable %v", err, reusable)
		}
		done := make(chan error)
		go func() { _, err := g.AwaitRead(context.Background(), NewRead()); done <- err }()
		close(hold)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if g.Progress.Applied() != 1 {
			t.Fatalf("applied %d after the read", g.Progress.Applied())
		}
	})
}

// A peer with too many unread messages blocks only its own reader.
func TestReceiveBackpressure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stuck := make(chan struct{})
		inside := make(chan struct{})
		var once sync.Once
		e := &fakeEngine{before: func(*core.Output) { once.Do(func() { close(inside); <-stuck }) }}
		g := newTestGroup(t, e, &sumMachine{}, GroupConfig{})
		a, b := new(bond.Bond), new(bond.Bond)
		g.tickOrPark(0, false, new(bond.PulseBatch))
		<-inside
		var wg sync.WaitGroup
		var third atomic.Bool
		wg.Go(func() {
			g.Receive(a, []wire.Message{nil}, maxUnreadBytes-1)
			g.Receive(a, []wire.Message{nil}, 2) // the limit is not reached yet
			g.Receive(a, []wire.Message{nil}, 1)
			third.Store(true)
		})
		synctest.Wait()
		if third.Load() {
			t.Fatal("the reader was not blocked")
		}
		g.Receive(b, []wire.Message{nil}, 1) // another peer is not blocked
		g.terminate(ErrClosed)               // stopping the group unblocks the reader
		wg.Wait()
		close(stuck)
	})
}

func TestWaitApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newTestGroup(t, &fakeEngine{}, &sumMachine{}, GroupConfig{})
		reached := make(chan error, 1)
		go func() { reached <- g.Progress.WaitApplied(context.Background(), nil, 2) }()
		g.Do(t.Context(), newTestCall("a"))
		select {
		case err := <-reached:
			t.Fatalf("returned at index 1: %v", err)
		default:
		}
		g.Do(t.Context(), newTestCall("b"))
		if err := <-reached; err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := g.Progress.WaitApplied(ctx, nil, 9); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		if n := len(g.Progress.waiters); n != 0 {
			t.Fatalf("%d waiters were leaked", n)
		}
	})
}

// A subscriber that falls behind receives the newest events and the number of dropped events.
func TestEventsLag(t *testing.T) {
	t.Parallel()
	g := newTestGroup(t, &fakeEngine{}, &sumMachine{}, GroupConfig{})
	evs := g.Events.Subscribe(t.Context(), nil)
	const extra = 10
	for range maxQueuedEvents + extra {
		g.Events.emit(Event{Kind: BondUp})
	}
	g.stop(context.Background())
	var got []Event
	for ev := range evs {
		got = append(got, ev)
	}
	// The final event displaces one more event.
	if len(got) != maxQueuedEvents+1 || got[0].Kind != Lagged || got[0].Missed != extra+1 {
		t.Fatalf("%d events, the first is %+v", len(got), got[0])
	}
	if last := got[len(got)-1]; last.Kind != GroupEnded {
		t.Fatalf("the last event is %v", last.Kind)
	}
}

// The state is updated before a caller receives the corresponding response, failure or event.
func TestStateIsPublishedBeforeResults(t *testing.T) {
	t.Parallel()
	var term atomic.Uint64
	e := &fakeEngine{gate: func(int) int { return 0 }}
	e.before = func(out *core.Output) {
		for _, c := range e.calls {
			out.Failed = append(out.Failed, core.Failed{Call: c, Reason: core.FailedOffline})
		}
		e.calls = nil
		if len(out.Failed)+len(out.Responses) > 0 {
			e.status = &core.Status{Term: term.Load()}
			out.Events = []core.Event{{Kind: core.EventQuorumLost}}
		}
	}
	g := newTestGroup(t, e, &sumMachine{}, GroupConfig{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var heard atomic.Uint64 // lowest term in the state at any event
	heard.Store(1 << 60)
	events := g.Events.Subscribe(ctx, nil)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range events {
			heard.Store(min(heard.Load(), g.State().Term))
		}
	})
	for n := uint64(1); n <= 2000; n++ {
		term.Store(n)
		if n%2 == 0 {
			g.Do(t.Context(), newTestCall("x"))
		} else {
			g.Request(t.Context(), nil, &core.Request{Kind: core.RequestTransfer})
		}
		if got := g.State().Term; got != n {
			t.Fatalf("after the outcome of term %d the state shows term %d", n, got)
		}
	}
	cancel()
	wg.Wait()
	if heard.Load() == 0 {
		t.Error("an event was emitted before its state was published")
	}
}
