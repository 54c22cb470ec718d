package web

import (
	"net/http"
	"path"
	"strings"
)

// This file adapts the API to a browser's EventSource, which cannot send headers. It reconnects after an event stream has
// ended, but not after an error status.

var tailPattern = strings.Replace(tailPath, "{name}", "*", 1)

// isEventSourcePath reports whether an escaped path is meant for an EventSource.
func isEventSourcePath(relPath string) bool {
	if !strings.HasSuffix(relPath, "/tail") {
		return relPath == followPath
	}
	ok, _ := path.Match(tailPattern, relPath) // The pattern is valid.
	return ok
}

// acceptsEvents reports whether a request asks for server-sent events.
func acceptsEvents(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// needsReconnect reports whether p is a temporary failure of a request that an EventSource may have sent. A client that asks
// for heartbeats handles error statuses itself.
func needsReconnect(r *http.Request, p *problem) bool {
	temporary := p.httpStatus() >= http.StatusInternalServerError || p.httpStatus() == http.StatusTooManyRequests
	return temporary && r.Method == http.MethodGet && acceptsEvents(r) && r.Header.Get(heartbeatHeader) == "" && !r.URL.Query().Has(heartbeatParam.name)
}

// retryField starts each event stream. It sets the delay before a client reconnects, in milliseconds.
const retryField = "retry: 1000\n\n"

func setEventStreamHeaders(h http.Header) {
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // Disable response buffering in nginx.
}

// writeReconnect responds with an event stream that has p as a comment and then ends, so that the client reconnects.
func writeReconnect(w http.ResponseWriter, p *problem) {
	setEventStreamHeaders(w.Header())
	body, _ := encodeJSON([]byte(retryField+": "), p) // A problem always has a JSON form.
	_, _ = w.Write(append(body, '\n'))                // An error means that the client has disconnected.
}
