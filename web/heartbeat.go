package web

import (
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

const (
	// heartbeatHeader asks the server to send data at an interval while a request is pending, so that the client can distinguish
	// a waiting server from a frozen or unreachable one.
	heartbeatHeader = "Mosaik-Heartbeat"
	// deferredHeader marks a response whose status was sent before the result was known; see deferredResult.
	deferredHeader = "Mosaik-Deferred"

	minHeartbeat = 100 * time.Millisecond
)

var heartbeatParam = param{"heartbeat", durationParam, "Interval of the heartbeat comments, at least 100ms. An alternative to the " + heartbeatHeader + " header."}

// parseHeartbeat sets c.heartbeat if the request asks for heartbeats and can have them.
func (c *call) parseHeartbeat() error {
	interval, given := c.params[heartbeatParam.name].(time.Duration)
	if header := c.http.Header.Get(heartbeatHeader); header != "" && (c.route.writes() || c.route.stream != nil) {
		v, err := durationParam.parse(heartbeatHeader, []string{header})
		if err != nil {
			return err
		}
		interval, given = v.(time.Duration), true
	}
	if given {
		c.heartbeat = min(max(interval, minHeartbeat), c.limits.heartbeat)
		c.w.Header().Set(heartbeatHeader, c.heartbeat.String())
	}
	return nil
}

// commentInterval returns the interval between comments on an idle event stream.
func (c *call) commentInterval() time.Duration {
	if c.heartbeat != 0 {
		return c.heartbeat
	}
	return c.limits.heartbeat
}

// deferredResult is the last line of a deferred response. It holds what the response would otherwise have been.
type deferredResult struct {
	Status     int  `json:"status"`
	Body       any  `json:"body,omitempty"`
	Replicated bool `json:"replicated,omitempty"` // replaces the idempotencyHeader
}

// heartbeats sends a line break at an interval while a request is pending. The first one defers the response.
type heartbeats struct {
	mu       sync.Mutex // guards the following fields and the response
	timer    *time.Timer
	stopped  bool
	deferred bool
}

// startHeartbeats starts the heartbeats of a response. Nothing else may use w until stop has returned.
func startHeartbeats(w http.ResponseWriter, interval time.Duration) *heartbeats {
	h := new(heartbeats)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.timer = time.AfterFunc(interval, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.stopped {
			return
		}
		if !h.deferred {
			h.deferred = true
			header := w.Header()
			header.Set(deferredHeader, "true")
			header.Set("Content-Type", "application/json")
			header.Set("Cache-Control", "no-store")
			header.Set("X-Accel-Buffering", "no") // Disable response buffering in nginx.
		}
		// If a write fails, net/http cancels the request.
		if _, err := io.WriteString(w, "\n"); err == nil && http.NewResponseController(w).Flush() == nil {
			h.timer.Reset(backoff.UntilMultiple(interval))
		}
	})
	return h
}

// stop stops the heartbeats and reports whether they have deferred the response. h may be nil.
func (h *heartbeats) stop() (deferred bool) {
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = true
	h.timer.Stop()
	return h.deferred
}
