// Command demo starts five processes that share only a network name. They elect a leader and replicate commands. The
// demo then kills the leader with SIGKILL, and checks that no acknowledged command was lost or applied twice.
//
// It is the same as "mosaik demo", but builds in less than half the time because it has no other subcommands.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/mosaik-go/mosaik/internal/app/demo"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("demo", flag.ExitOnError) // Parse exits on an error.
	if len(args) > 0 && args[0] == demo.WorkerCommand {
		network := flags.String("network", "", "network name")
		name := flags.String("name", "", "name of this process in the demo")
		_ = flags.Parse(args[1:])
		return demo.RunWorker(ctx, *network, *name, os.Stdin, os.Stdout)
	}
	cfg := demo.Config{Out: os.Stdout}
	flags.IntVar(&cfg.Nodes, "nodes", demo.DefaultNodes, "number of processes, 3 to 20")
	flags.DurationVar(&cfg.Load, "load", demo.DefaultLoad, "duration of the load before and after the kill")
	flags.BoolVar(&cfg.Plain, "plain", false, "print lines instead of a live table")
	_ = flags.Parse(args)
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: the demo takes only flags", flags.Arg(0))
	}
	return demo.Run(ctx, cfg)
}
