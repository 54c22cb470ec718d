package command

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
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

// shell is an interactive bash on a pseudoterminal. In its commands, $LOCK stands for "mosaik lock" with all arguments
// before the command.
type shell struct {
	t      *testing.T
	dir    string
	master *os.File

	mu     sync.Mutex
	screen []byte // all output
	read   int    // the length of the output that expect has consumed
}

// Write collects the output.
func (s *shell) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.screen = append(s.screen, b...)
	return len(b), nil
}

// startShell starts a shell in a directory with the given scripts.
func startShell(t *testing.T, scripts map[string]string) *shell {
	t.Helper()
	master, slave := openTerminal(t)
	s := &shell{t: t, dir: t.TempDir(), master: master}
	for name, text := range scripts {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// The test may have inherited ignored signals, which a shell would pass on to its jobs.
	cmd := exec.Command("env", "--default-signal", tier.Tool(t, "bash"), "--norc", "--noediting", "-ib")
	cmd.Env = append(os.Environ(), "PS1=prompt:", "HISTFILE=", "LC_ALL=C", fmt.Sprintf("LOCK=mosaik lock %s l --lease 1m --", s.dir))
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = s.dir, slave, slave, slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	bash := proctest.Start(t, cmd)
	slave.Close()
	go io.Copy(s, master) // It ends when all processes have closed the terminal.
	t.Cleanup(func() {
		bash.Signal(syscall.SIGHUP) // bash passes it on to its jobs
		_ = bash.Wait()
	})
	s.expect("prompt:")
	return s
}

// press types keys, and waits for output that matches a pattern.
func (s *shell) press(keys, pattern string) {
	s.t.Helper()
	if _, err := s.master.WriteString(keys); err != nil {
		s.t.Fatal(err)
	}
	s.expect(pattern)
}

// expect waits for output that matches a pattern, and consumes it.
func (s *shell) expect(pattern string) {
	s.t.Helper()
	re, screen := regexp.MustCompile(pattern), ""
	matched := eventually(func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		screen = string(s.screen)
		match := re.FindIndex(s.screen[s.read:])
		if match != nil {
			s.read += match[1]
		}
		return match != nil
	})
	if !matched {
		s.t.Fatalf("the terminal does not show %#q:\n%s", pattern, screen)
	}
}

const (
	ctrlC = "\x03"
	ctrlZ = "\x1a"
)

// TestLockUnderJobControl checks that the terminal, Ctrl-Z and Ctrl-C reach a command in each kind of job.
func TestLockUnderJobControl(t *testing.T) {
	t.Parallel()
	for name, line := range map[string]string{
		"alone":            "$LOCK sh dialog",
		"pipeline start":   "$LOCK sh dialog | cat",
		"pipeline end":     "true | $LOCK sh dialog",
		"script":           "sh script",
		"nested":           "$LOCK mosaik lock $PWD inner --lease 1m sh dialog",
		"background start": "$LOCK sh dialog &",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startShell(t, map[string]string{
				// A background process of a script ignores Ctrl-C.
				"dialog": `sleep 100 & echo $! >worker; echo up; while read -r line </dev/tty; do echo "got $line"; done`,
				"script": "$LOCK sh dialog; echo continued",
			})
			s.press(line+"\n", `up\r`)
			if strings.HasSuffix(line, "&") {
				s.expect("Stopped") // by its read
				s.press("fg\n", "dialog")
			}
			s.press("one\n", "got one")
			s.press(ctrlZ, "(?s)Stopped.*prompt:")
			worker := awaitPid(t, filepath.Join(s.dir, "worker"))
			awaitState(t, worker, "T")
			s.press("fg\n", "dialog|script")
			s.press("two\n", "got two")
			s.press(ctrlC, "prompt:")
			awaitState(t, worker, ended)
			s.press("$LOCK echo free$((1+1))\n", "free2")
			s.expect("prompt:")
		})
	}
}

// TestCtrlCEndsLoopAroundLock checks that Ctrl-C ends a bash script, whether its lock command holds the lock or waits for it.
func TestCtrlCEndsLoopAroundLock(t *testing.T) {
	t.Parallel()
	s := startShell(t, map[string]string{
		"holds": `while :; do $LOCK sed 's/^/got /'; done`,
		"waits": `while :; do $LOCK true; done`,
	})
	s.press("bash holds\none\n", "got one")
	s.press(ctrlC, "prompt:")
	s.press("$LOCK bash waits\n", "started under the same lock, which is not reentrant")
	s.press(ctrlC, "prompt:")
}

// TestLockSharesTerminal checks that the other processes of a job can use the terminal while the command runs, and afterwards.
func TestLockSharesTerminal(t *testing.T) {
	t.Parallel()
	s := startShell(t, map[string]string{
		"pager":  `read -r first; echo "$first"; read -r key </dev/tty; echo "pager got $key"; echo >fifo`,
		"script": `mkfifo fifo; $LOCK sh -c 'echo up; cat fifo' | sh pager; read -r line; echo "script got $line"`,
	})
	s.press("sh script\n", `up\r`)
	s.press("q\n", "pager got q")
	s.press("next\n", "(?s)script got next.*prompt:")

	s.press("PS1=inner$((1+1)): $LOCK bash --norc --noediting -i\n", "inner2:")
	s.press("sed 's/^/got /'\nhello\n", "got hello")
	s.press(ctrlZ, "(?s)Stopped.*inner2:")
	s.press("fg\nagain\n", "got again")
	s.press(ctrlC, "inner2:")
	s.press("exit 7\n", "prompt:")
	s.press("echo code $?\n", "code 7")
}

// ended is the state of a process that has exited, whether or not its parent has waited for it.
const ended = "Z"

// stateOf returns the state of a process, as ps(1) prints it.
func stateOf(pid int) string {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ended
	}
	return strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))[0]
}

func awaitState(t *testing.T, pid int, want string) {
	t.Helper()
	if !eventually(func() bool { return stateOf(pid) == want }) {
		t.Fatalf("process %d has the state %s, want %s", pid, stateOf(pid), want)
	}
}

// awaitPid waits until a process has written its id to a file. It kills the process at the end of the test.
func awaitPid(t *testing.T, path string) (pid int) {
	t.Helper()
	if !eventually(func() bool {
		text, _ := os.ReadFile(path)
		pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return pid != 0
	}) {
		t.Fatalf("%s has no process id", path)
	}
	if p, err := os.FindProcess(pid); err == nil { // It has a pidfd, so it cannot kill a later process with this id.
		t.Cleanup(func() { _ = p.Kill() })
	}
	return pid
}
