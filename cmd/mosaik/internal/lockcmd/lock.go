// Package lockcmd implements "mosaik lock".
//
// Its tests are in cmd/mosaik and e2e/command.
package lockcmd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/subprocess"
	"github.com/mosaik-go/mosaik/internal/base/input"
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
resource can reject requests from an earlier holder. SIGINT, SIGQUIT, SIGTERM and SIGHUP are
forwarded to COMMAND. If the lock is lost, mosaik dies, or a signal ends COMMAND, all processes that
COMMAND has started receive SIGTERM, and SIGKILL 5 s later. After a normal exit, they keep running.

mosaik exits with the exit code of COMMAND, with 128 plus the number of the signal that terminated
COMMAND, or with one of these codes:

  123  the lock was lost while COMMAND was running
  124  the lock was not acquired within --wait, or not immediately with --try
  125  the lock could not be acquired for another reason
  126  COMMAND could not be started
  127  COMMAND was not found
    1  invalid flags or arguments; COMMAND was not run`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if os.Args[0] == keeperName {
				return runKeeper(cmd, &flags, args[0], args[1], subprocess.ParentConn())
			}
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
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP
		signal.Notify(signals, syscall.SIGHUP)
	}
	defer signal.Stop(signals)

	lock, err := startKeeper()
	if err != nil {
		return err
	}
	enclosing, self := strings.Fields(os.Getenv(enclosingEnv)), lockDigest(network, name, flags.key)
	token, err := awaitLock(cmd, lock, signals, slices.Contains(enclosing, self))
	if err != nil {
		return err
	}
	defer lock.release()
	ctx, stop := context.WithCancel(context.WithoutCancel(cmd.Context())) // signals are forwarded to the child instead
	defer stop()
	child := exec.Command(command[0], command[1:]...)
	child.Env = append(os.Environ(), "MOSAIK_LOCK_TOKEN="+strconv.FormatUint(token, 10), enclosingEnv+"="+strings.Join(append(enclosing, self), " "))
	child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	return runLocked(cmd, child, lock.follow(ctx), signals)
}

// enclosingEnv is the environment variable that lists the lockDigest of each lock under which a process was started.
const enclosingEnv = "MOSAIK_ENCLOSING_LOCKS"

// lockDigest returns a word that identifies a lock.
func lockDigest(network, name, key string) string {
	digest := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", input.Text(network), input.Text(name), key))
	return hex.EncodeToString(digest[:8])
}

// nestedWarningDelay is how long a command waits before it reports that it runs under its own lock. That is no error, because a
// background process can outlive the enclosing command.
const nestedWarningDelay = time.Second

// awaitLock waits until the keeper has acquired the lock, and returns the fencing token. After an error, the keeper has exited.
func awaitLock(cmd *cobra.Command, lock *remoteLock, signals <-chan os.Signal, isNested bool) (uint64, error) {
	acquired := make(chan uint64, 1)
	go func() { acquired <- lock.acquire() }()
	var warn <-chan time.Time
	if isNested {
		warn = time.After(nestedWarningDelay)
	}
	for {
		select {
		case token := <-acquired:
			if token == 0 {
				return 0, keeperError(lock.release())
			}
			return token, nil
		case <-warn:
			cmd.PrintErrln("mosaik: waiting: this command was started under the same lock, which is not reentrant; " +
				"if the outer command waits for this one, remove one of the two locks or give it another name")
		case s := <-signals:
			lock.release()
			return 0, signalError(s, errors.New("interrupted"))
		}
	}
}

// runLocked runs child until it exits or the lease is lost, and returns the error that determines the exit code.
func runLocked(cmd *cobra.Command, child *exec.Cmd, lease subprocess.Lease, signals <-chan os.Signal) error {
	var supervisor subprocess.Supervisor
	defer supervisor.Close()
	err := supervisor.RunLeased(child, lease, signals, cmd.ErrOrStderr())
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
		return signalError(s.Signal(), nil)
	}
	return &cli.ExitError{Code: e.ExitCode()}
}

// signalError returns the error with which mosaik exits after a signal. message may be nil.
func signalError(s os.Signal, message error) error {
	n, _ := s.(syscall.Signal)
	return &cli.ExitError{Code: cli.ExitSignalBase + int(n), Err: message, Interrupt: s == os.Interrupt}
}

// startError maps a failure to start the child to exit code 126 or 127.
func startError(err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return &cli.ExitError{Code: ExitNotFound, Err: err}
	}
	return &cli.ExitError{Code: ExitCannotStart, Err: err}
}
