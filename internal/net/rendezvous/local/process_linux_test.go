package local

import (
	"encoding/json"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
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

// A process that has exited does not count as running again while its parent reaps it.
func TestExitIsPermanent(t *testing.T) {
	t.Parallel()
	if thisProcess().Namespace == "" {
		tier.Unavailable(t, "/proc does not describe the processes of this PID namespace")
	}
	for range 300 {
		cmd := exec.Command(tier.Tool(t, "true"))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		p := process{PID: cmd.Process.Pid, Namespace: thisProcess().Namespace}
		for !p.exited() {
			runtime.Gosched()
		}
		reaped := make(chan error, 1)
		go func() { reaped <- cmd.Wait() }()
		for len(reaped) == 0 {
			if !p.exited() {
				t.Fatal("the process counts as running again")
			}
		}
	}
}

// startInTimeNamespace starts a process whose boot time differs, and returns the identity that it writes to its file. The
// process runs until it reads a byte.
func startInTimeNamespace(t *testing.T) (*proctest.Process, process) {
	t.Helper()
	unshare := []string{tier.Tool(t, "unshare"), "--map-root-user", "--time", "--boottime", "1000", "--kill-child"}
	if out, err := proctest.Run(t, exec.Command(unshare[0], append(unshare[1:], "true")...)); err != nil {
		tier.Unavailable(t, "this system has no time namespaces: %v: %s", err, out)
	}
	cmd := proctest.Self(childEnv + "=1")
	cmd.Path, cmd.Args = unshare[0], append(unshare, cmd.Args...)
	child := proctest.Start(t, cmd)
	var p process
	if err := json.Unmarshal([]byte(child.Expect("^process (.*)$")[1]), &p); err != nil {
		t.Fatal(err)
	}
	return child, p
}

// A process in another time namespace reads another start time for itself. It counts as running until it exits.
func TestOtherTimeNamespace(t *testing.T) {
	t.Parallel()
	child, shifted := startInTimeNamespace(t)
	if _, startTime, err := inspect(shifted.PID); err != nil || startTime == shifted.StartTime {
		t.Fatalf("start time %s, %v; want another one than in the namespace", startTime, err)
	}
	a := publish(t, base(t), 1)
	writeAs(t, a, 2, shifted)
	old := time.Now().Add(-2 * orphanAge)
	if err := os.Chtimes(a.file(peer(2)), old, old); err != nil {
		t.Fatal(err)
	}
	a.Unreachable(peer(2))
	found, err := a.Running()
	if err != nil || len(found) != 1 {
		t.Fatalf("live process: found %v, %v; want one node", found, err)
	}

	child.Send("exit")
	if !found[0].AwaitExit(t.Context()) {
		t.Error("AwaitExit returned false for an exited process")
	}
	if found, err := a.Running(); err != nil || len(found) != 0 {
		t.Errorf("exited process: found %v, %v", found, err)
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
