// Package proctest runs child processes for tests. It reads their output, waits for output with a timeout, and kills
// them when the test finishes. On Linux, a child is also killed when the test binary dies.
package proctest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Timeout bounds each wait for the output or the exit of a child process. It is long enough for a busy host.
const Timeout = time.Minute

// Process is a running child process. Its methods are safe for concurrent use, but methods that can fail the test must
// be called from the test's goroutine.
type Process struct {
	t      testing.TB
	cmd    *exec.Cmd
	output *output

	writing sync.Mutex     // serializes writes to stdin
	stdin   io.WriteCloser // nil if the caller has set cmd.Stdin

	reap   func()        // lets run call cmd.Wait; it may be called repeatedly
	exited chan struct{} // closed when the process has exited and its output is read
	err    error         // the result of cmd.Wait; valid once exited is closed
}

// Option changes how [Start] runs a process.
type Option func(*settings)

type settings struct {
	via    func(start func() error) error
	onLine func(line string)
	merge  bool
	zombie bool
}

// Via makes wrap start the process. wrap must call start on the calling goroutine, for example after moving the thread
// into a network namespace.
func Via(wrap func(start func() error) error) Option { return func(s *settings) { s.via = wrap } }

// OnLine passes each line of output to fn, without the line ending, instead of keeping it for [Process.Next]. fn runs on
// one goroutine, and its last call returns before [Process.Exited] is closed.
func OnLine(fn func(line string)) Option { return func(s *settings) { s.onLine = fn } }

// MergeStderr makes standard error part of the output.
func MergeStderr() Option { return func(s *settings) { s.merge = true } }

// KeepZombie leaves the process a zombie after it exits, until [Process.Kill] or [Process.Wait] is called.
func KeepZombie() Option { return func(s *settings) { s.zombie = true } }

// Start starts cmd, or fails the test. The process is killed at the end of the test if it still runs.
//
// Streams that the caller has set in cmd are left as they are. Otherwise standard input is a pipe for [Process.Send],
// standard output is read line by line, and standard error goes to the test's log.
func Start(t testing.TB, cmd *exec.Cmd, opts ...Option) *Process {
	t.Helper()
	p, err := TryStart(t, cmd, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TryStart is like [Start], but returns an error instead of failing the test. Any goroutine may call it.
func TryStart(t testing.TB, cmd *exec.Cmd, opts ...Option) (*Process, error) {
	s := settings{via: func(start func() error) error { return start() }}
	for _, opt := range opts {
		opt(&s)
	}
	p := &Process{t: t, cmd: cmd, output: newOutput(s.onLine), exited: make(chan struct{})}
	if cmd.Stdin == nil {
		var err error
		if p.stdin, err = cmd.StdinPipe(); err != nil {
			return nil, fmt.Errorf("start %v: %w", cmd, err)
		}
	}
	if cmd.Stdout == nil {
		cmd.Stdout = p.output
	}
	if s.merge {
		cmd.Stderr = cmd.Stdout
	} else if cmd.Stderr == nil {
		cmd.Stderr = t.Output()
	}
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, Timeout) // A descendant may keep the output open.
	killWithParent(cmd)

	started, reap := make(chan error), make(chan struct{})
	p.reap = sync.OnceFunc(func() { close(reap) })
	if !s.zombie {
		p.reap()
	}
	go p.run(s.via, started, reap)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %v: %w", cmd, err)
	}
	t.Cleanup(p.Kill)
	return p, nil
}

// run starts the process and waits for it. Linux sends the parent-death signal when the thread that started a process
// exits, so run stays locked to that thread.
func (p *Process) run(via func(start func() error) error, started chan<- error, reap <-chan struct{}) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := via(p.cmd.Start)
	if err != nil && p.cmd.Process != nil { // The wrapper failed after the start.
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
	}
	started <- err
	if err != nil {
		return
	}
	<-reap
	p.err = p.cmd.Wait()
	p.output.flush()
	close(p.exited)
}

// Pid returns the process id.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Write writes to the standard input of the process. Concurrent writes are not interleaved. It blocks while the pipe
// is full, until the process reads or exits.
func (p *Process) Write(b []byte) (int, error) {
	p.writing.Lock()
	defer p.writing.Unlock()
	return p.stdin.Write(b)
}

// Send writes a line to the standard input of the process, or fails the test.
func (p *Process) Send(line string) {
	p.t.Helper()
	if _, err := io.WriteString(p, line+"\n"); err != nil {
		p.t.Fatalf("write to %v: %v; its output:\n%s", p.cmd, err, p.Output())
	}
}

// CloseInput closes the standard input of the process, as Ctrl-D does.
func (p *Process) CloseInput() { _ = p.stdin.Close() }

// Signal sends a signal to the process. It does nothing if the process has exited.
func (p *Process) Signal(signal os.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Errorf("signal %v: %v", p.cmd, err)
	}
}

// Kill kills the process if it still runs, and waits until it has exited and its output is read.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // It fails only if the process has exited.
	p.reap()
	<-p.exited
}

// Exited returns a channel that is closed when the process has exited and its output is read.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Wait waits until the process has exited and returns the result of [exec.Cmd.Wait]. After [Timeout] it kills the
// process and marks the test as failed.
func (p *Process) Wait() error {
	p.t.Helper()
	p.reap()
	if !chans.WaitFor(Timeout, p.exited) {
		p.Kill()
		p.t.Errorf("%v did not exit within %v; its output:\n%s", p.cmd, Timeout, p.Output())
	}
	return p.err
}

// ExitCode waits like [Process.Wait] and returns the exit code, or -1 if a signal terminated the process.
func (p *Process) ExitCode() int {
	p.t.Helper()
	_ = p.Wait()
	return p.cmd.ProcessState.ExitCode()
}

// Finish waits like [Process.Wait], and marks the test as failed unless the process exits with code 0.
func (p *Process) Finish() {
	p.t.Helper()
	if err := p.Wait(); err != nil {
		p.t.Errorf("%v: %v; its output:\n%s", p.cmd, err, p.Output())
	}
}
