package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// Exit codes of "mosaik lock" where the command has none. From 124 on they are those of timeout(1), which scripts know.
const (
	codeLost       = 123
	codeTaken      = 124
	codeFailed     = 125
	codeNotStarted = 126
	codeNotFound   = 127
	codeSignal     = 128 // and the number of the signal
)

// lockGrace is how long a command may take to end after its lock was lost.
const lockGrace = 5 * time.Second

// lockFlags are what "mosaik lock" can be told.
type lockFlags struct {
	network     networkFlags
	require     requireFlags
	wait, lease time.Duration
	try, join   bool
}

func lockCommand() *cobra.Command {
	var flags lockFlags
	cmd := &cobra.Command{
		Use:   "lock NETWORK NAME COMMAND...",
		Short: "Run a command while holding a lock",
		Long: `Takes a lock, runs the command, and frees the lock when the command has ended. Others get the lock
in the order in which they have asked for it. Put -- before a command with flags:

  mosaik lock my-network nightly --wait 10m -- backup.sh --all

$MOSAIK_LOCK_TOKEN is higher for each holder than for those before, so a resource can refuse what
comes from one that has lost the lock. SIGINT, SIGTERM and SIGHUP are passed on to the command. If
the lock is lost, the command gets SIGTERM, and SIGKILL 5 s later.

The exit code is that of the command, or 128 and the number of the signal that ended it, or

  123  the lock was lost while the command ran
  124  the lock was not free within --wait, or not at once with --try
  125  the lock could not be taken for another reason
  126  the command could not be started
  127  the command was not found
    1  wrong flags or arguments; nothing was run`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return lockAndRun(cmd, &flags, args[0], args[1], args[2:])
		},
	}
	flags.network.add(cmd)
	flags.require.add(cmd)
	cmd.Flags().DurationVar(&flags.wait, "wait", 0, "how long to wait for the lock; 0, the default, means for ever")
	cmd.Flags().BoolVar(&flags.try, "try", false, "do not wait while another one holds the lock")
	cmd.Flags().DurationVar(&flags.lease, "lease", 10*time.Second, "how long the lock stays taken when this process or its host has crashed")
	cmd.Flags().BoolVar(&flags.join, "join", false, "only take a lock that programs of the network have opened; without it, this command may be the first")
	return cmd
}

func lockAndRun(cmd *cobra.Command, flags *lockFlags, network, name string, command []string) error {
	if _, err := exec.LookPath(command[0]); err != nil {
		return notStarted(err)
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // by nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	defer signal.Stop(signals)

	ctx := context.WithoutCancel(cmd.Context()) // the signals that end it are for the command
	opts, err := flags.network.options()
	if err != nil {
		return err
	}
	own, err := flags.require.options()
	if err != nil {
		return err
	}
	net, err := mosaik.New(ctx, network, opts...)
	if err != nil {
		return &exitError{codeFailed, err}
	}
	defer net.Close()
	own = append(own, collections.LeaseTime(flags.lease))
	if flags.join {
		own = append(own, collections.Observer())
	}
	lock, err := collections.NewLock(net, name, own...)
	if err != nil {
		return &exitError{codeFailed, err}
	}
	defer lock.Close()

	waiting, stop := context.WithCancel(ctx)
	defer stop()
	var lease *collections.Lease
	taken := make(chan struct{})
	go func() {
		defer close(taken)
		lease, err = takeLock(waiting, cmd, lock, flags)
	}()
	select {
	case <-taken:
	case s := <-signals:
		stop()
		<-taken
		return &exitError{codeOf(s), errors.New("interrupted")} // a lease that was got all the same ends with the lock
	}
	if err != nil {
		return err
	}
	child := exec.Command(command[0], command[1:]...)
	child.Env = append(os.Environ(), "MOSAIK_LOCK_TOKEN="+strconv.FormatUint(lease.Token(), 10))
	child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	result := runLocked(cmd, child, lease, signals)
	ending, cancel := context.WithTimeout(ctx, lockGrace)
	defer cancel()
	if err := lease.Release(ending); err != nil && !errors.Is(err, collections.ErrLost) {
		cmd.PrintErrf("mosaik: the lock is free in %v at the latest: %v\n", flags.lease, err)
	}
	return result
}

// takeLock waits for the lock as the flags say.
func takeLock(ctx context.Context, cmd *cobra.Command, lock *collections.Lock, flags *lockFlags) (*collections.Lease, error) {
	if flags.wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, flags.wait)
		defer cancel()
	}
	for said := false; ; said = true {
		var lease *collections.Lease
		var err error
		if flags.try {
			lease, _, err = lock.TryAcquire(ctx)
		} else {
			lease, err = lock.Acquire(ctx)
		}
		switch {
		case lease != nil:
			return lease, nil
		case err == nil || errors.Is(err, context.DeadlineExceeded):
			why := lock.Status().Reason
			if holder, held := lock.Holder(); held {
				why = "held by " + holder
			}
			return nil, &exitError{codeTaken, fmt.Errorf("the lock was not free: %s", why)}
		case flags.try || !errors.Is(err, groups.ErrOffline):
			return nil, &exitError{codeFailed, err}
		case !said:
			cmd.PrintErrf("mosaik: waiting: %v\n", err)
		}
	}
}

// runLocked runs the command until it ends, or is ended because the lease was lost.
func runLocked(cmd *cobra.Command, child *exec.Cmd, lease *collections.Lease, signals <-chan os.Signal) error {
	runtime.LockOSThread() // the command ends with the thread
	defer runtime.UnlockOSThread()
	heir(child)
	if err := child.Start(); err != nil {
		return notStarted(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- child.Wait() }()
	lost, kill := lease.Done(), (<-chan time.Time)(nil)
	for {
		select {
		case s := <-signals:
			passOn(child, s)
		case <-lost:
			cmd.PrintErrf("mosaik: the lock is lost: the command is told to end, and killed after %v\n", lockGrace)
			tell(child, syscall.SIGTERM)
			lost, kill = nil, time.After(lockGrace)
		case <-kill:
			tell(child, syscall.SIGKILL)
		case err := <-ended:
			select {
			case <-lease.Done():
				return &exitError{codeLost, errors.New("the lock was lost before the command had ended")}
			default:
				return endOf(err)
			}
		}
	}
}

// endOf returns how a command has ended as the exit code of this one.
func endOf(err error) error {
	e, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err
	}
	if s, ok := e.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return &exitError{code: codeOf(s.Signal())}
	}
	return &exitError{code: e.ExitCode()}
}

func codeOf(s os.Signal) int {
	n, _ := s.(syscall.Signal)
	return codeSignal + int(n)
}

func notStarted(err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return &exitError{codeNotFound, err}
	}
	return &exitError{codeNotStarted, err}
}
