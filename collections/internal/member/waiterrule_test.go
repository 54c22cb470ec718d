package member

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestJudgeWaiter(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name  string
		facts waiterFacts
		want  verdict
	}{
		{"distant", waiterFacts{silent: s, probed: s, limit: maxRoundTrip + responseMargin}, keepWaiter},
		{"caller does not wait", waiterFacts{tries: true}, probeWaiter},
		{"caller does not wait, distant member", waiterFacts{tries: true, probed: s, limit: 2 * s}, probeWaiter},
		{"crashed", waiterFacts{silent: maxSilence}, removeWaiter},
		{"slow disks", waiterFacts{silent: 6 * s, limit: 7 * s}, keepWaiter},
		{"probed through another member", waiterFacts{probed: 2 * s}, probeWaiter},
		{"short local function", waiterFacts{silent: s / 4, running: true}, keepWaiter},
		{"long local function", waiterFacts{silent: time.Hour, running: true}, probeWaiter},
		{"second attempt", waiterFacts{silent: 13 * s, removals: 1}, probeWaiter},
		{"long second attempt", waiterFacts{silent: 14 * s, removals: 1}, removeWaiter},
		{"third attempt", waiterFacts{silent: 54 * s, removals: 2}, probeWaiter},
		{"reconnecting", waiterFacts{silent: 9 * s, probed: 9 * s, outage: 60 * s, online: 9 * s}, keepWaiter},
		{"not reconnected", waiterFacts{silent: 15 * s, outage: 60 * s, online: 15 * s}, removeWaiter},
		{"half of the outage", waiterFacts{silent: 3 * s, outage: 6 * s, online: 3 * s}, removeWaiter},
		{"distant deadline", waiterFacts{silent: 3 * s, outage: 60 * s, online: 3 * s, left: 4 * s}, keepWaiter},
		{"half of the deadline", waiterFacts{silent: 3 * s, outage: 60 * s, online: 3 * s, left: 3 * s}, removeWaiter},
		{"new member", waiterFacts{silent: 2 * s, outage: s}, removeWaiter},
	} {
		c.facts.limit = max(c.facts.limit, maxSilence)
		if got := judgeWaiter(c.facts); got != c.want {
			t.Errorf("%s: the verdict is %d, want %d", c.name, got, c.want)
		}
	}
}

// A removed waiter returns and holds the key. That time is not silence of the next waiter.
func TestSilenceRestartsWhenQueueAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s silences
		s.observe(1, queueHead{first: 1}, maxSilence, true)
		s.reset(1, 1)
		for _, head := range []queueHead{{first: 1}, {first: 3}, {first: 3, lastGrant: 9}} {
			if got := s.observe(3, head, maxSilence, true).total; got != 0 {
				t.Errorf("%+v: the silence starts at %v", head, got)
			}
			time.Sleep(time.Second)
		}
	})
}

// A caller visits many blocked keys in turn, after earlier waiters have filled the table.
func TestManyBlockersExceedTheirLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 300
		var s silences
		for turn := range uint64(2 * maxSilences) {
			s.observe(keys+1+turn, queueHead{first: 1}, maxSilence/2, true)
		}
		stale := make(map[uint64]bool)
		for i := range uint64(30 * keys) {
			if turn := 1 + i%keys; s.observe(turn, queueHead{first: turn}, maxSilence/2, true).total >= maxSilence {
				stale[turn] = true
			}
			time.Sleep(300 * time.Millisecond)
		}
		if len(stale) != keys || len(s.byTurn) > maxSilences {
			t.Errorf("%d of %d waiters are stale, and the table has %d entries", len(stale), keys, len(s.byTurn))
		}
	})
}
