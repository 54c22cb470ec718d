package web

import (
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
)

const (
	// readMemory is reserved while a page or a large value is read. The response is then charged with its actual size.
	readMemory = 6 << 20
	// The size of a value is unknown before it is read. Once a request has read or written largeValue bytes, the reads of its
	// collection reserve memory for largeValuePeriod.
	largeValue       = 128 << 10
	largeValuePeriod = time.Minute
	// hugeValue is the size above which readMemory and turnMemory do not cover a value.
	hugeValue = 1 << 20
)

// largeValues records when a large value and a huge value were last seen. It is safe for concurrent use.
type largeValues struct{ large, huge atomic.Pointer[time.Time] }

// record notes a value of size bytes.
func (v *largeValues) record(size int) {
	if size >= largeValue {
		v.large.Store(new(time.Now()))
	}
	if size > hugeValue {
		v.huge.Store(new(time.Now()))
	}
}

// recent reports whether a large value was seen within largeValuePeriod.
func (v *largeValues) recent() bool { return isRecent(v.large.Load()) }

// extraMemory returns the bytes that a read must reserve in addition, because it may fetch a huge value.
func (v *largeValues) extraMemory() int {
	if isRecent(v.huge.Load()) {
		return 2 * sizelimit.Max
	}
	return 0
}

func isRecent(at *time.Time) bool { return at != nil && time.Since(*at) < largeValuePeriod }

// maxPageEncoders is the number of pages that a server encodes at a time. Encoding briefly needs three times the memory of a page.
const maxPageEncoders = 2

// pageEncoders is a semaphore with maxPageEncoders slots.
type pageEncoders chan struct{}

// encode is encodeBody for a successful response. A page waits for a slot.
func (e pageEncoders) encode(v any, isPage bool) (status int, body *[]byte) {
	if isPage {
		e <- struct{}{}
		defer func() { <-e }()
	}
	return encodeBody(http.StatusOK, v)
}

// holdResponse charges a large response to the budget until free is called. If other clients have left too many responses
// unread, it fails unless the response is required, because the request has had an effect or has reserved memory.
func (s *server) holdResponse(size int, required bool) (free func(), err error) {
	switch {
	case int64(size) < s.limits.smallBody:
		return func() {}, nil
	case !required && s.memory.usage(forResults) > s.memory.hardLimit()/2:
		return nil, s.memory.errNoMemory()
	}
	return s.memory.charge(forResults, size).release, nil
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
