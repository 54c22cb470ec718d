package subprocess

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// executable returns a path of this program that also works after an upgrade has replaced the file.
func executable() (string, error) {
	const running = "/proc/self/exe"
	if _, err := os.Stat(running); err != nil {
		return exec.LookPath(os.Args[0]) // A chroot may lack /proc.
	}
	return running, nil
}

// listProcesses returns the process table.
func listProcesses() ([]process, error) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil, errors.New("/proc does not show the PID namespace of this process")
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var table []process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, err := readProcess(pid); err == nil { // The process may have exited.
			table = append(table, p)
		}
	}
	return table, nil
}

// readProcess returns one entry of the process table.
func readProcess(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, err
	}
	// These are the positions in proc_pid_stat(5), counted from the end of the name, which can contain any character.
	const state, parent, group, threads, start = 0, 1, 2, 17, 19
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= start {
		return process{}, fmt.Errorf("the status of process %d is incomplete", pid)
	}
	// A process also shows as a zombie if only its main thread has exited.
	p := process{identity: identity{pid: pid}, exited: fields[state] == "Z" && fields[threads] == "1"}
	_, err = fmt.Sscan(fields[parent]+" "+fields[group]+" "+fields[start], &p.parent, &p.group, &p.start)
	return p, err
}

// environment returns the environment with which a process started its program, or nil if that is unreadable.
func environment(pid int) []byte {
	env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	return env
}
