package cli

import (
	"context"
	"io"
	"sync"

	"github.com/spf13/cobra"
)

// lazyReader is an io.Reader that calls the function to get the underlying reader.
type lazyReader func() io.Reader

// InterruptibleStdin returns the standard input of cmd as a reader that fails once the command's context is canceled. A
// plain read from a terminal would keep blocking.
func InterruptibleStdin(cmd *cobra.Command) io.Reader {
	// Start copying on the first Read, so that commands that do not read never consume terminal input.
	return lazyReader(sync.OnceValue(func() io.Reader {
		r, w := io.Pipe()
		context.AfterFunc(cmd.Context(), func() { w.CloseWithError(context.Cause(cmd.Context())) })
		go func() {
			_, err := io.Copy(w, cmd.InOrStdin())
			w.CloseWithError(err)
		}()
		return r
	}))
}

// Read implements io.Reader.
func (in lazyReader) Read(b []byte) (int, error) { return in().Read(b) }
