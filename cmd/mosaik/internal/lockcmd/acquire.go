package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// acquireLock opens and acquires the lock, honoring --join, --wait and --try. Without --try it keeps waiting while the
// lock's group is offline. --wait counts from start. Errors are of type *cli.ExitError.
func acquireLock(ctx context.Context, cmd *cobra.Command, lock *locker, flags *lockFlags, start time.Time) (*collections.Lease, error) {
	waitCtx := ctx
	if flags.wait > 0 {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithDeadline(ctx, start.Add(flags.wait))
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
		return nil, &cli.ExitError{Code: ExitLockFailed, Err: errors.New(lock.explain(err.Error()))}
	case reason.CodeOf(err, status.CodeUnknown) == status.CodeLockGracePeriod:
		return nil, &cli.ExitError{Code: ExitLockTimeout, Err: graceError(lock, err)}
	}
	if holder, held := lock.holder(ctx); held {
		return nil, &cli.ExitError{Code: ExitLockTimeout, Err: fmt.Errorf("the lock was not free: held by %s", holder)}
	}
	if online, reason := lock.state(); !online {
		return nil, &cli.ExitError{Code: ExitLockTimeout, Err: fmt.Errorf("the lock is offline or does not exist: %s", lock.explain(reason))}
	}
	return nil, &cli.ExitError{Code: ExitLockTimeout, Err: errors.New("the lock was not free: other callers were ahead")}
}

// graceError adds the remedies to the error of a lock in its grace period.
func graceError(lock *locker, err error) error {
	const retry = "try again after that time, or pass a longer --wait"
	if node.Of(lock.net).SpansHosts {
		return fmt.Errorf("%w\n%s", err, retry)
	}
	return fmt.Errorf("%w\n%s; if the earlier holder and its processes have ended, deleting the named directories frees the lock at once", err, retry)
}

// goAdvice is the part of a group's status that only a Go program can follow. It would also create a second lock.
const goAdvice = "; groups.BootstrapAlone() bootstraps it anyway"

// adviceFilter removes goAdvice from the lines of a log.
type adviceFilter struct{ log io.Writer }

// Write implements io.Writer.
func (f adviceFilter) Write(line []byte) (int, error) {
	_, err := io.WriteString(f.log, strings.ReplaceAll(string(line), goAdvice, ""))
	return len(line), err
}

// explain adapts the reason why the lock is offline to the user of a command.
func (l *locker) explain(reason string) string {
	reason = strings.ReplaceAll(reason, goAdvice, "")
	if inspect.LacksSecret(l.net) {
		reason += "\n" + inspect.NoSecretHint
	}
	return reason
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
				cmd.PrintErrf("mosaik: waiting: %s\n", lock.explain(reason))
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
