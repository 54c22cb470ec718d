package lockcmd

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/subprocess"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// remoteLock is a command's handle of its keeper.
type remoteLock struct {
	keeper *subprocess.Helper
	// deadline is the time until which the lease is guaranteed. It is nil until the lock is acquired.
	deadline atomic.Pointer[time.Time]
}

func startKeeper() (*remoteLock, error) {
	keeper, err := subprocess.StartHelper(keeperName)
	if err != nil {
		return nil, &cli.ExitError{Code: ExitLockFailed, Err: fmt.Errorf("start the process %s: %w", keeperName, err)}
	}
	return &remoteLock{keeper: keeper}, nil
}

// acquire waits for the lock and returns its fencing token. It returns zero if the keeper has exited.
func (r *remoteLock) acquire() (token uint64) {
	if binary.Read(r.keeper, binary.NativeEndian, new(report)) != nil {
		return 0
	}
	for {
		if token, err := r.refresh(); token != 0 || err != nil {
			return token
		}
	}
}

// refresh asks for the lease, and updates the deadline.
func (r *remoteLock) refresh() (token uint64, _ error) {
	asked := time.Now() // before the keeper reads its clock, so that a pause cannot make the deadline late
	if _, err := r.keeper.Write([]byte{askLease}); err != nil {
		return 0, err
	}
	var answer report
	if err := binary.Read(r.keeper, binary.NativeEndian, &answer); err != nil {
		return 0, err
	}
	r.deadline.Store(new(asked.Add(answer.Remaining)))
	return answer.Token, nil
}

// follow keeps the acquired lease alive until ctx is done or the lease is lost.
func (r *remoteLock) follow(ctx context.Context) subprocess.Lease {
	remaining := func() time.Duration { return max(time.Until(*r.deadline.Load()), 0) }
	lost := chans.Go(func() {
		for remaining() > 0 && backoff.Sleep(ctx, subprocess.NextCheck(*r.deadline.Load())) {
			if _, err := r.refresh(); err != nil {
				return
			}
		}
	})
	return subprocess.Lease{Done: lost, Remaining: remaining}
}

// release makes the keeper release the lock or stop waiting for it, and returns once the keeper has exited.
func (r *remoteLock) release() *os.ProcessState {
	_, _ = r.keeper.Write([]byte{askRelease}) // The keeper may have exited.
	return r.keeper.Wait()
}

// keeperError returns the error for a keeper that has exited without the lock.
func keeperError(state *os.ProcessState) error {
	if code := state.ExitCode(); code == 1 || code >= ExitLockLost {
		return &cli.ExitError{Code: code} // The keeper has printed the reason.
	}
	return &cli.ExitError{Code: ExitLockFailed, Err: fmt.Errorf("the process %s has ended before the lock was acquired: %v", keeperName, state)}
}
