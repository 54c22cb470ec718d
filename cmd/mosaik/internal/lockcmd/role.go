package lockcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// A command exits at any time, so a holder must not depend on other commands. It is therefore either a client of servers, or a
// member that can continue alone. Beyond one host, the last member of a lock in memory cannot continue, because the absent
// members could start the lock a second time.

// commandTag marks the node of a lock command, which is no server.
const commandTag = "mosaik-lock"

const (
	// searchInterval is the time between two checks of the catalog.
	searchInterval = 20 * time.Millisecond
	// searchTimeout limits the wait for silent peers that may be servers, unless --wait is set. A cron job must not hang.
	searchTimeout = 10 * time.Second
)

// mayHost reports whether the command may be a member of a lock that has no servers. On one host, the registry proves that the
// other members have exited. MOSAIK_MEMBERS=1 declares that one member is enough.
func mayHost(net *mosaik.Network) bool {
	n := node.Of(net)
	return !n.SpansHosts || n.Members == 1
}

// chooseRole reports whether the command uses the lock as a client or as a member. It fails with a *cli.ExitError if the lock needs
// servers and has none.
func chooseRole(ctx context.Context, lock *locker, flags *lockFlags, log io.Writer) (asClient bool, _ error) {
	net := lock.net
	if !flags.join && collection.IsKept(ctx, net, lock.kind().Name, lock.name, log) {
		return true, nil
	}
	if !flags.join && mayHost(net) {
		return false, nil
	}
	for start, reported := time.Now(), false; ; {
		searched := node.Of(net).Agent.FirstRoundPending() == "" // before the catalog is read, so that it is complete
		servers, commands := lock.members()
		mayWaitForSeeds := flags.wait > 0 || inspect.Searching(net, start, searchTimeout)
		switch {
		case servers > 0:
			return true, nil
		case commands > 0 && mayHost(net):
			return false, nil
		case !searched:
		case flags.join && commands == 0:
			return true, nil // The client waits for the servers.
		case !hasSilentSeed(net) || !mayWaitForSeeds:
			return false, &cli.ExitError{Code: ExitLockFailed, Err: searchError(lock)}
		case !reported:
			reported = true
			fmt.Fprintf(log, "mosaik: waiting for peers that have not responded: %v\n", noServerError(lock))
		}
		if !backoff.Sleep(ctx, searchInterval) {
			if flags.join {
				return true, nil // The client reports the timeout.
			}
			return false, &cli.ExitError{Code: ExitLockTimeout, Err: searchError(lock)}
		}
	}
}

// hasSilentSeed reports whether a configured peer has not responded.
func hasSilentSeed(net *mosaik.Network) bool {
	return slices.ContainsFunc(net.Discovery().Status().Contacts, func(c discovery.ContactStatus) bool {
		return c.Origin == "bootstrap" && !c.Own && !c.Known
	})
}

// noServerError explains that the lock needs servers.
func noServerError(lock *locker) error {
	server := diagnose.Command("node %s --lock %s --members 3 --data mosaik-data", lock.network, lock.name)
	if lock.key != "" {
		server = diagnose.Command("node %s --keyedlock %s --members 3 --data mosaik-data", lock.network, lock.name)
	}
	return fmt.Errorf("a lock across hosts needs servers, and no reachable server has the lock %q; run %s on three hosts, "+
		"and pass --join to wait for servers that are down", lock.name, server)
}

// searchError is like noServerError, but adds the possible causes if the search has found no node at all.
func searchError(lock *locker) error {
	if lock.net.Discovery().Catalog().Len() > 0 {
		return noServerError(lock)
	}
	return fmt.Errorf("%w\n%w", noServerError(lock), inspect.NotFound(lock.net, 0))
}

// watchServers returns a context that is canceled once commands have the lock and no server has it. stop ends the watch, and
// reports whether that has happened.
func watchServers(parent context.Context, lock *locker) (ctx context.Context, stop func() bool) {
	ctx, cancel := context.WithCancel(parent)
	onlyCommands := false
	done := chans.Go(func() {
		defer cancel()
		changed, stopWatch := lock.net.Discovery().Watch()
		defer stopWatch()
		for {
			if servers, commands := lock.members(); servers == 0 && commands > 0 {
				onlyCommands = true
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	})
	return ctx, func() bool {
		cancel()
		<-done
		return onlyCommands
	}
}

// members counts the peers that have the lock. Every peer except a lock command is a server. A peer with another secret or other
// validators also counts, so that a client reports that difference.
func (l *locker) members() (servers, commands int) {
	kind := l.kind().Name
	access, _ := bridge.Collections.Access(kind, l.name, l.opts) // Opening the lock reports invalid options.
	for peer := range l.net.Discovery().Catalog().Peers() {
		isLock := func(group id.ID) bool {
			return group == access.Group || peer.NameOf(group) == kind+" "+input.Text(l.name)
		}
		switch {
		case !slices.ContainsFunc(peer.Groups(), isLock):
		case peer.HasTag(commandTag):
			commands++
		default:
			servers++
		}
	}
	return servers, commands
}
