//go:build !linux

package proctest

import "os/exec"

// killWithParent does nothing, because this system has no parent-death signal.
func killWithParent(*exec.Cmd) {}
