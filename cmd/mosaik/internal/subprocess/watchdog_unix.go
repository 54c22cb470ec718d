//go:build unix

package subprocess

import (
	"encoding/binary"
	"errors"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// watchdogName is the only argument of a watchdog process, which is this program started again. It does not contain "mosaik",
// so that a command that kills mosaik by name spares the watchdog.
const watchdogName = "command-watchdog"

// orderTimeout limits the write of an order, which blocks only if the watchdog has been stopped for a long time.
const orderTimeout = time.Second

// init turns the process into a watchdog. Unlike a subcommand, this also works in test binaries.
func init() {
	if len(os.Args) == 1 && os.Args[0] == watchdogName {
		runWatchdog()
		os.Exit(0)
	}
}

// order tells a watchdog which command to watch, and replaces all earlier orders. The zero order makes it idle.
type order struct {
	Origin  origin
	Timeout time.Duration // how long the command may run without a further order; zero means for ever
}

func newOrder(o origin, deadline time.Time) order {
	if deadline.IsZero() {
		return order{Origin: o}
	}
	return order{o, max(time.Until(deadline), 1)}
}

// runWatchdog reads orders from standard input. It ends the command of the last order when the input closes, as it does when
// the parent dies, or when the order times out, as it does when the parent is stopped.
func runWatchdog() {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP) // A service manager may signal all processes.
	var last order
	for awaitInput(last.Timeout) {
		var next order
		if binary.Read(os.Stdin, binary.NativeEndian, &next) != nil {
			break
		}
		last = next
	}
	if last != (order{}) {
		_ = newFamily(last.Origin).end() // If the parent is alive, it reports the processes that remain.
	}
}

// awaitInput reports whether standard input is readable or closed within timeout, or at any time if timeout is zero. Unlike a
// read deadline, it does not miss input that has arrived while this process was not running.
func awaitInput(timeout time.Duration) bool {
	for deadline := time.Now().Add(timeout); ; {
		left := time.Until(deadline)
		millis := -1
		if timeout != 0 {
			millis = int(min(max(left.Milliseconds()+1, 0), math.MaxInt32))
		}
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(unix.Stdin), Events: unix.POLLIN}}, millis)
		if ready > 0 {
			return true
		}
		if err == nil && left < 0 {
			return false
		}
	}
}

// watchdog is the parent's handle of a watchdog process.
type watchdog struct {
	cmd    *exec.Cmd
	orders *os.File
}

// startWatchdog starts a watchdog. The first order is in the pipe before, so that it arrives even if this process dies.
func startWatchdog(first order) (*watchdog, error) {
	path, err := executable()
	if err != nil {
		return nil, err
	}
	input, orders, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer input.Close()
	// A separate session keeps away the signals for the terminal and for the process group of this process.
	cmd := &exec.Cmd{Path: path, Args: []string{watchdogName}, Stdin: input, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if err = binary.Write(orders, binary.NativeEndian, first); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		orders.Close()
		return nil, err
	}
	return &watchdog{cmd, orders}, nil
}

// send writes an order. If that fails, it stops the watchdog.
func (w *watchdog) send(o order) error {
	err := errors.Join(w.orders.SetWriteDeadline(time.Now().Add(orderTimeout)), binary.Write(w.orders, binary.NativeEndian, o))
	if err != nil {
		w.stop()
	}
	return err
}

// trigger makes the watchdog end its command, and waits until it has exited. It fails if the watchdog was killed.
func (w *watchdog) trigger() error {
	w.orders.Close()
	wake(w.cmd.Process)
	return w.cmd.Wait()
}

// stop kills the watchdog, without any effect on its command.
func (w *watchdog) stop() {
	_ = w.cmd.Process.Kill() // It may have exited.
	_ = w.trigger()
}

// Supervisor runs commands. The zero value is ready for use, and the methods are safe for concurrent use.
type Supervisor struct {
	mu sync.Mutex
	// idle holds the watchdogs of finished commands, because starting one takes longer than many commands. There are at most as
	// many as commands have run at the same time.
	idle []*watchdog
}

// Close stops the helper processes of the commands that have finished.
func (s *Supervisor) Close() {
	for w := s.takeIdle(); w != nil; w = s.takeIdle() {
		w.stop()
	}
}

// watch sends an order, and returns the watchdog that has received it. That is w, unless w is nil or has exited.
func (s *Supervisor) watch(w *watchdog, o order) (*watchdog, error) {
	if w == nil {
		w = s.takeIdle()
	}
	if w != nil && w.send(o) == nil {
		return w, nil
	}
	return startWatchdog(o)
}

// takeIdle returns an idle watchdog, or nil.
func (s *Supervisor) takeIdle() *watchdog {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle) == 0 {
		return nil
	}
	w := s.idle[0]
	s.idle = s.idle[1:]
	return w
}

// putIdle makes w forget its command, and keeps it for the next one.
func (s *Supervisor) putIdle(w *watchdog) {
	if w.send(order{}) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, w)
}
