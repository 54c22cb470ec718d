package cli

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"sync"

	"github.com/spf13/cobra"
)

// ReadAheadBytes is the amount of unread input at which [InterruptibleStdin] stops reading.
const ReadAheadBytes = 512 << 10

// InterruptibleStdin returns the standard input of cmd as a reader that fails once the command's context is canceled. A
// plain read from a terminal would keep blocking.
//
// The reader collects input while the command is busy, so one Read can return more than a pipe holds. It starts with
// the first Read, so that commands that do not read never consume terminal input.
func InterruptibleStdin(cmd *cobra.Command) io.Reader {
	in := new(readAhead)
	in.changed.L = &in.mu
	in.start = sync.OnceFunc(func() {
		context.AfterFunc(cmd.Context(), func() { in.end(context.Cause(cmd.Context()), true) })
		go func() {
			_, err := io.Copy(in, cmd.InOrStdin())
			in.end(cmp.Or(err, io.EOF), false)
		}()
	})
	return in
}

// readAhead is a pipe with a buffer of about ReadAheadBytes.
type readAhead struct {
	start func()

	mu      sync.Mutex
	changed sync.Cond
	unread  bytes.Buffer
	err     error // follows the unread input
}

// Read implements io.Reader.
func (in *readAhead) Read(p []byte) (int, error) {
	in.start()
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.unread.Len() == 0 {
		if in.err != nil {
			return 0, in.err
		}
		in.changed.Wait()
	}
	in.changed.Broadcast()
	return in.unread.Read(p)
}

// Write waits until the buffer has room, and then appends p.
func (in *readAhead) Write(p []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.unread.Len() >= ReadAheadBytes {
		in.changed.Wait()
	}
	if in.err != nil {
		return 0, in.err
	}
	in.changed.Broadcast()
	return in.unread.Write(p)
}

// end makes Read return err after the unread input. An interruption discards that input, so its error must replace
// io.EOF.
func (in *readAhead) end(err error, interrupted bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if interrupted {
		in.unread.Reset()
	}
	if interrupted || in.err == nil {
		in.err = err
	}
	in.changed.Broadcast()
}
