package overload

import (
	"slices"
	"testing"
	"testing/synctest"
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
