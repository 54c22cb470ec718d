package overload

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Calls without a deadline start in order, after the upkeep calls.
func TestGateOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(1, func() { t.Error("a call was rejected") })
		first, _ := g.Enter(t.Context(), nil, false)
		var order []int
		for i := range 4 {
			go func() {
				pass, _ := g.Enter(t.Context(), nil, i >= 2)
				order = append(order, i)
				g.Leave(pass, nil)
			}()
			synctest.Wait()
		}
		g.Leave(first, nil)
		synctest.Wait()
		if want := []int{2, 3, 0, 1}; !slices.Equal(order, want) || g.InFlight() != 0 {
			t.Errorf("order %v with %d calls in flight, want %v", order, g.InFlight(), want)
		}
	})
}

// Calls with small shares exceed the capacity only if the server serves them concurrently, and only as far as their shares allow.
func TestGateShares(t *testing.T) {
	const capacity, latency = 16, time.Second
	for _, c := range []struct {
		name  string
		share Share
		cost  time.Duration // for which a call occupies the server
		want  int
	}{
		{"full shares", FullShare, 0, capacity},
		{"half shares", FullShare / 2, 0, 2 * capacity},
		{"quarter shares", FullShare / 4, 0, 4 * capacity},
		{"slow server", FullShare / 4, latency / 4, capacity},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, server := NewGate(capacity, func() {}), make(chan struct{}, 1)
			end := time.Now().Add(20 * latency)
			var callers sync.WaitGroup
			defer callers.Wait()
			for range 8 * capacity {
				callers.Go(func() {
					for time.Now().Before(end) {
						pass, _ := g.EnterShare(t.Context(), nil, false, c.share)
						server <- struct{}{}
						time.Sleep(c.cost)
						<-server
						time.Sleep(latency)
						g.Leave(pass, nil)
					}
				})
			}
			time.Sleep(15 * latency)
			synctest.Wait()
			if got := g.InFlight(); got != c.want {
				t.Errorf("%s: %d calls are in flight, want %d", c.name, got, c.want)
			}
		})
	}
}
