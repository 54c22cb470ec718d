//go:build unix && !linux

package subprocess

import "syscall"

// setParentDeathSignal does nothing on this platform, so the child keeps running if this process is killed.
func setParentDeathSignal(*syscall.SysProcAttr) {}
