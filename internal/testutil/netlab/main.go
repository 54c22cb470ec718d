//go:build linux

package netlab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// privateEnv is set in a process that runs in private namespaces.
const privateEnv = "MOSAIK_NETLAB_PRIVATE"

// Private reports whether this process is root in private mount and network namespaces. Only such a process can create
// networks and mounts.
func Private() bool { return os.Getenv(privateEnv) != "" }

// Main calls run, which runs the tests of a package, and returns the exit code. If the host permits it, Main
// re-executes the test binary in private namespaces, so that all networks and mounts disappear when the process exits
// for any reason. Otherwise it calls run in this process.
func Main(run func() int) int {
	if !Private() {
		if code, ok := reexec(); ok {
			return code
		}
	} else if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, "netlab:", err)
		return 1
	}
	return run()
}

// prepare sets up the new namespaces. It makes the mounts private, because a new namespace inherits shared mount
// propagation.
//
// It also enables IP forwarding once, before any network exists. Concurrent writes to that setting can race, so that
// all succeed but forwarding stays off (devinet_sysctl_forward in Linux 6.18).
func prepare() error {
	if err := syscall.Mount("none", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644); err != nil {
		return fmt.Errorf("enable IP forwarding: %w", err)
	}
	return ip("link set lo up")
}

// reexec runs this program again in new namespaces and returns its exit code. It returns false if namespaces are
// unavailable.
func reexec() (int, bool) {
	me, err := os.Executable()
	if err != nil || !canIsolate(me) {
		return 0, false
	}
	cmd := exec.Command(me, os.Args[1:]...)
	cmd.Env = append(os.Environ(), privateEnv+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = namespaceAttr()
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return max(1, exit.ExitCode()), true
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "netlab: run in namespaces:", err)
		return 1, true
	}
	return 0, true
}

// namespaceAttr requests new mount and network namespaces. For an unprivileged user, it adds a user namespace in which
// that user is root.
func namespaceAttr() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	return attr
}

// canIsolate reports whether the host supports every operation that the tests need.
func canIsolate(me string) bool {
	for _, tool := range []string{"ip", "mount", "sh"} {
		if _, err := exec.LookPath(tool); err != nil {
			return false
		}
	}
	try := exec.Command("sh", "-ec", `
		mount --make-rprivate /
		mount -t tmpfs tmpfs "$(dirname "$0")"
		ip link set lo up
		ip link add near type veth peer name far
		ip rule add prio 7 from 10.99.1.2 to 10.99.2.2 blackhole
		echo 1 >/proc/sys/net/ipv4/ip_forward`, me)
	try.SysProcAttr = namespaceAttr()
	return try.Run() == nil
}
