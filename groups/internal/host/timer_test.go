package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// The timer fires at the latest deadline and ignores earlier deadlines.
func TestWakeTimerFiresAtLatestDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		now := func() time.Duration { return time.Since(start) }
		var woken []time.Duration
		a := wakeTimer{now: now, wake: func() { woken = append(woken, now()) }}
		expect := func(what string, want ...time.Duration) {
			t.Helper()
			time.Sleep(time.Second)
			synctest.Wait()
			if len(woken) != len(want) || len(want) > 0 && woken[0] != want[0] {
				t.Errorf("%s: woken at %v, want %v", what, woken, want)
			}
			woken = nil
		}
		a.set(time.Millisecond)
		expect("once", time.Millisecond)
		at := now()
		a.set(at + 2*time.Millisecond)
		a.set(0)
		expect("cleared")
		at = now()
		a.set(at + 2*time.Millisecond)
		a.set(0)
		time.Sleep(time.Millisecond)
		a.set(at + 5*time.Millisecond)
		expect("later", at+5*time.Millisecond)
		a.set(now() + time.Millisecond)
		a.stop()
		a.set(now() + time.Millisecond)
		expect("ended")
	})
}

// The engine is flushed at its deadline even if no event occurs.
func TestEngineIsFlushedAtDeadline(t *testing.T) {
	t.Parallel()
	var g *Group
	received := time.Duration(0)
	again := make(chan time.Duration, 1)
	e := &fakeEngine{before: func(out *core.Output) {
		switch now := g.svc.now(); {
		case received == 0:
			received = now + 5*time.Millisecond
			out.FlushAt = received
		case now < received:
			out.FlushAt = received
		default:
			select {
			case again <- now:
			default:
			}
		}
	}}
	g = newTestGroup(t, e, &sumMachine{}, GroupConfig{})
	g.Do(t.Context(), newTestCall("x"))
	<-again
}
