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
		os.Stdout.WriteString("up\n")
		bufio.NewReader(os.Stdin).ReadByte()
		os.Exit(0)
	}
}

// writeAs writes the file of peer n as if process p had written it.
func writeAs(t *testing.T, r *Registry, n byte, p process) {
	t.Helper()
	data, err := json.Marshal(record{addrOf(n), 1, p})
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
	alive := process{PID: child.Pid(), Space: thisProcess().Space}
	if _, alive.Born, err = look(alive.PID); err != nil {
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
	reused.Born = "1"
	writeAs(t, a, 2, reused)
	if got := listed(t, a); got != nil {
		t.Errorf("reused pid: listed %v", got)
	}
	if _, err := os.Stat(a.file(peer(2))); err == nil {
		t.Error("the file was not removed")
	}

	elsewhere := alive
	elsewhere.Space = "another boot"
	child.Signal(os.Kill)
	for !alive.gone() { // wait until it is a zombie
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
func TestWithdrawLeavesWhatOthersWrote(t *testing.T) {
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
func TestEnded(t *testing.T) {
	t.Parallel()
	a := publish(t, base(t), 1)
	child, alive := startChild(t)
	writeAs(t, a, 2, alive)
	f, ok := a.Find(peer(2))
	if !ok || !f.Watchable() || f.Life != 1 {
		t.Fatalf("found %+v, %v", f, ok)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if f.Ended(ctx) {
		t.Error("AwaitExit returned true for a live process")
	}
	ended := make(chan time.Time)
	go func() {
		f.Ended(t.Context())
		ended <- time.Now()
	}()
	time.Sleep(20 * time.Millisecond) // give AwaitExit time to block
	killed := time.Now()
	child.Signal(os.Kill)
	t.Logf("exit detected after %v", (<-ended).Sub(killed))
	if !f.Ended(t.Context()) {
		t.Error("AwaitExit returned false for a killed process")
	}
}

// AwaitExit does not confuse a process with another process that has the same pid.
func TestEndedOfOthers(t *testing.T) {
	t.Parallel()
	_, alive := startChild(t)
	reused, elsewhere, unborn := alive, alive, alive
	reused.Born = "1"
	elsewhere.Space = strings.TrimSuffix(elsewhere.Space, "]") + "1]" // another PID namespace, as in a container
	elsewhere.PID = 1 << 30
	unborn.Born = ""
	for name, c := range map[string]struct {
		process          process
		watchable, ended bool
	}{
		"reused pid":         {reused, true, true},
		"another container":  {elsewhere, false, false},
		"unknown start time": {unborn, false, false},
		"current process":    {thisProcess(), false, false},
	} {
		f := Found{process: c.process}
		if f.Watchable() != c.watchable || f.Ended(t.Context()) != c.ended {
			t.Errorf("%s: watchable %v, exited %v", name, f.Watchable(), f.Ended(t.Context()))
		}
	}
}

func TestThisProcess(t *testing.T) {
	t.Parallel()
	p := thisProcess()
	if p.PID != os.Getpid() || p.Born == "" || p.Space == "" || p.gone() {
		t.Errorf("%+v, exited: %v", p, p.gone())
	}
	if (process{}).gone() {
		t.Error("an unknown process is reported as exited")
	}
	if _, _, err := look(1 << 30); err == nil {
		t.Error("inspect succeeded for a nonexistent pid")
	}
}
