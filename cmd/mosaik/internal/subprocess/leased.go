package subprocess

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// ErrLost reports that the lease has ended before the command exited.
var ErrLost = errors.New("the lock was lost before the command exited")

// Lease is the right to run a command.
type Lease struct {
	// Done is closed when the lease is lost.
	Done <-chan struct{}
	// Remaining returns how much longer the lease is guaranteed without a further renewal, or zero if it is lost.
	Remaining func() time.Duration
}

// deadline returns the time until which the lease is guaranteed. It reads the clock first, so a pause cannot make it late.
func (l Lease) deadline() time.Time { return time.Now().Add(l.Remaining()) }

// NextCheck returns the time to wait before looking for a renewal. The checks become more frequent near the deadline, so
// that a late renewal still counts.
func NextCheck(deadline time.Time) time.Duration {
	return min(max(time.Until(deadline)/10, time.Millisecond), 100*time.Millisecond)
}

// RunLeased is like child.Run, but forwards signals to the child and runs it only while the lease lasts. If the lease
// ends first, RunLeased ends all processes of the child and returns [ErrLost]. It also ends them if a signal has ended the
// child. It writes its messages to log.
func (s *Supervisor) RunLeased(child *exec.Cmd, lease Lease, signals <-chan os.Signal, log io.Writer) error {
	deadline := lease.deadline()
	if chans.Ready(lease.Done) || !deadline.After(time.Now()) { // Done may be closed a moment after the expiry.
		return ErrLost
	}
	t, err := s.start(child, startOptions{sharesTerminal: true, deadline: deadline})
	if err != nil {
		return err
	}
	defer t.release()
	report := func(err error) {
		if err != nil {
			fmt.Fprintln(log, "mosaik:", err)
		}
	}
	exited, received := wait(child), make(map[os.Signal]bool)
	for running := true; running; {
		select {
		case sig := <-signals:
			received[sig] = true
			t.forward(sig)
		case err = <-exited:
			running = false
		case <-lease.Done:
		case <-time.After(NextCheck(deadline)):
		}
		next := lease.deadline()
		// Once a deadline has passed, the watchdog may have sent signals, so a later renewal does not count.
		isLost := func() bool { return chans.Ready(lease.Done) || time.Now().After(deadline) }
		if !isLost() {
			t.extend(next)
		}
		if isLost() {
			// The log may be a full pipe, which must not delay the end.
			logged := chans.Go(func() { fmt.Fprintln(log, "mosaik: lock lost; ending all processes of the command") })
			err := t.expire()
			<-logged
			report(err)
			if running {
				<-exited
			}
			return ErrLost
		}
		deadline = next
	}
	for len(signals) > 0 { // A terminal signals both processes, and the child may have been faster.
		received[<-signals] = true
	}
	if !exitedNormally(child.ProcessState, received) {
		report(t.endLeased(lease, deadline))
	}
	return err
}

// endLeased is like end, but passes the renewals of the lease on to the watchdog, which would otherwise interrupt the cleanup
// at deadline.
func (t *tree) endLeased(lease Lease, deadline time.Time) error {
	ended := make(chan error, 1)
	go func() { ended <- t.end() }()
	for {
		select {
		case err := <-ended:
			return err
		case <-lease.Done:
			return <-ended
		case <-time.After(NextCheck(deadline)):
			deadline = lease.deadline()
			t.extend(deadline)
		}
	}
}
