package web

import (
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// minIdlePoll is how long an empty poll for a function call must have waited to earn a credit. It must not exceed the
// wait of the provided clients.
const minIdlePoll = time.Second

// limiter is the token bucket of one client. It is safe for concurrent use.
//
// An idle function worker is charged only for its first poll, because each empty poll earns a credit that pays for the
// next poll. A refund to the bucket would be lost whenever the bucket is full.
type limiter struct {
	*rate.Limiter
	// pollCredits never exceeds the largest number of concurrent polls, because polls use credits before tokens.
	pollCredits atomic.Int64
}

func newLimiter(perSecond rate.Limit, burst int) *limiter {
	return &limiter{Limiter: rate.NewLimiter(perSecond, burst)}
}

// takePollCredit uses one credit. It returns false if there is none.
func (l *limiter) takePollCredit() bool {
	for n := l.pollCredits.Load(); n > 0; n = l.pollCredits.Load() {
		if l.pollCredits.CompareAndSwap(n, n-1) {
			return true
		}
	}
	return false
}

// limiterKey is the context key of the limiter that has admitted a poll for a function call.
type limiterKey struct{}

// creditEmptyPoll gives a credit to the client of a poll that has received no call, unless the poll was short.
func creditEmptyPoll(r *http.Request, waited time.Duration) {
	if l, ok := r.Context().Value(limiterKey{}).(*limiter); ok && waited >= minIdlePoll {
		l.pollCredits.Add(1)
	}
}
