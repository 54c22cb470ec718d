package local

import (
	"strconv"

	"golang.org/x/sys/unix"
)

// zombie is the process state SZOMB: the process has exited but has not been reaped.
const zombie = 5

// pidNamespace identifies the scope in which pids are valid, which is one boot of the host.
func pidNamespace() string {
	boot, _ := unix.Sysctl("kern.bootsessionuuid")
	return boot
}

// inspect reports whether a process is a zombie, and returns its start time.
func inspect(pid int) (exited bool, startTime string, err error) {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return false, "", err
	}
	at := info.Proc.P_starttime
	return info.Proc.P_stat == zombie, strconv.FormatInt(at.Nano(), 10), nil
}
