//go:build !linux && !darwin

package local

import (
	"context"
	"os"
)

// thisProcess names the running process.
func thisProcess() process { return process{PID: os.Getpid()} }

// gone reports whether the process is known to have ended. On this system that is not known; files are removed when
// no process answers and none has touched them for long.
func (p process) gone() bool { return false }

// lives reports whether the process is known to run, which is never known.
func (p process) lives() bool { return false }

// local reports whether the number of the process means something here, which is not known.
func (p process) local() bool { return false }

// await returns at once.
func (p process) await(context.Context) {}

func lock(string) (unlock func()) { return func() {} }
