package proctest

import (
	"os/exec"
	"syscall"
)

// killWithParent makes the kernel kill the process if the test binary dies without running its cleanups.
func killWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
