package link

import (
	"io"
	"time"
)

// Stream is a reliable, ordered, bidirectional byte stream that can be closed gracefully or aborted with a [Code]. One
// Read and one Write may run concurrently. All other methods are safe for concurrent use.
type Stream interface {
	io.Reader
	io.Writer

	// SetReadDeadline and SetWriteDeadline apply to pending and future calls. A call that times out fails with
	// os.ErrDeadlineExceeded, and the stream remains usable. The zero time means no deadline.
	SetReadDeadline(t time.Time) error
	SetWriteDeadline(t time.Time) error

	// CloseWrite closes the write direction. The peer reads the remaining data and then io.EOF.
	CloseWrite() error

	// Close closes both directions. Written data is still delivered, and further reads fail.
	Close() error

	// Abort resets the stream immediately and discards data in flight. Pending and future calls on both sides fail with
	// a *[CloseError] that carries code.
	Abort(code Code) error
}
