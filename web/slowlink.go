package web

import (
	"io"
	"net/http"
	"time"

	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
)

// This file adapts the timeouts of requests to slow links.

const (
	// uploadPart is the number of bytes that a client must send within each upload timeout.
	uploadPart = 128 << 10
	// minPeerRate is the lowest rate at which a body is expected to reach a peer, in bytes per second.
	minPeerRate = 8 << 10
	// allowanceTTL is how long a server caches its allowance.
	allowanceTTL = time.Second
)

// uploadReader restarts the deadlines of a request after each uploadPart bytes of its body.
type uploadReader struct {
	io.Reader
	limits   *limits
	control  *http.ResponseController
	received int // bytes since the deadlines were set
}

func (u *uploadReader) Read(p []byte) (int, error) {
	n, err := u.Reader.Read(p)
	u.received += n
	if err == nil && u.received >= uploadPart { // After the end of the body, a read deadline would cancel the request.
		u.received = 0
		deadline := time.Now().Add(u.limits.uploadTimeout)
		_ = u.control.SetReadDeadline(deadline) // If deadlines are unsupported, the server's timeouts apply.
		_ = u.control.SetWriteDeadline(deadline.Add(u.limits.writeTimeout))
	}
	return n, err
}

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
