package proctest

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

const childEnv = "MOSAIK_PROCTEST_CHILD"

// TestMain makes a child process echo its input. At the end of the input it prints an incomplete line and exits with 3.
func TestMain(m *testing.M) {
	if os.Getenv(childEnv) == "" {
		goleak.VerifyTestMain(m)
		return
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		fmt.Println("echo", in.Text())
	}
	fmt.Fprint(os.Stderr, "error ")
	fmt.Print("bye")
	os.Exit(3)
}

func echo() *exec.Cmd { return Self(childEnv + "=1") }

func TestReadOutput(t *testing.T) {
	p := Start(t, echo())
	if got := p.Ask("one"); got != "echo one" {
		t.Errorf("Ask returned %q", got)
	}
	p.Send("two")
	p.Send("three")
	if got := p.Expect(`echo (one|three)`)[1]; got != "three" {
		t.Errorf("Expect matched %q, which was already read", got)
	}
	if got := p.Find(Timeout, `echo (t\w+)`)[1]; got != "two" {
		t.Errorf("Find matched %q, want the first match", got)
	}
	p.CloseInput()
	if code := p.ExitCode(); code != 3 {
		t.Errorf("exit code %d, want 3", code)
	}
	if got, want := p.Output(), "echo one\necho two\necho three\nbye\n"; got != want {
		t.Errorf("the output is %q, want %q", got, want)
	}
}

func TestOnLine(t *testing.T) {
	var lines []string
	p := Start(t, echo(), OnLine(func(line string) { lines = append(lines, line) }))
	p.Send("one")
	p.CloseInput()
	<-p.Exited()
	if !slices.Equal(lines, []string{"echo one", "bye"}) {
		t.Errorf("got %q", lines)
	}
}

func TestRun(t *testing.T) {
	out, err := Run(t, echo())
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || out != "error bye\n" {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestKilledWhenTestEnds(t *testing.T) {
	var p *Process
	t.Run("start", func(t *testing.T) { p = Start(t, echo()) })
	select {
	case <-p.Exited():
	default:
		t.Error("the process outlives its test")
	}
}

func TestWrapperFailsAfterStart(t *testing.T) {
	cmd, failure := echo(), errors.New("no namespace")
	_, err := TryStart(t, cmd, Via(func(start func() error) error { return errors.Join(start(), failure) }))
	if !errors.Is(err, failure) || cmd.ProcessState == nil {
		t.Errorf("got error %v and process state %v", err, cmd.ProcessState)
	}
}

// failing is a test that records its failure.
type failing struct {
	testing.TB
	message chan string
}

func (f failing) Fatalf(format string, args ...any) {
	f.message <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// Waiting for a line fails the test if the process exits or the timeout expires. The failure includes the output.
func TestWaitFails(t *testing.T) {
	for want, wait := range map[string]func(*Process){
		"exited (exit status 3)": func(p *Process) { p.CloseInput(); p.Expect("never") },
		"within 1ms":             func(p *Process) { p.Find(time.Millisecond, "never") },
	} {
		f := failing{t, make(chan string, 2)}
		p := Start(f, echo())
		p.Ask("one")
		go func() {
			wait(p)
			f.message <- "the wait returned"
		}()
		if got := <-f.message; !strings.Contains(got, want) || !strings.Contains(got, "echo one") {
			t.Errorf("got %q, want %q and the output", got, want)
		}
	}
}
