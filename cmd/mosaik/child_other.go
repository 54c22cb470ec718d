//go:build !unix

package main

import (
	"os"
	"os/exec"
)

// killGroupOnCancel does nothing on this platform, so cancellation kills only the process itself.
func killGroupOnCancel(*exec.Cmd) {}

// enableSignalForwarding does nothing on this platform, because a console sends signals to all of its processes.
func enableSignalForwarding(*exec.Cmd) {}

// forwardSignal does nothing on this platform; see [enableSignalForwarding].
func forwardSignal(*exec.Cmd, os.Signal) {}

// signalChild sends s to the child. Signals that the platform does not support have no effect.
func signalChild(c *exec.Cmd, s os.Signal) { _ = c.Process.Signal(s) }
