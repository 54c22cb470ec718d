package overlay

import (
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// Bounds of the backoff between attempts to reach one peer.
const (
	minBackoff = 500 * time.Millisecond
	maxBackoff = 30 * time.Second
)

// Retry holds the number of consecutive failures and the time of the next attempt.
type Retry struct {
	Fails int
	At    time.Time
}

// Next returns the state after one more failure.
func (r Retry) Next(now time.Time, rng *rand.Rand) Retry {
	return Retry{Fails: r.Fails + 1, At: now.Add(backoffDelay(minBackoff, maxBackoff, r.Fails, rng))}
}

// backoffDelay returns the jittered exponential delay after the given number of earlier failures.
func backoffDelay(first, limit time.Duration, fails int, rng *rand.Rand) time.Duration {
	return backoff.Exponential(first, limit).Delay(fails+1, rng.Float64())
}

// end returns the state without the wait that a failure has caused. It keeps the failure count, so that the backoff
// continues to grow if the next attempt fails too.
func (r Retry) end() Retry {
	if r.Fails > 0 {
		r.At = time.Time{}
	}
	return r
}
