//go:build !linux && !darwin

package local

import (
	"context"
	"os"
)

// thisProcess identifies the current process.
func thisProcess() process { return process{PID: os.Getpid()} }

// exited returns false, because processes cannot be inspected on this system. Stale files are removed by Unreachable
// instead.
func (p process) exited() bool { return false }

// running returns false, because processes cannot be inspected on this system.
func (p process) running() bool { return false }

// local returns false, because the PID namespace is unknown on this system.
func (p process) local() bool { return false }

// await returns immediately.
func (p process) await(context.Context) {}

func lock(string) (unlock func()) { return func() {} }
