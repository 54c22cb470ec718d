package host

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// Ten large states together use about 1% of the time, and do not delay a small state.
func TestHashBudget(t *testing.T) {
	const length, minInterval = 24 * time.Hour, 20 * time.Second
	costs := append(slices.Repeat([]time.Duration{time.Second}, 10), time.Millisecond)
	next := make([]time.Duration, len(costs))
	var budget hashBudget
	var total time.Duration
	for now := time.Duration(0); now < length; now = slices.Min(next) {
		i := slices.Index(next, now)
		cooldown := budget.spend(now, costs[i], len(costs))
		if costs[i] < time.Second && cooldown > minInterval {
			t.Fatalf("the small state waits for %v", cooldown)
		}
		next[i] = now + max(cooldown, minInterval)
		total += costs[i]
	}
	if share := float64(total) / float64(length); share < 0.009 || share > 0.011 {
		t.Errorf("hashing takes %.2f%% of the time", 100*share)
	}
}

// A hash of 15 minutes would need a cooldown of 25 hours.
func TestCooldownIsLimited(t *testing.T) {
	var budget hashBudget
	for range 2 {
		if got := budget.spend(0, 15*time.Minute, 2); got != 24*time.Hour {
			t.Errorf("got a cooldown of %v", got)
		}
	}
}

func TestReportCountsFurtherMembers(t *testing.T) {
	for names, want := range map[string]string{"abcdefgh": "a, b, c, d, e, f, g, h", "abcdefghi": "a, b, c, d, e, f, g, h and 1 more"} {
		if got := joinFirst(strings.Split(names, "")); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
