package command

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// descendants lists the ways in which a script can start a worker. %s stands for the worker's command line.
var descendants = map[string]string{
	"child":             "%s &",
	"orphan":            "(%s &)",
	"timeout":           "timeout 100 %s &", // in a separate process group
	"daemon":            "(setsid %s &)",
	"empty-environment": "env -i setsid %s &",
}

// workers is a script that starts one worker in each of the ways of descendants.
type workers struct {
	t   *testing.T
	dir string
}

// script returns the script. Each worker first runs prelude.
func (w workers) script(prelude string) string {
	lines := []string{fmt.Sprintf("cd '%s'", w.dir)}
	for name, way := range descendants {
		lines = append(lines, fmt.Sprintf(way, fmt.Sprintf("sh -c '%s echo $$ >%s; exec sleep 100' >/dev/null 2>&1", prelude, name)))
	}
	return strings.Join(lines, "\n") + "\n"
}

// pids waits until all workers run, and returns their process ids.
func (w workers) pids() map[string]int {
	pids := make(map[string]int)
	for name := range descendants {
		pids[name] = awaitPid(w.t, filepath.Join(w.dir, name))
	}
	return pids
}

func expectRunning(t *testing.T, pids map[string]int, want bool) {
	t.Helper()
	for name, pid := range pids {
		if running := stateOf(pid) != ended; running != want {
			t.Errorf("the worker %q runs: %t, want %t", name, running, want)
		}
	}
}

// withAndWithoutTerminal runs a test twice. Its function start starts a script under a lock.
func withAndWithoutTerminal(t *testing.T, name string, test func(t *testing.T, start func(script string, flags ...string) *lockProcess)) {
	for _, terminal := range []bool{false, true} {
		t.Run(fmt.Sprintf("%s/terminal=%t", name, terminal), func(t *testing.T) {
			t.Parallel()
			test(t, func(script string, flags ...string) *lockProcess {
				l := newLockProcess(t, script, flags...)
				if terminal {
					// The exit of a session leader would send SIGHUP to the workers, so a shell remains as the leader.
					l.cmd.Path, l.cmd.Args = "/bin/sh", append([]string{"sh", "-c", `"$@"; echo "code $?"; exec sleep 100`, "sh"}, l.cmd.Args...)
					_, l.cmd.Stdin = openTerminal(t)
					l.cmd.SysProcAttr.Setctty = true
				} else {
					l.cmd.Path, l.cmd.Args = "/bin/sh", append([]string{"sh", "-c", `setsid "$@"; echo "code $?"`, "sh"}, l.cmd.Args...)
				}
				return l.start()
			})
		})
	}
}

// TestLockEndsAllProcesses checks that no process of a command survives unless the command exits normally.
func TestLockEndsAllProcesses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		target  string // the file with the id of the process that gets the signal
		signal  syscall.Signal
		prelude string
		code    int
	}{
		"mosaik is killed":           {"mosaik", syscall.SIGKILL, "", 137},
		"workers ignore SIGTERM":     {"mosaik", syscall.SIGKILL, `trap "" TERM;`, 137},
		"mosaik is terminated":       {"mosaik", syscall.SIGTERM, "", 143},
		"mosaik is stopped for long": {"mosaik", syscall.SIGSTOP, "", exitLockLost},
		"the script is killed":       {"script", syscall.SIGKILL, "", 137},
	} {
		withAndWithoutTerminal(t, name, func(t *testing.T, start func(string, ...string) *lockProcess) {
			w, lease := workers{t, t.TempDir()}, "1m"
			if c.signal == syscall.SIGSTOP {
				lease = shortLease.String()
			}
			l := start(w.script(c.prelude)+"echo $PPID >mosaik; echo $$ >script; echo up; wait", "--lease", lease)
			pids, target := w.pids(), awaitPid(t, filepath.Join(w.dir, c.target))
			if c.target == "script" {
				// A process whose parent is killed can be found only by its environment or its process group.
				delete(pids, "empty-environment")
			}
			expectRunning(t, pids, true)
			mustSignal(t, target, c.signal)
			if survivesSignal := c.target == "script" || c.signal == syscall.SIGTERM; !survivesSignal {
				for _, pid := range pids {
					awaitState(t, pid, ended)
				}
			}
			if c.signal == syscall.SIGSTOP {
				mustSignal(t, target, syscall.SIGCONT)
			}
			l.expectLine(fmt.Sprintf("code %d\n", c.code))
			expectRunning(t, pids, false)
		})
	}
}

// TestLockSparesProcessesAfterNormalExit checks that a script can leave a server behind, even if it fails.
func TestLockSparesProcessesAfterNormalExit(t *testing.T) {
	t.Parallel()
	for _, code := range []int{0, 3} {
		withAndWithoutTerminal(t, fmt.Sprint(code), func(t *testing.T, start func(string, ...string) *lockProcess) {
			w := workers{t, t.TempDir()}
			l := start(w.script("") + fmt.Sprintf("echo up; exit %d", code))
			l.expectLine(fmt.Sprintf("code %d\n", code)) // mosaik has waited for its watchdog, so nothing can end the workers later.
			expectRunning(t, w.pids(), true)
		})
	}
}

// helperOf returns the id of the child process that has a name, or zero.
func helperOf(parent int, name string) (pid int) {
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, path := range paths {
		children, _ := os.ReadFile(path)
		for child := range strings.FieldsSeq(string(children)) {
			if args, _ := os.ReadFile("/proc/" + child + "/cmdline"); strings.HasPrefix(string(args), name+"\x00") {
				fmt.Sscan(child, &pid)
			}
		}
	}
	return pid
}

// keeperOf returns the process that runs the node of a lock command. It kills that process at the end of the test.
func keeperOf(t *testing.T, command *proctest.Process) *os.Process {
	t.Helper()
	pid := helperOf(command.Pid(), "lock-keeper")
	if pid == 0 {
		t.Fatal("mosaik has no keeper")
	}
	keeper, _ := os.FindProcess(pid) // It cannot fail on Linux.
	t.Cleanup(func() { _ = keeper.Kill() })
	return keeper
}

// freezeWithKeeper stops a lock command and its node, as a paused container does.
func freezeWithKeeper(t *testing.T, command *proctest.Process) {
	t.Helper()
	mustSignal(t, keeperOf(t, command).Pid, syscall.SIGSTOP)
	command.Signal(syscall.SIGSTOP)
}

// TestLockIsLostWithKeeper checks that a command ends if the process that holds its lock is killed or stopped.
func TestLockIsLostWithKeeper(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			l := newLockProcess(t, holdUntilInput, "--lease", shortLease.String()).start()
			mustSignal(t, keeperOf(t, l.Process).Pid, s)
			l.expectExit(exitLockLost)
		})
	}
}

// TestKeeperEndsWithCommand checks that a killed command leaves no keeper behind, whether it holds the lock or waits for it.
func TestKeeperEndsWithCommand(t *testing.T) {
	t.Parallel()
	network := t.TempDir()
	holder := startHolding(t, network, "--lease=1h")
	holder.Expect("up")
	waiter := startHolding(t, network)
	awaitMembers(t, network, 2)
	for _, command := range []*proctest.Process{waiter, holder} {
		keeper := keeperOf(t, command)
		command.Signal(syscall.SIGKILL)
		awaitState(t, keeper.Pid, ended)
	}
}

// TestNestedLockTerminatesOnce checks that the script of a nested lock receives SIGTERM once.
func TestNestedLockTerminatesOnce(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		withAndWithoutTerminal(t, s.String(), func(t *testing.T, start func(string, ...string) *lockProcess) {
			dir := t.TempDir()
			// The builtin wait runs the trap at once. Otherwise the shell would count two close signals as one.
			const script = `trap 'echo term' TERM; echo $$ >script; echo up; until [ -e stop ]; do sleep 0.05 & wait; done`
			if err := os.WriteFile(filepath.Join(dir, "job"), []byte(script), 0o600); err != nil {
				t.Fatal(err)
			}
			l := start(fmt.Sprintf(`cd '%s'; echo $PPID >outer; exec mosaik lock "$PWD" inner --lease 1m sh job`, dir), "--lease", "1m")
			mustSignal(t, awaitPid(t, filepath.Join(dir, "outer")), s)
			pid := awaitPid(t, filepath.Join(dir, "script"))
			if !eventually(func() bool { return strings.Contains(l.Output(), "term") }) {
				t.Fatal("the script has not received SIGTERM")
			}
			time.Sleep(time.Second) // for a second signal
			if err := os.WriteFile(filepath.Join(dir, "stop"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			awaitState(t, pid, ended)
			if n := strings.Count(l.Output(), "term"); n != 1 {
				t.Errorf("the script has received SIGTERM %d times", n)
			}
		})
	}
}

// TestLockReplacesWatchdog checks that a command stays watched after its watchdog was killed.
func TestLockReplacesWatchdog(t *testing.T) {
	t.Parallel()
	w := workers{t, t.TempDir()}
	l := newLockProcess(t, w.script("")+"echo up; wait").start()
	pids := w.pids()
	watchdog := func() int { return helperOf(l.Pid(), "command-watchdog") }
	first := watchdog()
	if first == 0 {
		t.Fatal("mosaik has no watchdog")
	}
	mustSignal(t, first, syscall.SIGKILL)
	if !eventually(func() bool { return watchdog() != 0 && watchdog() != first }) {
		t.Fatal("the watchdog was not replaced")
	}
	l.Signal(syscall.SIGKILL)
	for _, pid := range pids {
		awaitState(t, pid, ended)
	}
}

// TestServeEndsAllProcesses checks that the processes of a call end if it is canceled or mosaik dies, and that this spares the
// processes of an earlier call.
func TestServeEndsAllProcesses(t *testing.T) {
	t.Parallel()
	network := t.TempDir()
	server := proctest.Start(t, exec.Command("mosaik", "serve", network, "run", "sh"))
	call := func(last string) (*proctest.Process, map[string]int) {
		w := workers{t, t.TempDir()}
		return proctest.Start(t, exec.Command("mosaik", "call", "--timeout", proctest.Timeout.String(), network, "run", w.script("")+last)), w.pids()
	}
	finished, spared := call("exit")
	finished.Finish()
	for _, end := range []func(caller *proctest.Process){
		func(caller *proctest.Process) { caller.Signal(syscall.SIGTERM) },
		func(*proctest.Process) { server.Kill() },
	} {
		caller, pids := call("wait")
		end(caller)
		for _, pid := range pids {
			awaitState(t, pid, ended)
		}
	}
	expectRunning(t, spared, true)
}

func mustSignal(t *testing.T, pid int, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		t.Fatal(err)
	}
}
