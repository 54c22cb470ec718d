package command

import (
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// Exit codes of "mosaik lock".
const (
	exitLockTaken  = 124
	exitLockFailed = 125
)

// holdUntilInput is a script that holds the lock until its standard input is closed.
const holdUntilInput = "echo up; cat"

// expectKeepsLock checks that a process that runs holdUntilInput still has its lock after a full lease.
func expectKeepsLock(t *testing.T, holder *proctest.Process) {
	t.Helper()
	time.Sleep(shortLease)
	holder.CloseInput()
	holder.Finish()
}

// awaitMembers waits until the only group of a network has at least n voters.
func awaitMembers(t *testing.T, network string, n int) {
	t.Helper()
	var out string
	if !eventually(func() bool {
		out, _ = proctest.Run(t, exec.Command("mosaik", "groups", network))
		return strings.Count(out, "follower")+strings.Count(out, "leader ") >= n
	}) {
		t.Fatalf("the lock does not have %d members:\n%s", n, out)
	}
}

// startHolding starts a lock command that runs holdUntilInput.
func startHolding(t *testing.T, network string, flags ...string) *proctest.Process {
	args := slices.Concat([]string{"lock", network, "l", "--lease", shortLease.String()}, flags, []string{"--", "sh", "-c", holdUntilInput})
	return proctest.Start(t, exec.Command("mosaik", args...))
}

// TestStoppedWaiterHarmsNobody checks that a stopped waiter neither ends the holder's lease nor blocks a later waiter, and that it
// gets the lock after it has continued.
func TestStoppedWaiterHarmsNobody(t *testing.T) {
	t.Parallel()
	network := t.TempDir()
	holder := startHolding(t, network)
	holder.Expect("up")
	stopped := startHolding(t, network, "--lease=1h")
	awaitMembers(t, network, 2)
	stopped.Signal(syscall.SIGSTOP)
	expectKeepsLock(t, holder)
	later := startHolding(t, network)
	later.Expect("up")
	stopped.Signal(syscall.SIGCONT)
	awaitMembers(t, network, 2)
	if stopped.Output() != "" {
		t.Error("two commands hold the lock")
	}
	later.CloseInput()
	stopped.Expect("up")
	stopped.CloseInput()
	stopped.Finish()
}

// TestStoppedHolderLosesOnlyItsLock checks that a stopped holder passes its key on after its lease, with a higher token, and that the
// holder of another key is not affected.
func TestStoppedHolderLosesOnlyItsLock(t *testing.T) {
	t.Parallel()
	network := t.TempDir()
	start := func(key string) (*proctest.Process, uint64) {
		p := proctest.Start(t, exec.Command("mosaik", "lock", network, "l", "--key", key, "--lease", shortLease.String(), "--",
			"sh", "-c", "echo $MOSAIK_LOCK_TOKEN; cat"))
		token, _ := strconv.ParseUint(p.Next(), 10, 64)
		return p, token
	}
	stopped, first := start("a")
	other, _ := start("b")
	stopped.Signal(syscall.SIGSTOP)
	if _, second := start("a"); second <= first {
		t.Errorf("the token %d follows %d", second, first)
	}
	other.CloseInput()
	other.Finish()
	stopped.Signal(syscall.SIGCONT)
	if code := stopped.ExitCode(); code != exitLockLost {
		t.Errorf("the stopped holder exited with %d", code)
	}
}

// TestHolderOutlivesOtherCommands checks on one host that the command that has created a lock, and all waiters, can go away
// while another command holds the lock.
func TestHolderOutlivesOtherCommands(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--join=false", "--join"} {
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
			t.Run(fmt.Sprint(flag, " ", signal), func(t *testing.T) {
				t.Parallel()
				network := t.TempDir()
				start := func(flag string) *proctest.Process { return startHolding(t, network, flag) }
				creator := start("--join=false")
				creator.Expect("up")
				holder := start(flag)
				awaitMembers(t, network, 2)
				creator.CloseInput()
				creator.Finish()
				holder.Expect("up")
				waiters := []*proctest.Process{start(flag), start(flag)}
				awaitMembers(t, network, 3)
				if code := start("--try").ExitCode(); code != exitLockTaken {
					t.Errorf("--try exited with %d", code)
				}
				for _, w := range waiters {
					w.Signal(signal)
				}
				expectKeepsLock(t, holder)
			})
		}
	}
}

// TestEarlyJoinerOutlivesCreator checks that a command that has waited for a lock to exist does not depend on its creator.
func TestEarlyJoinerOutlivesCreator(t *testing.T) {
	t.Parallel()
	network := t.TempDir()
	holder := startHolding(t, network, "--join")
	proctest.MustRun(t, exec.Command("mosaik", "status", network, "--wait", proctest.Timeout.String()))
	creator := startHolding(t, network)
	awaitMembers(t, network, 2)
	creator.Signal(syscall.SIGTERM) // It may have the lock, or be waiting behind the holder.
	holder.Expect("up")
	expectKeepsLock(t, holder)
}

// TestNightlyLockOnThreeHosts runs the same command on three hosts, as cron does.
func TestNightlyLockOnThreeHosts(t *testing.T) {
	t.Parallel()
	all := hosts(t, 3)
	for _, h := range all {
		h.env = append(h.env, "MOSAIK_REACH=lan", "MOSAIK_MDNS=off", "MOSAIK_PEERS="+h.net.Addr(0))
	}
	start := func(h *host, flag string) *proctest.Process {
		cmd := h.command("env", "MOSAIK_MEMBERS=3", "mosaik", "lock", "shop", "nightly", flag, "--lease", shortLease.String(), "--", "sh", "-c", holdUntilInput)
		return proctest.Start(t, cmd, h.enter(), proctest.MergeStderr())
	}
	const needsServers = `a lock across hosts needs servers.*"mosaik node shop --lock nightly --members 3 --data mosaik-data"`

	// A silent peer may be a server, so the command waits for it, but says at once what is missing.
	waiting := start(all[1], "--wait=10m")
	waiting.Expect("waiting for peers that have not responded: " + needsServers)
	waiting.Kill()

	seed := proctest.Start(t, all[0].command("mosaik", "node", "shop"), all[0].enter())
	seed.Next()
	for _, flag := range []string{"--try", "--wait=10m"} {
		for _, p := range []*proctest.Process{start(all[0], flag), start(all[1], flag), start(all[2], flag)} {
			p.Expect(needsServers)
			if code := p.ExitCode(); code != exitLockFailed {
				t.Errorf("without servers, %s exited with %d", flag, code)
			}
		}
	}
	seed.Signal(syscall.SIGTERM)
	seed.Finish()

	for _, h := range all {
		h.start("node", "shop", "--lock", "nightly", "--members", "3", "--data", t.TempDir(), "--log", "error")
	}
	holder := start(all[0], "--join")
	holder.Expect("^up")
	for _, loser := range []*proctest.Process{start(all[1], "--try"), start(all[2], "--try")} {
		if code := loser.ExitCode(); code != exitLockTaken {
			t.Errorf("a loser exited with %d:\n%s", code, loser.Output())
		}
	}
	expectKeepsLock(t, holder)
}

// TestWaitEndsBesideStoppedHolder checks that --wait also limits a command whose replica cannot synchronize.
func TestWaitEndsBesideStoppedHolder(t *testing.T) {
	t.Parallel()
	network := t.TempDir()
	holder := proctest.Start(t, exec.Command("mosaik", "lock", network, "l", "--", "sh", "-c", holdUntilInput))
	holder.Expect("up")
	freezeWithKeeper(t, holder)
	waiter := proctest.Start(t, exec.Command("mosaik", "lock", network, "l", "--wait", "1s", "true"), proctest.MergeStderr())
	// The warning follows ten seconds of waiting, so it shows a delay without a bound on the speed of this host.
	if code := waiter.ExitCode(); code != exitLockTaken || strings.Contains(waiter.Output(), "local reads may miss existing data") {
		t.Errorf("the waiter exited with %d:\n%s", code, waiter.Output())
	}
}
