package cli

import "fmt"

// ExitSignalBase plus the number of a signal is the exit code after that signal, as in a shell.
const ExitSignalBase = 128

// ExitError makes the program exit with a specific code. If Err is nil, nothing is printed.
type ExitError struct {
	Code int
	Err  error
}

// Error implements error.
func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}
