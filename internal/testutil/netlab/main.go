//go:build linux

package netlab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// privateEnv says that a process runs in namespaces of its own.
const privateEnv = "MOSAIK_NETLAB_PRIVATE"

// Private reports whether this process is root in a mount and a network namespace that no other process uses. Only then
// it can make networks and mounts.
func Private() bool { return os.Getenv(privateEnv) != "" }

// Main calls run, which runs the tests of a package, in a process in namespaces of its own if the machine permits that:
// all networks and mounts that the tests make are gone when it ends, however it ends. Elsewhere it calls run in this
// process. It returns the code to exit with.
func Main(run func() int) int {
	if !Private() {
		if code, ok := wrap(); ok {
			return code
		}
	} else if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, "netlab:", err)
		return 1
	}
	return run()
}

// prepare makes fresh namespaces usable, and private: where the machine shares its mounts, a new namespace does too.
//
// It has the kernel route between networks before there are any. Of several writers at the same time the last one may
// find the 1 of another that is about to repeat its write, and then the kernel switches nothing on
// (devinet_sysctl_forward in Linux 6.18).
func prepare() error {
	if err := syscall.Mount("none", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644); err != nil {
		return fmt.Errorf("switch routing on: %w", err)
	}
	return ip("link set lo up")
}

// wrap runs this program again in new namespaces and returns its exit code, or false if there can be none.
func wrap() (int, bool) {
	me, err := os.Executable()
	if err != nil || !canWrap(me) {
		return 0, false
	}
	cmd := exec.Command(me, os.Args[1:]...)
	cmd.Env = append(os.Environ(), privateEnv+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = namespaces()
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

// namespaces asks for a mount and a network namespace, as a user who is root only in there if need be.
func namespaces() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	return attr
}

// canWrap tries all that the tests need of the machine.
func canWrap(me string) bool {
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
	try.SysProcAttr = namespaces()
	return try.Run() == nil
}
