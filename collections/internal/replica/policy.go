package replica

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Policy is the retry and retention policy of a managed queue. It uses only integers, so that replicas on all
// architectures compute the same delays.
type Policy struct {
	// MaxAttempts replaces the attempt limit of each Claim. Zero means that the limit of the Claim applies.
	MaxAttempts uint64
	// InitialBackoff is the delay after the first failed attempt, and MaxBackoff limits the delay before jitter.
	InitialBackoff, MaxBackoff time.Duration
	// FactorPercent multiplies the delay after each further attempt. It is at least 100.
	FactorPercent int
	// JitterPercent is how far a delay may deviate in either direction. It is at most 100.
	JitterPercent int
	// FailedTTL is how long failed jobs are kept. Zero means no limit.
	FailedTTL time.Duration
	// MaxFailed is the number of failed jobs that are kept. Zero means the capacity of the queue, which may be unlimited.
	// See also KeepFailedJobs.
	MaxFailed uint64

	// Results is not part of Fields, because formats below Format6 do not store it.
	Results ResultPolicy
}

// DefaultPolicy applies until a SetPolicy. It must not change, because replicas of all releases must agree on it.
var DefaultPolicy = Policy{InitialBackoff: time.Second, MaxBackoff: 5 * time.Minute, FactorPercent: 200, JitterPercent: 25}

// Limits of a Policy. They keep the computation of a delay from overflowing.
const (
	MinBackoff       = time.Millisecond
	MaxBackoff       = 365 * 24 * time.Hour
	MaxFactorPercent = 100_00
)

// Fields implements [wirefmt.Message].
func (p *Policy) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &p.MaxAttempts)
	wirefmt.Int(c, &p.InitialBackoff, MaxBackoff)
	wirefmt.Int(c, &p.MaxBackoff, MaxBackoff)
	wirefmt.Int(c, &p.FactorPercent, MaxFactorPercent)
	wirefmt.Int(c, &p.JitterPercent, 100)
	wirefmt.Int(c, &p.FailedTTL, math.MaxInt64)
	wirefmt.Uint(c, &p.MaxFailed)
	if p.InitialBackoff < MinBackoff || p.MaxBackoff < p.InitialBackoff || p.FactorPercent < 100 {
		c.Fail("invalid backoff")
	}
}

// backoff returns the delay after a failed attempt, in nanoseconds. The jitter is a hash of the claim.
func (p *Policy) backoff(attempt uint64, claim JobRef) int64 {
	delay, limit := int64(p.InitialBackoff), int64(p.MaxBackoff)
	for ; attempt > 1 && delay < limit && p.FactorPercent > 100; attempt-- {
		delay = delay / 100 * int64(p.FactorPercent)
	}
	delay = min(delay, limit)
	spread := delay / 100 * int64(p.JitterPercent)
	h := fnv.New64a()
	h.Write(append(binary.LittleEndian.AppendUint64(nil, claim.Token), claim.Key+jitterPadding...))
	return delay - spread + int64(h.Sum64()%uint64(2*spread+1))
}

// jitterPadding gives FNV enough rounds to spread a difference in the last byte of a key over the whole hash.
const jitterPadding = "\x00\x00\x00\x00\x00\x00\x00\x00"
