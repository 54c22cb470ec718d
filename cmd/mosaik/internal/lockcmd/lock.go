// Package lockcmd implements "mosaik lock".
//
// Its tests are in cmd/mosaik and e2e/command.
package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/subprocess"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Exit codes of "mosaik lock" for the cases in which the child's exit code does not apply. Codes 124 and above match
// timeout(1).
const (
	ExitLockLost    = 123
	ExitLockTimeout = 124
	ExitLockFailed  = 125
	ExitCannotStart = 126
	ExitNotFound    = 127
)

// releaseTimeout limits the wait for the release of the lock.
const releaseTimeout = 5 * time.Second

// lockFlags holds the flags of "mosaik lock".
type lockFlags struct {
	network     netflags.Network
	require     netflags.Access
	wait, lease time.Duration
	try, join   bool
	key         string // empty for a plain lock
}

// Command returns "mosaik lock".
func Command() *cobra.Command {
	var flags lockFlags
	cmd := &cobra.Command{
		Use:   "lock NETWORK NAME COMMAND...",
		Short: "Run a command while holding a lock",
		Long: `Acquires a lock, runs COMMAND, and releases the lock when COMMAND exits. Waiters acquire the lock in
the order of their requests. Put -- before a command that has flags:

  mosaik lock my-network nightly --wait 10m -- backup.sh --all

A lock that hosts share needs servers, such as "mosaik node --lock NAME --members 3 --data DIR".
Without them, the command fails, or waits for them with --join. If they keep the lock in memory, it
grants nothing for 32 s after they have all started. On one host, a new lock waits only for the
lease of a holder that did not release it. --try also waits for these periods.

COMMAND receives a fencing token in $MOSAIK_LOCK_TOKEN. The token grows with each acquisition, so a
resource can reject requests from an earlier holder. SIGINT, SIGTERM and SIGHUP are forwarded to
COMMAND. If the lock is lost, mosaik dies, or a signal ends COMMAND, all processes that COMMAND has
started receive SIGTERM, and SIGKILL 5 s later. After a normal exit, they keep running.

mosaik exits with the exit code of COMMAND, with 128 plus the number of the signal that terminated
COMMAND, or with one of these codes:

  123  the lock was lost while COMMAND was running
  124  the lock was not acquired within --wait, or not immediately with --try
  125  the lock could not be acquired for another reason
  126  COMMAND could not be started
  127  COMMAND was not found
    1  invalid flags or arguments; COMMAND was not run`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return lockAndRun(cmd, &flags, args[0], args[1], args[2:])
		},
	}
	flags.network.Add(cmd)
	flags.require.Add(cmd)
	cmd.Flags().DurationVar(&flags.wait, "wait", 0, "how long to wait for the lock; by default there is no timeout")
	cmd.Flags().BoolVar(&flags.try, "try", false, "exit immediately if the lock is held")
	cmd.Flags().DurationVar(&flags.lease, "lease", 10*time.Second, "how long the lock stays held after this process or its host crashes")
	cmd.Flags().BoolVar(&flags.join, "join", false, "wait until another node has opened the lock; by default the command creates the lock on one host, and fails beyond it")
	cmd.Flags().StringVar(&flags.key, "key", "", "acquire this `key` of the keyed lock NAME, which is unrelated to a plain lock with that name")
	return cmd
}

func lockAndRun(cmd *cobra.Command, flags *lockFlags, network, name string, command []string) error {
	if _, err := exec.LookPath(command[0]); err != nil {
		return startError(err)
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP
		signal.Notify(signals, syscall.SIGHUP)
	}
	defer signal.Stop(signals)

	ctx := context.WithoutCancel(cmd.Context()) // signals are forwarded to the child instead
	opts, err := flags.network.Options()
	if err != nil {
		return err
	}
	lockOpts, err := flags.require.Options()
	if err != nil {
		return err
	}
	net, err := mosaik.New(ctx, network, append(opts, mosaik.WithTags(commandTag))...)
	if err != nil {
		return &cli.ExitError{Code: ExitLockFailed, Err: err}
	}
	defer net.Close()
	lock := &locker{net: net, network: network, name: name, key: flags.key, opts: append(lockOpts, collections.LeaseTime(flags.lease))}
	defer lock.close()

	waitCtx, stop := context.WithCancel(ctx)
	defer stop()
	var lease *collections.Lease
	acquired := make(chan struct{})
	go func() {
		defer close(acquired)
		lease, err = acquireLock(waitCtx, cmd, lock, flags)
	}()
	select {
	case <-acquired:
	case s := <-signals:
		stop()
		<-acquired
		// If the lock was acquired concurrently with the signal, lock.close releases it.
		return &cli.ExitError{Code: signalExitCode(s), Err: errors.New("interrupted")}
	}
	warnOtherKind(cmd, lock)
	if err != nil {
		return err
	}
	child := exec.Command(command[0], command[1:]...)
	child.Env = append(os.Environ(), "MOSAIK_LOCK_TOKEN="+strconv.FormatUint(lease.Token(), 10))
	child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	result := runLocked(cmd, child, lease, signals)
	releaseCtx, cancel := roundtrip.WithTimeout(ctx, lock.net, releaseTimeout)
	defer cancel()
	if err := lease.Release(releaseCtx); err != nil && !errors.Is(err, collections.ErrLost) {
		cmd.PrintErrf("mosaik: failed to release the lock, which expires within %v: %v\n", flags.lease, err)
	}
	return result
}

// acquireLock opens and acquires the lock, honoring --join, --wait and --try. Without --try it keeps waiting while the
// lock's group is offline. Errors are of type *cli.ExitError.
func acquireLock(ctx context.Context, cmd *cobra.Command, lock *locker, flags *lockFlags) (*collections.Lease, error) {
	waitCtx := ctx
	if flags.wait > 0 {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, flags.wait)
		defer cancel()
	}
	attempt := func(ctx context.Context, openErr error) (*collections.Lease, error) {
		switch {
		case openErr != nil:
			return nil, openErr
		case flags.try:
			lease, _, err := lock.tryAcquire(ctx)
			return lease, err
		default:
			stop := watchOutage(ctx, cmd, lock)
			defer stop()
			return lock.acquire(ctx)
		}
	}
	asClient, err := chooseRole(waitCtx, lock, flags, cmd.ErrOrStderr())
	if err != nil {
		return nil, err
	}
	var lease *collections.Lease
	if asClient {
		clientCtx, stop := watchServers(waitCtx, lock)
		lease, err = attempt(clientCtx, lock.openClient())
		if errors.Is(err, collections.ErrAccessDenied) {
			mustObserve := flags.join || !mayHost(lock.net)
			lease, err = attempt(clientCtx, lock.openReplica(mustObserve))
		}
		// While a client waits, another command can create the lock. A lease from that command would end when it exits.
		sawOnlyCommands := stop()
		servers, _ := lock.members()
		asClient = !sawOnlyCommands && (lease == nil || servers > 0)
		if !asClient && !mayHost(lock.net) {
			return nil, &cli.ExitError{Code: ExitLockFailed, Err: noServerError(lock)}
		}
	}
	if !asClient {
		lease, err = attempt(waitCtx, lock.openReplica(false))
	}
	switch {
	case lease != nil:
		return lease, nil
	case err != nil && !errors.Is(err, context.DeadlineExceeded):
		return nil, &cli.ExitError{Code: ExitLockFailed, Err: err}
	case reason.CodeOf(err, status.CodeUnknown) == status.CodeLockGracePeriod:
		return nil, &cli.ExitError{Code: ExitLockTimeout, Err: err}
	}
	if holder, held := lock.holder(ctx); held {
		return nil, &cli.ExitError{Code: ExitLockTimeout, Err: fmt.Errorf("the lock was not free: held by %s", holder)}
	}
	if online, reason := lock.state(); !online {
		return nil, &cli.ExitError{Code: ExitLockTimeout, Err: fmt.Errorf("the lock is offline or does not exist: %s", reason)}
	}
	return nil, &cli.ExitError{Code: ExitLockTimeout, Err: errors.New("the lock was not free: other callers were ahead")}
}

// outageCheckInterval is how often a waiting command checks whether its lock is offline.
const outageCheckInterval = 10 * time.Second

// watchOutage prints the reason once if it finds the lock offline, until stop is called.
func watchOutage(ctx context.Context, cmd *cobra.Command, lock *locker) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for backoff.Sleep(ctx, outageCheckInterval) {
			if online, reason := lock.state(); !online {
				cmd.PrintErrf("mosaik: waiting: %s\n", reason)
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// warnOtherKind warns if a peer has a lock with the same name and the other kind, because --key was probably added or
// omitted by mistake.
func warnOtherKind(cmd *cobra.Command, lock *locker) {
	other, advice := "keyedlock", "a keyed lock with this name exists, and this plain lock does not exclude its holders; did you omit --key?"
	if lock.kind().Name == other {
		other, advice = "lock", "a plain lock with this name exists, and --key does not exclude its holders"
	}
	for peer := range lock.net.Discovery().Catalog().Peers() {
		for _, group := range peer.Groups() {
			if peer.NameOf(group) == other+" "+input.Text(lock.name) {
				cmd.PrintErrln("mosaik: warning:", advice)
				return
			}
		}
	}
}

// runLocked runs child until it exits or the lease is lost, and returns the error that determines the exit code.
func runLocked(cmd *cobra.Command, child *exec.Cmd, lease *collections.Lease, signals <-chan os.Signal) error {
	var supervisor subprocess.Supervisor
	defer supervisor.Close()
	err := supervisor.RunLeased(child, subprocess.Lease{
		Done:      lease.Done(),
		Remaining: func() time.Duration { return bridge.Collections.Remaining(lease) },
	}, signals, cmd.ErrOrStderr())
	switch {
	case errors.Is(err, subprocess.ErrLost):
		return &cli.ExitError{Code: ExitLockLost, Err: err}
	case child.Process == nil:
		return startError(err)
	default:
		return childExitError(err)
	}
}

// childExitError converts the result of Cmd.Wait into an error that makes mosaik exit with the child's exit code.
func childExitError(err error) error {
	e, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err
	}
	if s, ok := e.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return &cli.ExitError{Code: signalExitCode(s.Signal())}
	}
	return &cli.ExitError{Code: e.ExitCode()}
}

func signalExitCode(s os.Signal) int {
	n, _ := s.(syscall.Signal)
	return cli.ExitSignalBase + int(n)
}

// startError maps a failure to start the child to exit code 126 or 127.
func startError(err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return &cli.ExitError{Code: ExitNotFound, Err: err}
	}
	return &cli.ExitError{Code: ExitCannotStart, Err: err}
}
