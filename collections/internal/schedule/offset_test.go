package schedule

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

func TestMembersWithDifferentRulesEnqueueEachTickOnce(t *testing.T) {
	t.Parallel()
	start := time.Date(2030, 1, 1, 0, 0, 1, 0, time.UTC)
	for expression, perDay := range map[string]int{"0 3 * * *": 1, "0 3,4 * * *": 2, "*/15 9-16 * * *": 32, "0 * * * *": 24, "*/10 * * * *": 144} {
		for _, lag := range []int{0, 4, 1800, 3600} {
			early, _ := ParseCron(expression, time.FixedZone("early", -3*3600))
			late, _ := ParseCron(expression, time.FixedZone("late", -3*3600-lag))
			stored := &replica.StoredSchedule{}
			enqueue := func(s Schedule, tick int64) {
				stored.Last = EncodeTick(s, time.Unix(0, tick))
				stored.After = stored.Last
			}
			first := NextTick(early, start.UnixNano())
			enqueue(early, first)
			for range perDay {
				a, b := NextTick(early, PendingAfter(early, stored)), NextTick(late, PendingAfter(late, stored))
				if b < a || time.Duration(b-a) > time.Duration(lag)*time.Second || a != NextTick(early, LastTick(stored)) {
					t.Fatalf("%q, lag %d s: the next ticks are %v and %v", expression, lag, time.Unix(0, a), time.Unix(0, b))
				}
				enqueue(early, a)
			}
			if took := time.Duration(LastTick(stored) - first); took != 24*time.Hour {
				t.Errorf("%q, lag %d s: the ticks of one day took %v", expression, lag, took)
			}
		}
	}
}
