//go:build linux || darwin || windows

package local

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// childEnv makes the test binary wait until its stdin is closed.
const childEnv = "MOSAIK_REGISTRY_TEST_CHILD"

func init() {
	if os.Getenv(childEnv) != "" {
		identity, _ := json.Marshal(thisProcess())
		os.Stdout.WriteString("up\nnamespace " + thisProcess().Namespace + "\nprocess " + string(identity) + "\n")
		bufio.NewReader(os.Stdin).ReadByte()
		os.Exit(0)
	}
}

// writeAs writes the file of peer n as if process p had written it.
func writeAs(t *testing.T, r *Registry, n byte, p process) {
	t.Helper()
	data, err := json.Marshal(record{Addr: addrOf(n), Incarnation: 1, Process: p})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(r.file(peer(n)), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// startChild starts a process that runs until it is killed or the test finishes.
func startChild(t *testing.T) (*proctest.Process, process) {
	t.Helper()
	child := proctest.Start(t, proctest.Self(childEnv+"=1"), proctest.KeepZombie())
	child.Expect("^up$")
	var err error
	alive := process{PID: child.Pid(), Namespace: thisProcess().Namespace}
	if _, alive.StartTime, err = inspect(alive.PID); err != nil {
		t.Fatal(err)
	}
	return child, alive
}

// List removes the file of a killed process and keeps the file of a live process.
func TestFilesOfDeadProcesses(t *testing.T) {
	t.Parallel()
	a := publish(t, base(t), 1)
	child, alive := startChild(t)
	writeAs(t, a, 2, alive)
	if got := listed(t, a); len(got) != 1 {
		t.Errorf("live process: listed %v", got)
	}

	writeAs(t, a, 1, alive)
	if pid, ok := a.Claim(); ok || pid != alive.PID {
		t.Errorf("live process: holder %d, claimed %v", pid, ok)
	}

	reused := alive
	reused.StartTime = "1"
	writeAs(t, a, 2, reused)
	if got := listed(t, a); got != nil {
		t.Errorf("reused pid: listed %v", got)
	}
	if _, err := os.Stat(a.file(peer(2))); err == nil {
		t.Error("the file was not removed")
	}

	elsewhere := alive
	elsewhere.Namespace = "another boot"
	child.Signal(os.Kill)
	for !alive.exited() { // wait until it is a zombie
		time.Sleep(time.Millisecond)
	}
	if pid, ok := a.Claim(); !ok {
		t.Errorf("killed process: holder %d", pid)
	}
	a.Release()
	child.Kill()
	writeAs(t, a, 3, elsewhere)
	if got := listed(t, a); len(got) != 1 {
		t.Errorf("process in another namespace: listed %v", got)
	}
	writeAs(t, a, 2, alive)
	if got := listed(t, a); len(got) != 1 || got[0] != peer(3) {
		t.Errorf("killed process: listed %v", got)
	}
}

// Withdraw keeps a file that another process has since written for the same identity.
func TestWithdrawKeepsOverwrittenFile(t *testing.T) {
	t.Parallel()
	a := publish(t, base(t), 1)
	other := thisProcess()
	other.PID++
	writeAs(t, a, 1, other)
	if err := a.Withdraw(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(a.file(peer(1))); err != nil {
		t.Errorf("file of the other process: %v", err)
	}
}

// The exit of a process is detected immediately, before its parent reaps it.
func TestAwaitExit(t *testing.T) {
	t.Parallel()
	a := publish(t, base(t), 1)
	child, alive := startChild(t)
	writeAs(t, a, 2, alive)
	f, ok := a.Find(peer(2))
	if !ok || !f.Watchable() || f.Incarnation != 1 {
		t.Fatalf("found %+v, %v", f, ok)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if f.AwaitExit(ctx) {
		t.Error("AwaitExit returned true for a live process")
	}
	exited := make(chan time.Time)
	go func() {
		f.AwaitExit(t.Context())
		exited <- time.Now()
	}()
	time.Sleep(20 * time.Millisecond) // give AwaitExit time to block
	killed := time.Now()
	child.Signal(os.Kill)
	t.Logf("exit detected after %v", (<-exited).Sub(killed))
	if !f.AwaitExit(t.Context()) {
		t.Error("AwaitExit returned false for a killed process")
	}
}

// AwaitExit does not confuse a process with another process that has the same pid.
func TestAwaitExitChecksProcessIdentity(t *testing.T) {
	t.Parallel()
	_, alive := startChild(t)
	reused, elsewhere, noStartTime := alive, alive, alive
	reused.StartTime = "1"
	elsewhere.Namespace = strings.TrimSuffix(elsewhere.Namespace, "]") + "1]" // another PID namespace, as in a container
	elsewhere.PID = 1 << 30
	noStartTime.StartTime = ""
	for name, c := range map[string]struct {
		process          process
		watchable, ended bool
	}{
		"reused pid":         {reused, true, true},
		"another container":  {elsewhere, false, false},
		"unknown start time": {noStartTime, false, false},
		"current process":    {thisProcess(), false, false},
	} {
		f := Entry{process: c.process}
		if f.Watchable() != c.watchable || f.AwaitExit(t.Context()) != c.ended {
			t.Errorf("%s: watchable %v, exited %v", name, f.Watchable(), f.AwaitExit(t.Context()))
		}
	}
}

func TestThisProcess(t *testing.T) {
	t.Parallel()
	p := thisProcess()
	if p.PID != os.Getpid() || p.StartTime == "" || p.Namespace == "" || p.exited() {
		t.Errorf("%+v, exited: %v", p, p.exited())
	}
	if (process{}).exited() {
		t.Error("an unknown process is reported as exited")
	}
	if _, _, err := inspect(1 << 30); err == nil {
		t.Error("inspect succeeded for a nonexistent pid")
	}
}

// A process may be stopped for any time, so neither the age of its file nor a failed dial makes it absent.
func TestRunning(t *testing.T) {
	t.Parallel()
	dir := base(t)
	a := publish(t, dir, 1)
	child, alive := startChild(t)
	writeAs(t, a, 2, alive)
	writeAs(t, a, 3, process{PID: alive.PID, StartTime: alive.StartTime, Namespace: "an earlier boot"})
	old := time.Now().Add(-2 * orphanAge)
	if err := os.Chtimes(a.file(peer(2)), old, old); err != nil {
		t.Fatal(err)
	}
	a.Unreachable(peer(2))
	if got, err := a.Running(); err != nil || len(got) != 1 || got[0].Addr.ID != peer(2) || got[0].PID() != child.Pid() {
		t.Errorf("live process: %v, %v", got, err)
	}
	child.Kill()
	if got, err := a.Running(); err != nil || len(got) != 0 {
		t.Errorf("killed process: %v, %v", got, err)
	}
}
