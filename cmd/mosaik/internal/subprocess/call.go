package subprocess

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/functions"
)

// maxStderrBytes limits how much of a child process's standard error is returned to the caller.
const maxStderrBytes = 4 << 10

// Run runs command with request on its standard input and returns its standard output. If the command fails, the
// error is its standard error, if any. If ctx is canceled or the output exceeds [functions.MaxBytes], Run kills
// all processes of the command.
func (s *Supervisor) Run(ctx context.Context, command []string, request string) (string, error) {
	ctx, kill := context.WithCancelCause(ctx)
	defer kill(nil)
	child := exec.Command(command[0], command[1:]...)
	child.Stdin = strings.NewReader(request)
	child.WaitDelay = time.Second
	tooLarge := functions.Errorf(functions.ResourceExhausted, "the response exceeds %d bytes", functions.MaxBytes)
	stdout := limitedBuffer{limit: functions.MaxBytes, onOverflow: func() { kill(tooLarge) }}
	stderr := limitedBuffer{limit: maxStderrBytes, onOverflow: func() {}}
	child.Stdout, child.Stderr = &stdout, &stderr
	err := s.runUntil(ctx, child)
	switch {
	case context.Cause(ctx) == tooLarge:
		return "", tooLarge
	case ctx.Err() != nil && err != nil:
		return "", functions.Errorf(functions.Unavailable, "the process was killed because the call was canceled or the node is shutting down")
	case errors.Is(err, exec.ErrWaitDelay): // the process succeeded, but a descendant still holds its output open
		err = nil
	}
	if msg := strings.TrimSpace(stderr.buf.String()); err != nil && msg != "" {
		err = errors.New(msg)
	}
	return stdout.buf.String(), err
}

// runUntil is like child.Run, but kills all processes of the child when ctx is done.
func (s *Supervisor) runUntil(ctx context.Context, child *exec.Cmd) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	t, err := s.start(child, startOptions{})
	if err != nil {
		return err
	}
	defer t.release()
	exited := wait(child)
	select {
	case <-ctx.Done():
		return errors.Join(t.kill(), <-exited)
	case err := <-exited:
		if !exitedNormally(child.ProcessState, nil) {
			return errors.Join(err, t.end())
		}
		return err
	}
}

// limitedBuffer keeps the first limit bytes written to it. It discards the rest and calls onOverflow.
type limitedBuffer struct {
	buf        bytes.Buffer // not embedded, because io.Copy would use its ReadFrom and bypass the limit
	limit      int
	onOverflow func()
}

func (l *limitedBuffer) Write(b []byte) (int, error) {
	keep := min(len(b), l.limit-l.buf.Len())
	l.buf.Write(b[:keep])
	if keep < len(b) {
		l.onOverflow()
	}
	return len(b), nil
}
