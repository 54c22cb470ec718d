package web

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// limits bounds the resources that clients can use.
type limits struct {
	requests      int // concurrent requests, excluding subscribers
	subscribers   int
	body          int64         // maximum size of a request body, in bytes
	smallBody     int64         // size in bytes from which a body needs a large-body slot
	largeBodies   int           // concurrent requests with a large body
	uploadTimeout time.Duration // time for the client to send a body
	writeTimeout  time.Duration // time for the client to read a write
	heartbeat     time.Duration // interval between comments on an idle event stream
	perSecond     rate.Limit    // rate limit per client address
	burst         int           // burst size per client address
	addresses     int           // addresses per generation of rateLimiters
	// streams is the maximum number of cached producers. Each uses one of the 1024 stream slots in the node's peer
	// entry.
	streams int
}

var defaultLimits = limits{
	requests: 1000, subscribers: 20_000, body: 8 << 20, smallBody: 64 << 10, largeBodies: 16, uploadTimeout: 30 * time.Second, writeTimeout: 15 * time.Second,
	heartbeat: 25 * time.Second, perSecond: 1000, burst: 2000, addresses: 10_000, streams: 500,
}

// rateLimiters holds a token bucket for each client address. It is safe for concurrent use.
type rateLimiters struct {
	mu sync.Mutex
	// current and previous are two generations of buckets. When current is full, it replaces previous, which discards
	// the buckets that were unused for a whole generation.
	current, previous map[netip.Addr]*rate.Limiter
}

// get returns the token bucket for an address, creating it if necessary.
func (r *rateLimiters) get(from netip.Addr, l *limits) *rate.Limiter {
	if from.Is6() && !from.Is4In6() {
		if net, err := from.Prefix(64); err == nil { // One IPv6 host often controls a whole /64.
			from = net.Addr()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	limiter := r.current[from]
	if limiter == nil {
		if limiter = r.previous[from]; limiter == nil {
			limiter = rate.NewLimiter(l.perSecond, l.burst)
		}
		if r.current == nil || len(r.current) >= l.addresses {
			r.current, r.previous = make(map[netip.Addr]*rate.Limiter), r.current
		}
		r.current[from] = limiter
	}
	return limiter
}
