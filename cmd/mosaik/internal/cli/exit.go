package cli

import (
	"fmt"
	"os"
	"os/signal"
	"time"
)

// ExitSignalBase plus the number of a signal is the exit code after that signal, as in a shell.
const ExitSignalBase = 128

// ExitError makes the program exit with a specific code. If Err is nil, nothing is printed.
type ExitError struct {
	Code int
	Err  error
	// Interrupt makes the program die from SIGINT where that is possible. After Ctrl-C, bash continues a script if its command
	// exits with any code.
	Interrupt bool
}

// signalDelay limits the wait for a signal that the process has sent to itself. The signal has no effect if it was ignored at the start.
const signalDelay = time.Second

// Exit ends the process.
func (e *ExitError) Exit() {
	if e.Interrupt {
		signal.Reset(os.Interrupt)
		if self, err := os.FindProcess(os.Getpid()); err == nil && self.Signal(os.Interrupt) == nil {
			time.Sleep(signalDelay)
		}
	}
	os.Exit(e.Code)
}

// Error implements error.
func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}
