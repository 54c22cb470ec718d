package host

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

func TestWindowExpiresCallsBehindUpkeep(t *testing.T) {
	var w window
	calls := []*Call{{}, {}, {Upkeep: true}, {Upkeep: true}, {}}
	for i, c := range calls {
		c.Since = time.Duration(i) * time.Second
		w.admit(c)
	}
	if expired := w.expire(time.Second, nil); !slices.Equal(expired, calls[:2]) {
		t.Errorf("expired %v, want %v", expired, calls[:2])
	}
	if queued := w.queue[w.first:]; !slices.Equal(queued, calls[2:]) {
		t.Errorf("queued %v, want %v", queued, calls[2:])
	}
}

func TestUpkeepDoesNotStarvePacedCalls(t *testing.T) {
	w := window{maxCalls: 10}
	paced, first := new(Call), &Call{Upkeep: true}
	paced.times.Timeout = time.Second
	w.pacer.start(0, paced.times, 1)
	w.admit(first)
	w.admit(paced)
	w.admit(&Call{Upkeep: true})
	w.served(first)
	w.release(first)
	if len(w.admitQueued(nil)) != 1 {
		t.Error("the call still waits although the state machine has no backlog")
	}
}

// All members see the same backlog, which alternates around the target of 300 commands. The calls of each member are applied in one batch.
func TestPacedMembersGetSimilarShares(t *testing.T) {
	limitAfterOverload := func(initial int) float64 {
		const timeout, cost = 9 * time.Second, 10 * time.Millisecond
		w := window{maxCalls: 1024, pacer: pacer{costs: [2]time.Duration{cost, cost}, until: time.Hour, timeout: timeout, limit: float64(initial)}}
		for round := range 20 {
			w.pacer.pending = []int{240, 360}[round%2]
			var batch []core.Item
			for range int(w.pacer.limit) {
				c := new(Call)
				c.times.Timeout = timeout
				w.add(c)
				batch = append(batch, core.Item{Call: &core.Call{Host: c}})
			}
			w.releaseApplied(batch)
		}
		return w.pacer.limit
	}
	if small, large := limitAfterOverload(2), limitAfterOverload(50); small < large/2 || large < 40 {
		t.Errorf("limits of 2 and 50 have become %.1f and %.1f", small, large)
	}
}
