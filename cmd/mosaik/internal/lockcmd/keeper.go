package lockcmd

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// On one host, the nodes of the commands are the voters of their lock, so a stopped node would end the holder's lease and block all
// waiters. The node therefore runs in a second process, the keeper, which Ctrl-Z and SIGSTOP do not reach. The keeper holds the lock
// only for as long as its command keeps asking for the lease:
//
//	keeper   an empty report, once it has acquired the lock
//	command  askLease
//	keeper   a report with the lease, or an empty one if it has given up the lock and acquired it again
//	command  askLease, repeatedly, and askRelease at the end
//
// The keeper prints its own errors, and the command adopts its exit code.

// keeperName replaces the name of the program in a keeper. It does not contain "mosaik", so that a command that stops mosaik by name
// spares the keeper.
const keeperName = "lock-keeper"

// The requests of a command are single bytes.
const (
	askLease byte = iota
	askRelease
)

// report describes a keeper's lease. Its fields are exported for encoding/binary.
type report struct {
	Token     uint64        // zero in an empty report
	Remaining time.Duration // how long the lease is guaranteed; zero if it is lost
}

const (
	// claimTimeout limits how long a stopped waiter delays the waiters behind it when its turn comes.
	claimTimeout = 2 * time.Second
	// releaseTimeout limits the wait for the release of the lock.
	releaseTimeout = 5 * time.Second
)

// errFinished reports that the command has sent askRelease.
var errFinished = errors.New("the command has finished")

// keeper serves one command.
type keeper struct {
	conn io.ReadWriter
	// asked receives a value for each askLease.
	asked chan struct{}
	// wanted is done when the command needs no lock. Its cause is errFinished, unless the command has died.
	wanted context.Context
}

// runKeeper acquires the lock for the command at the other end of conn, and holds it until the command has finished.
func runKeeper(cmd *cobra.Command, flags *lockFlags, network, name string, conn io.ReadWriter) error {
	ctx := context.WithoutCancel(cmd.Context()) // A service manager may signal all processes, and the command needs the lock until it ends.
	opts, err := flags.network.Options()
	if err != nil {
		return err
	}
	lockOpts, err := flags.require.Options()
	if err != nil {
		return err
	}
	os.Args[0] = "mosaik" // The default name of the node, which waiters report as the holder, contains it.
	log.SetOutput(adviceFilter{cmd.ErrOrStderr()})
	net, err := mosaik.New(ctx, network, append(opts, mosaik.WithTags(commandTag))...)
	if err != nil {
		return &cli.ExitError{Code: ExitLockFailed, Err: err}
	}
	defer net.Close()
	lock := &locker{net: net, network: network, name: name, key: flags.key, opts: append(lockOpts, collections.LeaseTime(flags.lease))}
	defer lock.close()

	wanted, end := context.WithCancelCause(ctx)
	k := &keeper{conn, make(chan struct{}), wanted}
	go func() { end(k.readRequests()) }() // It ends with the process.
	for start := time.Now(); wanted.Err() == nil; {
		lease, err := acquireLock(wanted, cmd, lock, flags, start)
		if wanted.Err() != nil {
			return nil
		}
		warnOtherKind(cmd, lock)
		if err != nil {
			return err
		}
		if !k.offer(lock.close) {
			continue
		}
		k.hold(lease)
		releaseCtx, cancel := roundtrip.WithTimeout(ctx, net, releaseTimeout)
		defer cancel()
		if err := lease.Release(releaseCtx); err != nil && !errors.Is(err, collections.ErrLost) {
			cmd.PrintErrf("mosaik: failed to release the lock, which expires within %v: %v\n", flags.lease, err)
		}
		break
	}
	return nil
}

// readRequests passes the command's requests on, and returns the reason why they have ended.
func (k *keeper) readRequests() error {
	for request := make([]byte, 1); ; k.asked <- struct{}{} {
		if _, err := io.ReadFull(k.conn, request); err != nil {
			return err
		}
		if request[0] == askRelease {
			return errFinished
		}
	}
}

// awaitRequest reports whether the command asks for the lease before it ends and before timeout fires, which may be nil.
func (k *keeper) awaitRequest(timeout <-chan time.Time) bool {
	select {
	case <-k.asked:
		return true
	case <-k.wanted.Done():
	case <-timeout:
	}
	return false
}

func (k *keeper) send(r report) {
	_ = binary.Write(k.conn, binary.NativeEndian, r) // readRequests notices that the command has exited.
}

// offer notifies the command that the lock is acquired, and reports whether it has asked for the lease. If the command is stopped, offer
// calls giveUp and waits until the command continues.
func (k *keeper) offer(giveUp func()) bool {
	k.send(report{})
	if k.awaitRequest(time.After(claimTimeout)) {
		return true
	}
	giveUp()
	k.awaitRequest(nil)
	return false
}

// hold serves the command's requests until the lock may be released. That is after askRelease, or when the reported lease
// has expired, at which time the watchdog ends the processes of a stopped command.
func (k *keeper) hold(lease *collections.Lease) {
	for asked := true; asked; {
		remaining := bridge.Collections.Remaining(lease)
		k.send(report{lease.Token(), remaining})
		asked = k.awaitRequest(time.After(remaining))
	}
	if cause := context.Cause(k.wanted); cause != nil && cause != errFinished {
		// The command has died, and its processes may still run. Closing the node would release the lock at once.
		os.Exit(ExitLockLost)
	}
}
