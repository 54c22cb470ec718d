//go:build unix

package subprocess

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// TestLateRenewalDoesNotCount checks that the lease is lost once the watchdog may have acted, even if it is renewed afterwards.
func TestLateRenewalDoesNotCount(t *testing.T) {
	t.Parallel()
	const first = 100 * time.Millisecond
	calls := 0
	lease := Lease{Remaining: func() time.Duration {
		calls++
		if calls == 1 {
			return first
		}
		time.Sleep(2 * first) // This stands for a pause of the process.
		return time.Minute
	}}
	if err := newSupervisor(t).RunLeased(exec.Command("sleep", "30"), lease, nil, io.Discard); !errors.Is(err, ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
}

// TestExpiredLeaseStartsNothing checks that a process that was paused beyond its lease does not start its command.
func TestExpiredLeaseStartsNothing(t *testing.T) {
	t.Parallel()
	child, lease := exec.Command("true"), Lease{Remaining: func() time.Duration { return 0 }}
	if err := newSupervisor(t).RunLeased(child, lease, nil, io.Discard); !errors.Is(err, ErrLost) || child.Process != nil {
		t.Errorf("got %v and the process %v, want ErrLost and no process", err, child.Process)
	}
}

// TestCleanupOutlastsRenewedLease checks that the processes of a killed command can clean up for longer than one lease time.
func TestCleanupOutlastsRenewedLease(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "clean")
	child := exec.Command("sh", "-c", `(trap 'sleep 3 && echo >"$0"; exit' TERM; sleep 30 & kill -KILL $$; wait) & wait`, path)
	lease := Lease{Remaining: func() time.Duration { return 2 * time.Second }}
	err := newSupervisor(t).RunLeased(child, lease, nil, io.Discard)
	if _, killed := errors.AsType[*exec.ExitError](err); !killed {
		t.Errorf("got %v, want the signal of the command", err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Errorf("the cleanup was interrupted: %v", err)
	}
}
