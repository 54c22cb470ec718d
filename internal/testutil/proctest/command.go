package proctest

import (
	"os"
	"os/exec"
	"testing"
)

// Self returns a command that starts the test binary again. env lists additional environment variables as NAME=value,
// which TestMain can use to select the child's role.
func Self(env ...string) *exec.Cmd {
	self, err := os.Executable()
	if err != nil {
		self = os.Args[0]
	}
	cmd := exec.Command(self)
	// By default a process with the race detector sleeps for a second before it exits.
	cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	cmd.Env = append(cmd.Env, env...)
	return cmd
}

// Run runs cmd with empty input until it exits, and returns its standard output and standard error together. The error is
// the result of [exec.Cmd.Wait]. Only the test's own timeout bounds the run, so cmd may be a long build.
func Run(t testing.TB, cmd *exec.Cmd, opts ...Option) (string, error) {
	t.Helper()
	p := Start(t, cmd, append(opts, MergeStderr())...)
	if p.stdin != nil {
		p.CloseInput()
	}
	<-p.exited
	return p.Output(), p.err
}

// MustRun is like [Run], but fails the test unless cmd exits with code 0.
func MustRun(t testing.TB, cmd *exec.Cmd, opts ...Option) string {
	t.Helper()
	out, err := Run(t, cmd, opts...)
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return out
}
