//go:build unix

package subprocess

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
)

func newSupervisor(t *testing.T) *Supervisor {
	s := new(Supervisor)
	t.Cleanup(s.Close)
	return s
}

// TestCancelKillsDescendants checks that canceling a call also kills the processes that the child started.
func TestCancelKillsDescendants(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := newSupervisor(t).Run(ctx, []string{"sh", "-c", `sh -c 'echo up; sleep 30; :' >"$0"; :`, path}, "")
		done <- err
	}()
	pipe, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	if _, err := io.ReadFull(pipe, make([]byte, 3)); err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "the call was canceled") {
		t.Errorf("got %v, want a cancellation error", err)
	}
	if err := pipe.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := pipe.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("a descendant is still running: %v", err)
	}
}

// TestChildOutputLimits checks that an oversized response kills the process, and that standard error is truncated.
func TestChildOutputLimits(t *testing.T) {
	t.Parallel()
	_, err := newSupervisor(t).Run(t.Context(), []string{"sh", "-c", "while :; do printf '%99999s'; done"}, "")
	if e, ok := errors.AsType[*functions.Error](err); !ok || e.Code != functions.ResourceExhausted {
		t.Errorf("unbounded output: got %v, want ResourceExhausted", err)
	}
	response, err := newSupervisor(t).Run(t.Context(), []string{"sh", "-c", "printf '%99999s' | tr ' ' x >&2; exit 1"}, "")
	if response != "" || err == nil || err.Error() != strings.Repeat("x", maxStderrBytes) {
		t.Errorf("large standard error: got %d bytes of output and error %v", len(response), err)
	}
}

// TestChildSucceedsWhileDescendantRuns checks that a call succeeds when the child exits with code 0, even if a
// descendant still holds its output open.
func TestChildSucceedsWhileDescendantRuns(t *testing.T) {
	t.Parallel()
	response, err := newSupervisor(t).Run(t.Context(), []string{"sh", "-c", "sleep 3 & echo started"}, "")
	if response != "started\n" || err != nil {
		t.Errorf("got %q, %v", response, err)
	}
}
