// Command mosaik shows what the library does and, as it grows, lets an operator look into a network.
//
//	mosaik demo           five processes form a group, lose their leader to kill -9, and lose no command
//	mosaik node           a node that others find, and that keeps collections for them
//	mosaik doctor         what keeps nodes apart, and what to do about it
//	mosaik status         who is in a running network; peers, groups and streams show more of each
//	mosaik dht            what nodes across the internet find of a network
//	mosaik stream pub     publish lines of standard input to a stream
//	mosaik stream sub     print what a stream brings
//	mosaik store list     what the store of a stopped node holds
//	mosaik store recover  have that node continue without voters that are lost for good
//	mosaik lock           run a command while holding a lock
//	mosaik ticket         make keys, and issue, explain and revoke tickets
//	mosaik tdx            explain and check proofs of Intel TDX
//	mosaik version        the version of the command
//	mosaik web            a page that shows a network, and an HTTP interface to it
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/internal/transport/p2p"
)

func main() {
	p2p.DiscardLibraryLogs()
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // by nohup
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	err := rootCommand().ExecuteContext(ctx)
	interrupted := errors.Is(err, context.Canceled) || ctx.Err() != nil && errors.Is(err, context.Cause(ctx))
	stop()
	exit, ok := errors.AsType[*exitError](err)
	switch {
	case ok:
		if exit.err != nil {
			complain(exit.err)
		}
		os.Exit(exit.code)
	case isClosedPipe(err):
		os.Exit(codeSignal + int(syscall.SIGPIPE)) // without a word, as other programs
	case interrupted:
		fmt.Fprintln(os.Stderr, "mosaik: interrupted")
		os.Exit(130) // as shells have it for Ctrl-C
	case err != nil:
		complain(err)
		os.Exit(1)
	}
}

// complain prints an error. Those of package mosaik begin with its name and what was called.
func complain(err error) {
	fmt.Fprintln(os.Stderr, "mosaik:", strings.TrimPrefix(strings.TrimPrefix(err.Error(), "mosaik: "), "open: "))
}

// exitError ends the program with a code of its own. Without err it prints nothing.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use: "mosaik",
		Long: `Looks into networks of mosaik nodes and into their stores. To see what mosaik does:

  mosaik demo`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       version(),
	}
	root.SetVersionTemplate("mosaik {{.Version}}\n")
	root.AddCommand(lookCommands()...)
	root.AddCommand(collectionCommands()...)
	root.AddCommand(nodeCommand(), doctorCommand(), demoCommand(), demoWorkerCommand(), callCommand(), serveCommand(), streamCommand(), lockCommand(), storeCommand(), deprecatedGroupCommand(), backupCommand(), mergeCommand(), ticketCommand(), tdxCommand(), versionCommand(), webCommand())
	root.AddCommand(dhtCommand())
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	withUsage(root)
	return root
}
