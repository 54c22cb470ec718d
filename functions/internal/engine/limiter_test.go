package engine

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
)

// Callers are served in round-robin order. If the queue is full, the caller with the most calls loses its newest call.
func TestLimiterIsFair(t *testing.T) {
	t.Parallel()
	g := limiter{maxRunning: 1, maxWaiting: 4}
	call := func(caller byte, n uint64) *Call { return &Call{caller: id.PeerID{caller}, number: n} }
	if now, _ := g.admit(call(1, 0)); !now {
		t.Fatal("the first call was queued")
	}
	for n := range uint64(4) {
		if now, rejected := g.admit(call(1, n+1)); now || rejected != nil {
			t.Fatalf("call %d: %v %v", n+1, now, rejected)
		}
	}
	if _, rejected := g.admit(call(1, 5)); rejected == nil || rejected.number != 5 {
		t.Errorf("a call of the greedy caller displaced %+v", rejected)
	}
	if _, rejected := g.admit(call(2, 6)); rejected == nil || rejected.number != 4 {
		t.Errorf("a call of a new caller displaced %+v", rejected)
	}
	for _, want := range []uint64{1, 6, 2, 3} {
		if next := g.release(); next == nil || next.number != want {
			t.Errorf("next is %+v, want call %d", next, want)
		}
	}
	if g.release() != nil || g.running != 0 {
		t.Errorf("%d calls are still running", g.running)
	}
}

// For any sequence of operations, the limits hold, no call is lost, and no call runs twice.
func TestLimiterKeepsLimits(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		g := limiter{maxRunning: rapid.IntRange(1, 3).Draw(t, "most"), maxWaiting: rapid.IntRange(0, 5).Draw(t, "waits")}
		running, waiting := map[*Call]bool{}, map[*Call]bool{}
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0, 1:
				r := &Call{caller: id.PeerID{rapid.Byte().Draw(t, "caller") % 3}}
				now, rejected := g.admit(r)
				if now {
					running[r] = true
				} else {
					waiting[r] = true
				}
				if rejected != nil {
					if !waiting[rejected] {
						t.Fatal("rejected a call that was not queued")
					}
					delete(waiting, rejected)
				}
			case 2:
				for r := range running {
					delete(running, r)
					if next := g.release(); next != nil {
						if !waiting[next] {
							t.Fatal("started a call that was not queued")
						}
						delete(waiting, next)
						running[next] = true
					}
					break
				}
			case 3:
				for r := range waiting {
					if !g.remove(r) || g.remove(r) {
						t.Fatal("a queued call must be removable exactly once")
					}
					delete(waiting, r)
					break
				}
			}
			if g.running != len(running) || g.waiting != len(waiting) || len(running) > g.maxRunning || len(waiting) > g.maxWaiting || len(waiting) > 0 && len(running) < g.maxRunning {
				t.Fatalf("%d running and %d queued; the limiter counts %d and %d", len(running), len(waiting), g.running, g.waiting)
			}
		}
	})
}
