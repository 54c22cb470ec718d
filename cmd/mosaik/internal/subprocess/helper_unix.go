//go:build unix

package subprocess

import (
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// startConnected starts cmd as this program, in a separate session, and returns the connection to it.
func startConnected(cmd *exec.Cmd) (_ io.ReadWriteCloser, err error) {
	if cmd.Path, err = executable(); err != nil {
		return nil, err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	// The connection replaces only the standard output, because a flag may name /dev/stdin or another inherited file.
	cmd.Stdin, cmd.Stdout, cmd.SysProcAttr = os.Stdin, theirs, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		ours.Close()
		return nil, err
	}
	return ours, nil
}

// wake continues a process if it is stopped.
func wake(p *os.Process) {
	_ = p.Signal(syscall.SIGCONT) // It may have exited.
}

// ParentConn returns a helper's connection to the process that has started it.
func ParentConn() io.ReadWriter {
	fd, err := unix.Dup(unix.Stdout) // A failed write to os.Stdout would kill the process.
	if err != nil {
		return os.Stdout
	}
	return os.NewFile(uintptr(fd), "parent")
}

// socketPair returns two connected files that no child inherits. Closing the first one interrupts its reads.
func socketPair() (ours, theirs *os.File, _ error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	unix.CloseOnExec(fds[0])
	unix.CloseOnExec(fds[1])
	_ = unix.SetNonblock(fds[0], true) // It cannot fail for a new socket.
	return os.NewFile(uintptr(fds[0]), "helper"), os.NewFile(uintptr(fds[1]), "parent"), nil
}
