package local

import (
	"context"
	"strconv"

	"golang.org/x/sys/unix"
)

// zombie is the state SZOMB of a process that has ended and was not waited for.
const zombie = 5

// space names what the numbers of processes mean something in: one boot of the machine.
func space() string {
	boot, _ := unix.Sysctl("kern.bootsessionuuid")
	return boot
}

// look reports whether a process has ended and was merely not waited for, and when it was started.
func look(pid int) (ended bool, born string, err error) {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return false, "", err
	}
	at := info.Proc.P_starttime
	return info.Proc.P_stat == zombie, strconv.FormatInt(at.Nano(), 10), nil
}

// await returns at once: the end of the process is found by looking for it.
func (p process) await(context.Context) {}
