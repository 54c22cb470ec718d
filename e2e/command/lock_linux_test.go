package command

import (
	"os"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestLockInTerminal checks that the child can read from the terminal, and that it receives Ctrl-C only once.
func TestLockInTerminal(t *testing.T) {
	t.Parallel()
	master, slave := openTerminal(t)
	l := newLockProcess(t, `read line; trap 'echo int' INT; trap 'echo term; exit 4' TERM; echo "$line"; while :; do sleep 0.05; done`)
	l.cmd.Stdin, l.cmd.SysProcAttr.Setctty = slave, true
	master.WriteString("up\n")
	l.start()
	master.WriteString("\x03")
	l.expectLine("int\n")
	l.Signal(syscall.SIGTERM)
	l.expectLine("term\n")
	l.expectExit(4)
}

// openTerminal returns the master and slave sides of a new pseudoterminal.
func openTerminal(t *testing.T) (master, slave *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { master.Close() })
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		slave, err = os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|syscall.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { slave.Close() })
	return master, slave
}

// TestLockChildGetsSIGTERMWhenParentIsKilled checks the parent-death signal.
func TestLockChildGetsSIGTERMWhenParentIsKilled(t *testing.T) {
	t.Parallel()
	l := newLockProcess(t, `trap 'echo signaled; exit' TERM; echo up; while :; do sleep 0.05; done`).start()
	l.Signal(syscall.SIGKILL)
	l.expectLine("signaled\n")
	l.expectExit(-1)
}
