package overload

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Calls without a deadline start in order, after the upkeep calls.
func TestGateOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(1, func() { t.Error("a call was rejected") })
		first, _ := g.Enter(t.Context(), nil, 0, false)
		var order []int
		for i := range 4 {
			go func() {
				pass, _ := g.Enter(t.Context(), nil, 0, i >= 2)
				order = append(order, i)
				g.Leave(pass, true)
			}()
			synctest.Wait()
		}
		g.Leave(first, true)
		synctest.Wait()
		if want := []int{2, 3, 0, 1}; !slices.Equal(order, want) || g.InFlight() != 0 {
			t.Errorf("order %v with %d calls in flight, want %v", order, g.InFlight(), want)
		}
	})
}

// A round of calls that time out lowers the limit once, not once per call.
func TestGateLowersLimitOncePerRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(1000, func() {})
		g.detector = Detector{sustained: true, until: time.Hour}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		passes := make([]Pass, 1000)
		for i := range passes {
			passes[i], _ = g.Enter(ctx, nil, 0, false)
		}
		<-ctx.Done()
		for _, p := range passes {
			g.Leave(p, false)
		}
		if g.limit != 750 {
			t.Errorf("the limit is %v, want 750", g.limit)
		}
	})
}

// Under overload, a call needs more time than the latest calls took, because the latency varies.
func TestGateStartsLateCallsOnlyWithMargin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		g := NewGate(1000, func() {})
		g.detector = Detector{sustained: true, until: time.Hour, latency: 5 * time.Second}
		for left, want := range map[time.Duration]bool{6 * time.Second: false, 8 * time.Second: true} {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			if _, started := g.Enter(ctx, nil, timeout-left, false); started != want {
				t.Errorf("with %v left, started=%v", left, started)
			}
			cancel()
		}
	})
}
