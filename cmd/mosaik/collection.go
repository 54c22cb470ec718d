package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/lockcmd"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// collectionCommands returns the constructor of the command for each kind of collection, by name.
func collectionCommands() map[string]func() *cobra.Command {
	builders := map[string]func() *cobra.Command{"lock": lockcmd.Command, "log": logCommand}
	for _, k := range collection.Kinds {
		builders[k.Name] = func() *cobra.Command { return collectionCommand(k) }
	}
	return builders
}

// collectionRunFunc runs a subcommand of a collection. args holds the arguments after the collection's name.
type collectionRunFunc func(cmd *cobra.Command, c collection.Config, args []string) error

// subcommandsOf returns a function that adds subcommands to the command of a kind of collection.
func subcommandsOf(root *cobra.Command) addSubcommandFunc {
	return func(use, short string, run collectionRunFunc) *cobra.Command {
		var flags netflags.Network
		var access netflags.Access
		var wait time.Duration
		cmd := &cobra.Command{
			Use:   use,
			Short: short,
			RunE: func(cmd *cobra.Command, args []string) error {
				opts, err := flags.Options()
				if err != nil {
					return err
				}
				accessOpts, err := access.Options()
				if err != nil {
					return err
				}
				return run(cmd, collection.Config{
					Network: args[0], Name: args[1], Options: opts, Access: accessOpts, Wait: wait, ExtendWait: !cmd.Flags().Changed("wait"),
					In: cli.InterruptibleStdin(cmd), Out: cmd.OutOrStdout(), Log: cmd.ErrOrStderr(),
				}, args[2:])
			},
		}
		flags.Add(cmd)
		access.Add(cmd)
		cmd.Flags().DurationVar(&wait, "wait", 10*time.Second, "how long to wait for a node that has the collection")
		root.AddCommand(cmd)
		return cmd
	}
}

func collectionCommand(k *collection.Kind) *cobra.Command {
	root := &cobra.Command{
		Use:   k.Name,
		Short: fmt.Sprintf("Read, write and watch a %s of a running network", k.Name),
		Long: fmt.Sprintf(`Reads and writes a %s that nodes of a running network have opened.

Keys and values are JSON. Strings and bytes need no quotes; quoted bytes are Base64, which is how
get prints them. The parts of an element are separated by tabs. Put -- before arguments that start
with a dash.`, k.Name),
	}
	addSubcommand := subcommandsOf(root)
	name, getTarget, all := "NETWORK NAME", "one element or all elements", "all elements"
	if k.GetArgs == "" {
		getTarget, all = "the value", "the value"
	}
	addSubcommand(joinNonEmpty("get", name, k.GetArgs), "Print "+getTarget, func(cmd *cobra.Command, c collection.Config, args []string) error {
		return k.Get(cmd.Context(), c, args)
	})
	var ttl time.Duration
	var jsonValues, evict bool
	put := addSubcommand(joinNonEmpty("put", name, k.PutArgs), k.PutHelp, func(cmd *cobra.Command, c collection.Config, args []string) error {
		c.JSONValues = jsonValues
		return k.Put(clientopt.WithEviction(cmd.Context(), evict), c, args, ttl)
	})
	if k.CanExpire {
		put.Flags().DurationVar(&ttl, "ttl", 0, "time to live of the element; by default it does not expire")
	}
	if k.DeleteArgs != "" {
		addSubcommand(joinNonEmpty("delete", name, k.DeleteArgs), "Remove an element and print it", func(cmd *cobra.Command, c collection.Config, args []string) error {
			return k.Remove(cmd.Context(), c, args)
		})
	}
	addSourceCommands(addSubcommand, k)
	if k.Name == "queue" {
		addJobCommands(addSubcommand)
	}
	watch := addSubcommand(joinNonEmpty("watch", name), "Print "+all+" and then each change", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		for _, flag := range []string{"key", "prefix"} {
			if cmd.Flags().Changed(flag) {
				return collection.WatchKeys(cmd.Context(), c, cmd.Flag(flag).Value.String(), flag == "prefix")
			}
		}
		return k.Watch(cmd.Context(), c)
	})
	if k.Name == "map" {
		addPrefixCommands(addSubcommand, watch)
	}
	addSubcommand(joinNonEmpty("export", name), "Print "+all+" as JSON Lines", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return k.Export(cmd.Context(), c)
	})
	var recordFlags recordFlags
	importCmd := addSubcommand(joinNonEmpty("import", name), k.ImportHelp, func(cmd *cobra.Command, c collection.Config, _ []string) error {
		fields, err := recordFlags.options(cmd, k)
		if err != nil {
			return err
		}
		c.JSONValues = jsonValues
		added, existing, err := k.Import(clientopt.WithEviction(cmd.Context(), evict), c, fields)
		result := "added"
		if existing > 0 {
			result += fmt.Sprintf(", %s %s", humanize.Number(existing), k.ImportExisting)
		}
		return reportCount(cmd, added, "element", result, err)
	})
	recordFlags.add(importCmd, k)
	if k.Name == "queue" {
		for _, cmd := range []*cobra.Command{put, importCmd} {
			cmd.Flags().BoolVar(&evict, "evict", false, "if a bounded queue is full, evict its newest waiting entries of the lowest priority instead of failing")
		}
	}
	if k.Name != "set" {
		for _, cmd := range []*cobra.Command{put, importCmd} {
			cmd.Flags().BoolVar(&jsonValues, "json-values", false, "if the collection has no types yet, let its values be any JSON instead of strings")
		}
	}
	return root
}

// addPrefixCommands adds the subcommand and the flags of watch that select keys of a map.
func addPrefixCommands(add addSubcommandFunc, watch *cobra.Command) {
	watch.Flags().String("key", "", "watch only this key")
	watch.Flags().String("prefix", "", "watch only the keys that start with this prefix")
	watch.MarkFlagsMutuallyExclusive("key", "prefix")
	cli.AllowEmpty(watch, "key", "prefix")
	add("delete-prefix NETWORK NAME PREFIX", "Atomically remove the elements whose keys start with a prefix", func(cmd *cobra.Command, c collection.Config, args []string) error {
		n, err := collection.DeletePrefix(cmd.Context(), c, args[0])
		return reportCount(cmd, n, "element", "deleted", err)
	})
}

// addSourceCommands adds the subcommands that list and delete the sources of a collection.
func addSourceCommands(add addSubcommandFunc, k *collection.Kind) {
	var asJSON bool
	add("sources NETWORK NAME", "Print the sources of sequence numbers, starting with the longest idle", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return k.Sources(cmd.Context(), c, asJSON)
	}).Flags().BoolVar(&asJSON, "json", false, "print JSON Lines")
	add("delete-source NETWORK NAME SOURCE...", "Delete sources, so that their numbers are accepted again", func(cmd *cobra.Command, c collection.Config, args []string) error {
		n, err := k.DeleteSources(cmd.Context(), c, args)
		return reportCount(cmd, n, "source", "deleted", err)
	})
}

// reportCount prints a line such as "3 jobs removed" for a bulk operation, and returns the operation's error. n counts only the
// acknowledged changes, so it is a lower bound if the outcome of a write is unknown.
func reportCount(cmd *cobra.Command, n int, noun, result string, err error) error {
	switch count := humanize.Count(n, noun); {
	case errors.Is(err, groups.ErrOutcomeUnknown):
		fmt.Fprintf(cmd.ErrOrStderr(), "at least %s %s; further writes may have been applied\n", count, result)
	case err == nil || n > 0:
		fmt.Fprintln(cmd.ErrOrStderr(), count, result)
	}
	return err
}

// joinNonEmpty joins the non-empty parts with spaces. At least one part must be non-empty.
func joinNonEmpty(parts ...string) (use string) {
	for _, p := range parts {
		if p != "" {
			use += " " + p
		}
	}
	return use[1:]
}
