package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

func logCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "log",
		Short: "Append to a log of a running network, read it, and manage its consumers",
		Long: `Appends to and reads a log that nodes of a running network have opened, such as
"mosaik node --event-log NAME". Items are JSON.

A position is "oldest", "next", an offset, a time such as 2026-01-02T15:04:05Z, an age such as 90m,
or the member "resume" of an item that --json has printed.`,
	}
	add := subcommandsOf(root)
	addAppendCommand(add)
	addReadCommands(add)
	addConsumerCommands(add)
	addDeadLetterCommands(add)
	addRetentionCommands(add)
	addSourceCommands(add, collection.LogKind)
	return root
}

func addAppendCommand(add addSubcommandFunc) {
	var o collection.AppendOptions
	var ifNext string
	cmd := add("append NETWORK NAME [VALUE...]", "Append the arguments, or the lines of standard input", func(cmd *cobra.Command, c collection.Config, args []string) error {
		switch {
		case o.Source != "" && len(args) > 0:
			return errors.New("--source applies to standard input; omit the flag or the arguments VALUE")
		case cmd.Flags().Changed("if-next") && len(args) == 0:
			return errors.New("--if-next requires the arguments VALUE, because standard input is not appended atomically")
		case cmd.Flags().Changed("if-next"):
			next, err := strconv.ParseUint(input.Setting(ifNext), 10, 64)
			if err != nil {
				return fmt.Errorf("--if-next: %.64q is not an offset", ifNext)
			}
			o.IfNext = &next
		}
		r, err := collection.Append(cmd.Context(), c, args, o)
		result := "appended"
		if r.Appended > 0 {
			result += fmt.Sprintf(", up to offset %d", r.Last)
		}
		if r.Skipped > 0 {
			result += fmt.Sprintf("; the log already had %s of this source", humanize.Number(r.Skipped))
		}
		return reportCount(cmd, r.Appended, "item", result, err)
	})
	cmd.Long = `Appends the arguments atomically. Without arguments, it appends one item for each line of standard
input (JSON Lines), and skips blank lines. It stops at the first invalid line, after appending the
lines before it. If the log has no types yet, its items become JSON values.

With --source, the command can be repeated after a failure, or after the file has grown: it skips
as many items as the log has received from that source. Give each file its own source. In a log of
JSON values or strings, the command fails if the last item that it skips differs from the stored
one. If the log loses earlier items meanwhile, as in a restore, the command fails, and the next run
appends them.

  mosaik log append shop orders --source orders-2026-01 < orders-2026-01.jsonl`
	cmd.Flags().StringVar(&o.Source, "source", "", "`name` of the input, so that each of its items is appended exactly once in all runs")
	cmd.Flags().BoolVar(&o.Text, "text", false, "append each argument or line as a string, including blank lines")
	cmd.Flags().StringVar(&ifNext, "if-next", "", "append the arguments only if the first one gets this `offset`, and fail otherwise")
	cli.AllowEmpty(cmd, "if-next")
}

// parsePosition parses a position in a log. An age is relative to this host's clock. what names the flag or the argument.
func parsePosition(what, text string) (collections.Position, error) {
	text = input.Setting(text)
	p, err := collections.ParsePosition(text)
	if err == nil {
		return p, nil
	}
	if age, err := time.ParseDuration(text); err == nil {
		return collections.AtTime(time.Now().Add(-age.Abs())), nil
	}
	return p, fmt.Errorf("%s: %.64q is not oldest, next, an offset, a time with a zone such as 2026-01-02T15:04:05Z, or an age such as 90m", what, text)
}

func addReadCommands(add addSubcommandFunc) {
	const output = `
Each line has the offset, the time and the value of an item, separated by tabs. The command fails
if retention removes items before it has read them.`
	var o collection.ReadOptions
	var readFrom, tailFrom, to string
	read := add("read NETWORK NAME", "Print a range of items", func(cmd *cobra.Command, c collection.Config, _ []string) (err error) {
		if o.From, err = parsePosition("--from", readFrom); err != nil {
			return err
		}
		if o.To, err = parsePosition("--to", to); err != nil {
			return err
		}
		return collection.Read(cmd.Context(), c, o)
	})
	read.Long = "Prints the items from one position up to another." + output
	read.Flags().StringVar(&readFrom, "from", "oldest", "`position` of the first item")
	read.Flags().StringVar(&to, "to", "next", "`position` before which to stop")

	tail := add("tail NETWORK NAME", "Print items as they are appended", func(cmd *cobra.Command, c collection.Config, _ []string) (err error) {
		if o.From, err = parsePosition("--from", tailFrom); err != nil {
			return err
		}
		return collection.Tail(cmd.Context(), c, o)
	})
	tail.Long = "Prints items as they are appended, until it is interrupted." + output + `

With --cursor, it waits to become the cursor's only reader and continues where the last one stopped.
A new cursor starts at the oldest item. An item is committed once it is written to standard output,
even if the next program in a pipeline has not processed it. After a crash, items can be repeated.`
	tail.Flags().StringVar(&tailFrom, "from", "next", "`position` of the first item")
	tail.Flags().StringVar(&o.Cursor, "cursor", "", "`name` of a cursor that stores the position in the log")
	tail.MarkFlagsMutuallyExclusive("from", "cursor")
	for _, cmd := range []*cobra.Command{read, tail} {
		cmd.Flags().IntVar(&o.Limit, "limit", 0, "`number` of items after which to exit; by default there is no limit")
		cmd.Flags().BoolVar(&o.JSON, "json", false, "print JSON Lines")
	}
}

func addConsumerCommands(add addSubcommandFunc) {
	var asJSON bool
	cursors := add("cursors NETWORK NAME", "Print the size of the log and the lag of its cursors and worker groups", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return collection.Cursors(cmd.Context(), c, asJSON)
	})
	cursors.Long = `Prints the size of the log, and a line for each cursor and worker group. OFFSET is its oldest
unprocessed item, LAG is the number of such items, and AGE is the age of the oldest. RETENTION is
the share of the log's retention that they take, and LOST counts the items that retention removed
before they were processed, and the dead letters that a worker group has dropped.`
	cursors.Flags().BoolVar(&asJSON, "json", false, "print JSON")

	var consumer collection.Consumer
	seek := add("seek NETWORK NAME POSITION", "Move a cursor or a worker group", func(cmd *cobra.Command, c collection.Config, args []string) error {
		to, err := parsePosition("POSITION", args[0])
		if err != nil {
			return err
		}
		return collection.Seek(cmd.Context(), c, consumer, to)
	})
	seek.Long = `Moves a cursor or a worker group, to process items again or to skip them. The cursor is created if
needed, and its active reader fails.

A worker group that moves forward skips its unfinished items before POSITION, and repeats nothing.
At or before its offset, it runs all items from POSITION on again. It loses its claims and dead
letters unless it moves forward and has started items at or after POSITION. The command prints how
many items are skipped and how many run again.`
	forget := add("forget NETWORK NAME", "Delete a cursor or a worker group", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return collection.Forget(cmd.Context(), c, consumer)
	})
	for _, cmd := range []*cobra.Command{seek, forget} {
		cmd.Flags().StringVar(&consumer.Cursor, "cursor", "", "`name` of the cursor")
		cmd.Flags().StringVar(&consumer.Workers, "workers", "", "`name` of the worker group")
		cmd.MarkFlagsMutuallyExclusive("cursor", "workers")
		cmd.MarkFlagsOneRequired("cursor", "workers")
	}
}

func addDeadLetterCommands(add addSubcommandFunc) {
	var asJSON bool
	add("failed NETWORK NAME GROUP", "Print the dead letters of a worker group", func(cmd *cobra.Command, c collection.Config, args []string) error {
		return collection.FailedItems(cmd.Context(), c, args[0], asJSON)
	}).Flags().BoolVar(&asJSON, "json", false, "print JSON Lines, with values and complete errors")
	add("retry-failed NETWORK NAME GROUP [OFFSET...]", "Make the dead letters at the offsets ready, or all of them", func(cmd *cobra.Command, c collection.Config, args []string) error {
		var offsets []uint64
		for _, arg := range args[1:] {
			offset, err := strconv.ParseUint(strings.TrimSpace(arg), 10, 64)
			if err != nil {
				return fmt.Errorf("OFFSET: %.64q is not a number", arg)
			}
			offsets = append(offsets, offset)
		}
		n, err := collection.RetryFailedItems(cmd.Context(), c, args[0], offsets)
		return reportCount(cmd, n, "job", "retried", err)
	})
	add("purge-failed NETWORK NAME GROUP", "Remove all dead letters of a worker group", func(cmd *cobra.Command, c collection.Config, args []string) error {
		n, err := collection.PurgeFailedItems(cmd.Context(), c, args[0])
		return reportCount(cmd, n, "job", "removed", err)
	})
}

// retentionFlags holds the retention limits of logs.
type retentionFlags struct {
	bytes string
	age   time.Duration
}

// add adds the flags to cmd. logs describes what they apply to.
func (f *retentionFlags) add(cmd *cobra.Command, logs string) {
	cmd.Flags().StringVar(&f.bytes, "keep-bytes", "", "`size` beyond which "+logs+" removes its oldest items; 0 keeps all items; without it, a new log rejects appends at 1GiB")
	cmd.Flags().DurationVar(&f.age, "keep-for", 0, "age at which "+logs+" removes an item, such as 168h; 0 removes the limit")
}

// options returns an option for each flag of cmd that is set.
func (f *retentionFlags) options(cmd *cobra.Command) (opts []collections.Option, err error) {
	bytes, err := cli.ParseSize("keep-bytes", f.bytes)
	if bytes != nil {
		opts = append(opts, collections.KeepBytes(*bytes))
	}
	if cmd.Flags().Changed("keep-for") {
		opts = append(opts, collections.KeepFor(f.age))
	}
	return opts, err
}
