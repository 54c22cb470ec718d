package renewal

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Peers reject a ticket that was issued while the local clock was ahead, so it is renewed as soon as the clock is
// corrected.
func TestRenewAfterClockIsSetBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for ahead, want := range map[time.Duration]time.Duration{0: time.Hour, time.Second: 0, 24 * time.Hour: 0} {
			now := time.Now()
			if !sleepUntil(t.Context(), now.Add(time.Hour), now.Add(ahead)) || time.Since(now) != want {
				t.Errorf("clock set back by %v: slept %v, want %v", ahead, time.Since(now), want)
			}
		}
	})
}
