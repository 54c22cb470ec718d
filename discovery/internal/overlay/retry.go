package overlay

import (
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/internal/backoff"
)

// Pauses between attempts to reach one peer.
const (
	retryMin = 500 * time.Millisecond
	retryMax = 30 * time.Second
)

// Retry counts failures in a row and says when to try again.
type Retry struct {
	Fails int
	At    time.Time
}

// Next returns the state after one more failure.
func (r Retry) Next(now time.Time, rng *rand.Rand) Retry {
	return Retry{Fails: r.Fails + 1, At: now.Add(pause(retryMin, retryMax, r.Fails, rng))}
}

// pause returns how long to wait after so many earlier failures.
func pause(first, most time.Duration, fails int, rng *rand.Rand) time.Duration {
	return backoff.Exponential(first, most).Delay(fails+1, rng.Float64())
}
