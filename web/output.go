package web

import (
	"net/http"
	"slices"
	"time"
)

// holdResponse replaces the call's reservation with the size of an encoded response, until free is called. If other clients have
// left too many responses unread, it fails unless the request has had an effect or has reserved memory.
func (c *call) holdResponse(size int) (free func(), err error) {
	defer c.results.release()
	switch use := c.route.memoryUse(size); {
	case int64(size) < c.limits.smallBody:
		return func() {}, nil
	case !c.route.writes() && c.results.rewind() == nil && c.memory.usage(use) > c.memory.hardLimit()/2:
		return func() {}, c.memory.errNoMemory()
	default:
		return c.memory.charge(use, size).release, nil
	}
}

// writeSteadily writes output of any size. The timeout applies to each part of flushThreshold bytes, so that it ends only
// a client that has stopped reading.
func writeSteadily(w http.ResponseWriter, output []byte, timeout time.Duration) error {
	control := http.NewResponseController(w)
	for part := range slices.Chunk(output, flushThreshold) {
		_ = control.SetWriteDeadline(time.Now().Add(timeout)) // If deadlines are unsupported, the server's timeouts apply.
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// writeAndFlush is like writeSteadily for a streaming response. It leaves no deadline, because HTTP/2 resets a stream at its
// deadline even if no write is pending.
func writeAndFlush(w http.ResponseWriter, output []byte, timeout time.Duration) error {
	control := http.NewResponseController(w)
	defer control.SetWriteDeadline(time.Time{})
	if err := writeSteadily(w, output, timeout); err != nil {
		return err
	}
	_ = control.SetWriteDeadline(time.Now().Add(timeout))
	return control.Flush()
}
