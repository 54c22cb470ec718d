package engine

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"
)

// choose prefers cheap candidates but spreads the calls, and skips candidates that are in backoff or have rejected the
// caller.
func TestChoosePrefersCheapCandidates(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	now := time.Unix(1000, 0)
	near, far := &candidate{rtt: 100 * time.Microsecond}, &candidate{rtt: 10 * time.Millisecond}
	busy := &candidate{rtt: 100 * time.Microsecond, load: 900}
	backingOff := &candidate{retryAt: now.Add(time.Second)}
	refused := &candidate{rejection: errors.New("no"), retryAt: now.Add(time.Minute)}
	all := []*candidate{refused, far, backingOff, busy, near}
	took := map[*candidate]int{}
	for range 3000 {
		k, again := choose(all, now, false, r.IntN, nil)
		if k == nil || !again.Equal(backingOff.retryAt) {
			t.Fatalf("chose %+v, retry at %v", k, again)
		}
		took[k]++
	}
	if took[near] < 1900 || took[busy] < 800 || took[far] != 0 || took[backingOff]+took[refused] != 0 {
		t.Errorf("near %d, busy %d, far %d, backing off %d, rejected %d", took[near], took[busy], took[far], took[backingOff], took[refused])
	}
	if k, _ := choose(all, now, true, r.IntN, near); k != busy {
		t.Errorf("the nearest candidate except the first is %+v", k)
	}
	if k, again := choose([]*candidate{refused}, now, false, r.IntN, nil); k != nil || !again.IsZero() {
		t.Errorf("with only a rejecting candidate: chose %+v, retry at %v", k, again)
	}
}

// The backoff of an unavailable handler grows up to a limit, and is reset by a response.
func TestCandidateBackoffGrowsAndResets(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	c := &candidate{}
	last := time.Duration(0)
	for range 20 {
		c.postpone(now, 0.5)
		if c.backoff < last || c.backoff > busyBackoff.Max || !c.retryAt.Equal(now.Add(c.backoff)) {
			t.Fatalf("backoff grew from %v to %v, retry at %v", last, c.backoff, c.retryAt)
		}
		last = c.backoff
	}
	if last != busyBackoff.Max {
		t.Errorf("the maximum backoff is %v", last)
	}
	c.recordResponse(5)
	if c.load != 5 || c.backoff != 0 || now.Before(c.retryAt) {
		t.Errorf("after a response: %+v", c)
	}
}
