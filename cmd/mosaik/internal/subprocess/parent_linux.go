package subprocess

import "syscall"

// setParentDeathSignal makes the kernel send SIGTERM to the child when the thread that started it exits, for example
// because this process was killed.
func setParentDeathSignal(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGTERM }
