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

// exitLockLost is the documented exit code of mosaik lock for a lock that was lost.
const exitLockLost = 123

// locked is mosaik lock with a shell script that runs under the lock.
type locked struct {
	*proctest.Process // nil before start
	t                 *testing.T
	cmd               *exec.Cmd
	read              string // the output that says has read
}

// underLock prepares a shell script that runs under a lock of its own, without a terminal.
func underLock(t *testing.T, script string, flags ...string) *locked {
	cmd := exec.Command("mosaik", slices.Concat([]string{"lock", t.Name() + t.TempDir(), "l"}, flags, []string{"--", "sh", "-c", script})...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return &locked{t: t, cmd: cmd}
}

// start returns when the script has printed "up".
func (l *locked) start() *locked {
	l.t.Helper()
	l.Process = proctest.Start(l.t, l.cmd)
	l.says("up\n")
	return l
}

// says waits for the next line of output and compares it.
func (l *locked) says(want string) {
	l.t.Helper()
	line := l.Next() + "\n"
	if l.read += line; line != want {
		l.t.Fatalf("the command printed %q, want %q", line, want)
	}
}

// ends waits until mosaik and all its descendants have exited, and compares the exit code.
func (l *locked) ends(code int) {
	l.t.Helper()
	if got := l.ExitCode(); got != code {
		l.t.Errorf("mosaik exited with %v, want %d", l.cmd.ProcessState, code)
	}
	if rest := strings.TrimPrefix(l.Output(), l.read); rest != "" {
		l.t.Errorf("the command printed %q", rest)
	}
}

// A command gets the signals of mosaik once, and so does all that it has started.
func TestLockPassesSignalsOn(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			if signal.Ignored(s) {
				t.Skip("this process ignores the signal, as under nohup, and so do those that it starts")
			}
			l := underLock(t, `trap 'echo told; [ $((n += 1)) = 2 ] && exit 3' INT TERM HUP; echo up; while :; do sleep 0.05; done`).start()
			for range 2 {
				l.Signal(s)
				l.says("told\n")
			}
			l.ends(3)
			up := filepath.Join(t.TempDir(), "up") // a shell may miss a signal just before it starts a program
			if err := os.WriteFile(up, []byte("up\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			l = underLock(t, "tail -f "+up+"; echo no").start()
			l.Signal(s)
			l.ends(128 + int(s))
		})
	}
}

// A command whose lock is lost is told to end, and killed if it does not.
func TestLockIsLost(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"ends":  `trap 'echo told; exit 0' TERM; echo up; while :; do sleep 0.05; done`,
		"stays": `trap 'echo told' TERM; echo up; while :; do sleep 0.05; done`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const lease = 2 * time.Second
			l := underLock(t, script, "--lease", lease.String()).start()
			l.Signal(syscall.SIGSTOP)
			time.Sleep(lease) // what the test is about
			l.Signal(syscall.SIGCONT)
			l.says("told\n")
			l.ends(exitLockLost)
		})
	}
}

// One that waits says why, and a signal ends it.
func TestWaitForLockEnds(t *testing.T) {
	t.Parallel()
	l := underLock(t, "echo no", "--join")
	l.Process = proctest.Start(t, l.cmd, proctest.MergeStderr())
	if l.read = l.Next() + "\n"; !strings.HasPrefix(l.read, "mosaik: waiting: ") {
		t.Errorf("the command printed %q", l.read)
	}
	l.Signal(syscall.SIGTERM)
	l.says("mosaik: interrupted\n")
	l.ends(128 + int(syscall.SIGTERM))
}
