//go:build !unix

package subprocess

import (
	"os"
	"os/exec"
)

// killGroupOnCancel does nothing on this platform, so cancellation kills only the process itself.
func killGroupOnCancel(*exec.Cmd) {}

// EnableSignalForwarding does nothing on this platform, because a console sends signals to all of its processes.
func EnableSignalForwarding(*exec.Cmd) {}

// ForwardSignal does nothing on this platform; see [EnableSignalForwarding].
func ForwardSignal(*exec.Cmd, os.Signal) {}

// Signal sends s to the child. Signals that the platform does not support have no effect.
func Signal(c *exec.Cmd, s os.Signal) { _ = c.Process.Signal(s) }
