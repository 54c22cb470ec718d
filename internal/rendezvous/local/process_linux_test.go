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

// childEnv makes this test binary a process that waits until its input ends.
const childEnv = "MOSAIK_REGISTRY_TEST_CHILD"

func init() {
	if os.Getenv(childEnv) != "" {
		os.Stdout.WriteString("up\n")
		bufio.NewReader(os.Stdin).ReadByte()
		os.Exit(0)
	}
}

// writeAs writes the file of a peer as if a process had.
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

// startChild starts a process that lives until the test ends, unless it is killed.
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

// The file of a process that was killed is removed by the next who looks, and that of a living one is not.
func TestFilesOfDeadProcesses(t *testing.T) {
	t.Parallel()
	a := publish(t, base(t), 1)
	child, alive := startChild(t)
	writeAs(t, a, 2, alive)
	if got := listed(t, a); len(got) != 1 {
		t.Errorf("of a living process: listed %v", got)
	}

	writeAs(t, a, 1, alive)
	if pid, ok := a.Claim(); ok || pid != alive.PID {
		t.Errorf("of a living process: holder %d, claimed %v", pid, ok)
	}

	reused := alive
	reused.Born = "1"
	writeAs(t, a, 2, reused)
	if got := listed(t, a); got != nil {
		t.Errorf("of a process whose number another has now: listed %v", got)
	}
	if _, err := os.Stat(a.file(peer(2))); err == nil {
		t.Error("the file is still there")
	}

	elsewhere := alive
	elsewhere.Space = "another boot"
	child.Signal(os.Kill)
	for !alive.gone() { // ended, and not waited for
		time.Sleep(time.Millisecond)
	}
	if pid, ok := a.Claim(); !ok {
		t.Errorf("of a killed process: holder %d", pid)
	}
	a.Release()
	child.Kill()
	writeAs(t, a, 3, elsewhere)
	if got := listed(t, a); len(got) != 1 {
		t.Errorf("of a process whose number means nothing here: listed %v", got)
	}
	writeAs(t, a, 2, alive)
	if got := listed(t, a); len(got) != 1 || got[0] != peer(3) {
		t.Errorf("of a killed process: listed %v", got)
	}
}

// A node leaves the file alone that another process has written for the same identity since.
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
		t.Errorf("the other's file: %v", err)
	}
}

// The end of a process is seen at once, before its parent has waited for it.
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
		t.Error("a living process has ended")
	}
	ended := make(chan time.Time)
	go func() {
		f.Ended(t.Context())
		ended <- time.Now()
	}()
	time.Sleep(20 * time.Millisecond) // so that it waits, most likely
	killed := time.Now()
	child.Signal(os.Kill)
	t.Logf("seen after %v", (<-ended).Sub(killed))
	if !f.Ended(t.Context()) {
		t.Error("a killed process has not ended")
	}
}

// What another process does says nothing, though it has the number that is looked for.
func TestEndedOfOthers(t *testing.T) {
	t.Parallel()
	_, alive := startChild(t)
	reused, elsewhere, unborn := alive, alive, alive
	reused.Born = "1"
	elsewhere.Space = strings.TrimSuffix(elsewhere.Space, "]") + "1]" // another process namespace, as of a container
	elsewhere.PID = 1 << 30
	unborn.Born = ""
	for name, c := range map[string]struct {
		process          process
		watchable, ended bool
	}{
		"another process has its number now": {reused, true, true},
		"it runs in another container":       {elsewhere, false, false},
		"its start is not known":             {unborn, false, false},
		"it is this one":                     {thisProcess(), false, false},
	} {
		f := Found{process: c.process}
		if f.Watchable() != c.watchable || f.Ended(t.Context()) != c.ended {
			t.Errorf("%s: watchable %v, ended %v", name, f.Watchable(), f.Ended(t.Context()))
		}
	}
}

func TestThisProcess(t *testing.T) {
	t.Parallel()
	p := thisProcess()
	if p.PID != os.Getpid() || p.Born == "" || p.Space == "" || p.gone() {
		t.Errorf("%+v, gone: %v", p, p.gone())
	}
	if (process{}).gone() {
		t.Error("an unknown process is gone")
	}
	if _, _, err := look(1 << 30); err == nil {
		t.Error("a process that cannot be was born")
	}
}
