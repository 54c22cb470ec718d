package cli

import (
	"errors"
	"io/fs"
	"os"
	"os/signal"
	"syscall"

	"github.com/mosaik-go/mosaik/internal/platform"
)

// FailOnClosedPipe makes writes to standard output and standard error return an error when the reader has exited, as in
// "mosaik ... | head". By default SIGPIPE would kill the process. Its node would then not shut down gracefully, and
// other nodes would list it as lost for several minutes.
func FailOnClosedPipe() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// IsClosedPipe reports whether err is a broken-pipe error from a write to standard output.
func IsClosedPipe(err error) bool {
	e, ok := errors.AsType[*fs.PathError](err)
	return ok && e.Path == os.Stdout.Name() && platform.IsBrokenPipe(e)
}
