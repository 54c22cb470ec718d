package cli

import (
	"errors"
	"io/fs"
	"os"
	"os/signal"
	"syscall"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// FailOnClosedPipe makes writes to standard output and standard error return an error when the reader has exited, as in
// "mosaik ... | head". By default SIGPIPE would kill the process. Its node would then not shut down gracefully, and
// other nodes would list it as lost for several minutes.
func FailOnClosedPipe() { signal.Notify(pipeSignals, syscall.SIGPIPE) }

// pipeSignals is never read. It is global, because the runtime must not send to a channel of a test's synctest bubble.
var pipeSignals = make(chan os.Signal, 1)

// IsClosedPipe reports whether err is a broken-pipe error from a write to standard output.
func IsClosedPipe(err error) bool {
	e, ok := errors.AsType[*fs.PathError](err)
	return ok && e.Path == os.Stdout.Name() && platform.IsBrokenPipe(e)
}
