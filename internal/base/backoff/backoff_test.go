package backoff_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

func TestDelay(t *testing.T) {
	t.Parallel()
	doubling := backoff.Exponential(time.Second, 10*time.Second)
	for _, c := range []struct {
		p        backoff.Policy
		failures int
		random   float64
		want     time.Duration
	}{
		{doubling, 1, 0.5, time.Second},
		{doubling, 1, 0, 750 * time.Millisecond},
		{doubling, 2, 0.5, 2 * time.Second},
		{doubling, 4, 0.5, 8 * time.Second},
		{doubling, 5, 0.5, 10 * time.Second},
		{doubling, math.MaxInt, 0.75, 11250 * time.Millisecond},
		{backoff.Policy{Initial: time.Second, Max: time.Minute, Factor: 1}, 9, 0.9, time.Second},
		{backoff.Policy{Initial: time.Second, Max: time.Minute, Factor: 1.5, Jitter: 1}, 3, 0.25, 1125 * time.Millisecond},
	} {
		if got := c.p.Delay(c.failures, c.random); got != c.want {
			t.Errorf("%+v after %d failures with %v: %v, want %v", c.p, c.failures, c.random, got, c.want)
		}
	}
}

func TestTimersExpireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now() // a whole minute
		for elapsed := time.Duration(0); elapsed < 10*time.Second; elapsed = time.Since(start) {
			if got := elapsed + backoff.UntilMultiple(10*time.Second); got != 10*time.Second {
				t.Errorf("UntilMultiple after %v expires after %v", elapsed, got)
			}
			if got := elapsed + backoff.Coalesce(30*time.Second); got != 30*time.Second {
				t.Errorf("Coalesce after %v expires after %v", elapsed, got)
			}
			time.Sleep(1111 * time.Millisecond)
		}
	})
}
