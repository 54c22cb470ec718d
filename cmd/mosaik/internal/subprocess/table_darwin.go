package subprocess

import (
	"os"

	"golang.org/x/sys/unix"
)

// stateZombie is SZOMB of sys/proc.h.
const stateZombie = 5

// executable returns the path of this program.
func executable() (string, error) { return os.Executable() }

// listProcesses returns the process table.
func listProcesses() ([]process, error) {
	entries, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	table := make([]process, len(entries))
	for i := range entries {
		table[i] = processOf(&entries[i])
	}
	return table, err
}

// readProcess returns one entry of the process table.
func readProcess(pid int) (process, error) {
	entry, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return process{}, err
	}
	return processOf(entry), nil
}

func processOf(entry *unix.KinfoProc) process {
	return process{
		identity: identity{pid: int(entry.Proc.P_pid), start: entry.Proc.P_starttime.Nano()},
		parent:   int(entry.Eproc.Ppid),
		group:    int(entry.Eproc.Pgid),
		exited:   entry.Proc.P_stat == stateZombie,
	}
}

// environment returns the arguments and the environment with which a process started its program, as far as they are readable.
func environment(pid int) []byte {
	env, _ := unix.SysctlRaw("kern.procargs2", pid)
	return env
}
