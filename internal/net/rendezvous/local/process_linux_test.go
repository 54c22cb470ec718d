package local

import (
	"os"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// A process in a new PID namespace that still has the host's /proc would read the start times of other processes.
func TestForeignProcFS(t *testing.T) {
	t.Parallel()
	cmd := proctest.Self(childEnv + "=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID}
	child, err := proctest.TryStart(t, cmd)
	if err != nil {
		t.Skipf("this system has no user namespaces: %v", err)
	}
	if got := child.Expect("^namespace ?(.*)$")[1]; got != "" {
		t.Errorf("the process can be judged in the namespace %q", got)
	}
}

// Running omits a node only if its file is invalid or its process is known to have exited. The test is not parallel, because
// it lowers the limit on open files.
func TestRunningWithIncompleteEvidence(t *testing.T) {
	a := publish(t, base(t), 1)
	writeAs(t, a, 2, process{PID: os.Getpid(), Namespace: thisProcess().Namespace})
	if err := os.WriteFile(a.file(peer(3)), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if found, err := a.Running(); err != nil || len(found) != 1 {
		t.Errorf("unknown start time: found %v, %v; want one node", found, err)
	}

	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	lowestFree, err := syscall.Open(os.DevNull, syscall.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	syscall.Close(lowestFree)
	// The directory takes the last descriptor.
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: uint64(lowestFree) + 1, Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	if found, err := a.Running(); err == nil {
		t.Errorf("too many open files: found %v without an error", found)
	}
}
