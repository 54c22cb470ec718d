// Command mosaik runs, inspects and operates mosaik networks.
//
// Run nodes:
//
//	node        run a long-lived node that replicates collections
//	collection  create, configure, list and delete the collections of those nodes
//	web         serve the web page and the HTTP API
//	demo        demonstrate leader election and failover on one host
//
// Inspect a running network:
//
//	status    show nodes, groups and streams
//	peers     show the nodes
//	groups    show the groups and their members
//	streams   show the streams
//	doctor    diagnose host and connectivity problems
//	dht       list and check DHT announcements
//
// Use a network from a shell:
//
//	map       read, write and watch a map
//	set       read, write and watch a set
//	vec       read, write and watch a list
//	cell      read, write and watch a cell
//	queue     read, write and watch a priority queue and its jobs
//	log       append to a log, read it, and manage its consumers
//	lock      run a command while holding a lock
//	call      call a function
//	serve     serve a function by running a command
//	stream    publish to a stream, or print its items
//
// Back up and repair:
//
//	backup        back up the groups of running nodes
//	restore       restore a backup on a stopped node, or one collection into running nodes
//	verify        verify a backup
//	recover       continue a running group without its lost voters
//	merge         merge two conflicting histories of a group
//	compare       check that all members of a group have the same state
//	advance-time  advance a group's time that is behind the clocks
//	store         list, back up, restore, recover or delete the groups of a stopped node
//
// Control access:
//
//	ticket    generate keys, and issue, inspect, verify and revoke tickets
//	token     generate keys, and issue, inspect and revoke tokens for the HTTP API
//	tdx       build images and check quotes for Intel TDX attestation (experimental)
//
// Other commands:
//
//	version     print the version
//	completion  print a shell completion script
//
// Run "mosaik COMMAND --help" for details. The file docs/reference/commands.md lists all commands, flags, exit codes and
// environment variables.
package main

//go:generate go test . -run TestReferenceIsCurrent -update

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/credentials"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/localcmd"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/restorecmd"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/storecmd"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/tdxcmd"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/transport/p2p"
)

// Exit codes of all commands. They follow the shell convention of 128 plus the signal number.
const (
	exitInterrupted = cli.ExitSignalBase + int(syscall.SIGINT)
	exitBrokenPipe  = cli.ExitSignalBase + int(syscall.SIGPIPE)
)

func main() {
	netflags.SetDefaultSoftLimit()
	p2p.DiscardLibraryLogs()
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	err := rootCommandFor(os.Args[1:]).ExecuteContext(ctx)
	interrupted := errors.Is(err, context.Canceled) || ctx.Err() != nil && errors.Is(err, context.Cause(ctx))
	defer stop()
	exit, ok := errors.AsType[*cli.ExitError](err)
	switch {
	case ok:
		if exit.Err != nil {
			printError(ctx, exit.Err)
		}
		exit.Exit()
	case cli.IsClosedPipe(err):
		os.Exit(exitBrokenPipe) // silently, like a process killed by SIGPIPE
	case interrupted:
		printError(ctx, interruptError(err))
		os.Exit(exitInterrupted)
	case err != nil:
		printError(ctx, err)
		os.Exit(1)
	}
}

// interruptError returns the message for a command that a signal has ended with err. It includes err if a write may have been
// applied, so that the user does not simply repeat it.
func interruptError(err error) error {
	if errors.Is(err, groups.ErrOutcomeUnknown) {
		return fmt.Errorf("interrupted: %w", err)
	}
	return errors.New("interrupted")
}

// printError prints err to standard error. It strips the prefixes that package mosaik adds, to avoid repeating them.
// Once ctx is done, it waits at most a second, so that a full pipe cannot keep a signal from ending the process.
func printError(ctx context.Context, err error) {
	text := strings.TrimPrefix(strings.TrimPrefix(err.Error(), "mosaik: "), "open: ")
	chans.WaitGrace(ctx, time.Second, chans.Go(func() { fmt.Fprintln(os.Stderr, "mosaik:", text) }))
}

// rootCommandFor is like rootCommand, but omits the other subcommands if args select a collection. Scripts run those
// commands in loops, and defining all flags takes several milliseconds.
func rootCommandFor(args []string) *cobra.Command {
	if len(args) > 0 {
		if build := collectionCommands()[args[0]]; build != nil {
			delayFirstGC()
			return rootWith(build())
		}
	}
	return rootCommand()
}

// delayFirstGC raises the heap size that starts the first garbage collection from 4 MiB to 16 MiB, so that a short
// command exits without one. Later collections run as usual.
func delayFirstGC() {
	if os.Getenv("GOGC") != "" {
		return
	}
	usual := debug.SetGCPercent(400)
	runtime.AddCleanup(new(*byte), func(percent int) { debug.SetGCPercent(percent) }, usual)
}

// rootCommand returns the command with all its subcommands.
func rootCommand() *cobra.Command {
	all := append(statusCommands(), nodeCommand(), doctorCommand(), demoCommand(), demoWorkerCommand(), callCommand(), serveCommand(),
		streamCommand(), storecmd.Command(), localcmd.BackupCommand(), localcmd.VerifyCommand(), localcmd.MergeCommand(),
		localcmd.RecoverCommand(), localcmd.CompareCommand(), localcmd.AdvanceTimeCommand(),
		credentials.TicketCommand(), credentials.TokenCommand(), runtimeCollectionCommand(), tdxcmd.Command(),
		versionCommand(), webCommand(), dhtCommand(), restorecmd.Command())
	for _, build := range collectionCommands() {
		all = append(all, build())
	}
	return rootWith(all...)
}

func rootWith(subcommands ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use: "mosaik",
		Long: `Runs, inspects and operates mosaik networks, and the stores of stopped nodes. For a demonstration:

  mosaik demo`,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddCommand(subcommands...)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	groupByTask(root)
	cli.ConfigureUsage(root)
	addVersionFlag(root)
	return root
}
