package web

import (
	"time"

	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
)

// This file adapts the timeouts of requests to slow links.

const (
	// minPeerRate is the lowest rate at which a body is expected to reach a peer, in bytes per second.
	minPeerRate = 8 << 10
	// allowanceTTL is how long a server caches its allowance.
	allowanceTTL = time.Second
)

// cachedAllowance is a result of roundtrip.Allowance.
type cachedAllowance struct {
	value time.Duration
	at    time.Time
}

// allowance returns the time to add to a fixed timeout for the round trips to the node's peers.
func (s *server) allowance() time.Duration {
	cached := s.lastAllowance.Load()
	if cached == nil || time.Since(cached.at) > allowanceTTL {
		cached = &cachedAllowance{roundtrip.Allowance(s.net), time.Now()}
		s.lastAllowance.Store(cached)
	}
	return cached.value
}

// transferTime returns how long after its default timeout a call may still exchange data with a peer. A stalled transfer
// ends sooner, because it takes the collection offline.
func (c *call) transferTime() time.Duration {
	_, hasTimeout := c.params["timeout"]
	switch {
	case hasTimeout:
		return 0
	case c.route.kind == nil && c.allowance() == 0: // A slow handler or consumer is the more likely cause.
		return 0
	case c.route.kind != nil && !c.route.writes(): // The size of the result is unknown.
		return maxTimeout
	}
	var d time.Duration
	if c.route.kind != nil || c.route.changesMeta { // Any write may be the first use of its collection.
		d = roundtrip.SetupRequests * c.allowance()
	}
	if int64(len(c.body.data)) >= c.limits.smallBody {
		d += time.Duration(len(c.body.data)/minPeerRate) * time.Second
	}
	return d
}
