//go:build unix

package command

import (
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// exitLockLost is the documented exit code of "mosaik lock" when the lock is lost.
const exitLockLost = 123

// shortLease is the lease of the tests that wait for its expiry. It leaves time for an election on a busy host.
const shortLease = 6 * time.Second

// lockProcess is a "mosaik lock" process that runs a shell script.
type lockProcess struct {
	*proctest.Process // nil before start
	t                 *testing.T
	cmd               *exec.Cmd
	consumed          string // the output that expectLine has consumed
}

// newLockProcess prepares a process that runs script under a lock that is private to the test, without a terminal.
func newLockProcess(t *testing.T, script string, flags ...string) *lockProcess {
	cmd := exec.Command("mosaik", slices.Concat([]string{"lock", t.Name() + t.TempDir(), "l"}, flags, []string{"--", "sh", "-c", script})...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return &lockProcess{t: t, cmd: cmd}
}

// start starts the process and waits until the script prints "up".
func (l *lockProcess) start() *lockProcess {
	l.t.Helper()
	l.Process = proctest.Start(l.t, l.cmd)
	l.expectLine("up\n")
	return l
}

// expectLine waits for the next line of output and checks that it equals want.
func (l *lockProcess) expectLine(want string) {
	l.t.Helper()
	line := l.Next() + "\n"
	l.consumed += line
	if line != want {
		l.t.Fatalf("the command printed %q, want %q", line, want)
	}
}

// expectExit waits until mosaik and all its descendants have exited, and checks the exit code and that no output is
// left.
func (l *lockProcess) expectExit(code int) {
	l.t.Helper()
	if got := l.ExitCode(); got != code {
		l.t.Errorf("mosaik exited with %v, want %d", l.cmd.ProcessState, code)
	}
	if rest := strings.TrimPrefix(l.Output(), l.consumed); rest != "" {
		l.t.Errorf("unexpected output %q", rest)
	}
}

// TestLockForwardsSignals checks that each signal reaches the child exactly once, and also reaches the child's
// descendants.
func TestLockForwardsSignals(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			if signal.Ignored(s) {
				t.Skip("this process and its children ignore the signal, as under nohup")
			}
			l := newLockProcess(t, `trap 'echo signaled; [ $((n += 1)) = 2 ] && exit 3' INT QUIT TERM HUP; ulimit -c 0; echo up; while :; do sleep 0.05; done`).start()
			for range 2 {
				l.Signal(s)
				l.expectLine("signaled\n")
			}
			l.expectExit(3)
			up := filepath.Join(t.TempDir(), "up") // a shell may miss a signal just before it starts a program
			if err := os.WriteFile(up, []byte("up\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			l = newLockProcess(t, "ulimit -c 0; tail -f "+up+"; echo no").start()
			l.Signal(s)
			if s != syscall.SIGINT {
				l.expectExit(128 + int(s))
			} else if err := l.Wait(); l.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != s {
				t.Errorf("mosaik has not died from the signal: %v", err)
			}
		})
	}
}

// TestLockLossTerminatesChild checks that the child gets SIGTERM when the lock is lost, and SIGKILL if it keeps
// running.
func TestLockLossTerminatesChild(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"exits on SIGTERM": `trap 'echo signaled; exit 0' TERM; echo up; while :; do sleep 0.05; done`,
		"ignores SIGTERM":  `trap 'echo signaled' TERM; echo up; while :; do sleep 0.05; done`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLockProcess(t, script, "--lease", shortLease.String()).start()
			l.Signal(syscall.SIGSTOP)
			l.expectLine("signaled\n")
			l.Signal(syscall.SIGCONT)
			l.expectExit(exitLockLost)
		})
	}
}

// TestLockWaitIsInterruptible checks that a waiting process prints the reason for the wait, and exits on a signal.
func TestLockWaitIsInterruptible(t *testing.T) {
	t.Parallel()
	l := newLockProcess(t, "echo no", "--join")
	l.Process = proctest.Start(t, l.cmd, proctest.MergeStderr())
	l.consumed = l.Next() + "\n"
	if !strings.HasPrefix(l.consumed, "mosaik: waiting: ") {
		t.Errorf("the command printed %q", l.consumed)
	}
	l.Signal(syscall.SIGTERM)
	l.expectLine("mosaik: interrupted\n")
	l.expectExit(128 + int(syscall.SIGTERM))
}
