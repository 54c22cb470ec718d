package main

import (
	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/collections"
)

func addRetentionCommands(add addSubcommandFunc) {
	var flags logRetentionFlags
	retention := add("retention NETWORK NAME", "Print or change the retention", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		limits, err := flags.options(cmd)
		if err != nil {
			return err
		}
		return collection.Retention(cmd.Context(), c, limits)
	})
	retention.Long = `Changes the given settings, and prints the size and the retention of the log. A change takes
precedence over the flags and options with which nodes start later.`
	flags.add(retention, "the log")

	add("trim NETWORK NAME POSITION", "Remove the items before a position", func(cmd *cobra.Command, c collection.Config, args []string) error {
		before, err := parsePosition("POSITION", args[0])
		if err != nil {
			return err
		}
		return collection.Trim(cmd.Context(), c, before)
	}).Long = `Permanently removes the items before a position, including those that a consumer has not processed.
An age such as 720h removes the older items, and "next" removes all items. Offsets continue.`
}

// logRetentionFlags holds the flags for the retention of logs.
type logRetentionFlags struct {
	limits retentionFlags
	unread bool
}

// add adds the flags to cmd. logs describes what they apply to.
func (f *logRetentionFlags) add(cmd *cobra.Command, logs string) {
	f.limits.add(cmd, logs)
	cmd.Flags().BoolVar(&f.unread, "keep-unread", false, "make "+logs+" keep unprocessed items, and reject appends when it is full; --keep-unread=false ends that")
}

// options returns the options for the flags of cmd that are set.
func (f *logRetentionFlags) options(cmd *cobra.Command) ([]collections.Option, error) {
	opts, err := f.limits.options(cmd)
	if f.unread {
		opts = append(opts, collections.KeepUnread())
	} else if cmd.Flags().Changed("keep-unread") {
		opts = append(opts, collections.DiscardUnread())
	}
	return opts, err
}
