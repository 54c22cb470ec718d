package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/internal/humanize"
)

// collectionCommands returns one command for each kind of collection.
func collectionCommands() (cmds []*cobra.Command) {
	for _, k := range collection.Kinds {
		cmds = append(cmds, collectionCommand(k))
	}
	return cmds
}

func collectionCommand(k *collection.Kind) *cobra.Command {
	root := &cobra.Command{
		Use:   k.Name,
		Short: fmt.Sprintf("Read, write and watch a %s of a running network", k.Name),
		Long: fmt.Sprintf(`Reads and writes a %s that programs of a running network have opened. Keys and values are JSON.
Strings and bytes need no quotes; in quotes, bytes are Base64, as get prints them. Several parts of
an element are separated by tabs. Write -- in front of arguments that begin with a dash.`, k.Name),
	}
	verb := func(use, short string, run func(cmd *cobra.Command, c collection.Config, args []string) error) *cobra.Command {
		var flags networkFlags
		var require requireFlags
		var wait time.Duration
		cmd := &cobra.Command{
			Use:   use,
			Short: short,
			RunE: func(cmd *cobra.Command, args []string) error {
				opts, err := flags.options()
				if err != nil {
					return err
				}
				access, err := require.options()
				if err != nil {
					return err
				}
				return run(cmd, collection.Config{
					Network: args[0], Name: args[1], Options: opts, Access: access, Wait: wait,
					In: inputOf(cmd), Out: cmd.OutOrStdout(), Log: cmd.ErrOrStderr(),
				}, args[2:])
			},
		}
		flags.add(cmd)
		require.add(cmd)
		cmd.Flags().DurationVar(&wait, "wait", 10*time.Second, "how long to look for the programs that have it")
		root.AddCommand(cmd)
		return cmd
	}
	name, one, all := "NETWORK NAME", "one element, or all", "all elements"
	if k.GetArgs == "" {
		one, all = "the value", "the value"
	}
	verb(joined("get", name, k.GetArgs), "Print "+one, func(cmd *cobra.Command, c collection.Config, args []string) error {
		return k.Get(cmd.Context(), c, args)
	})
	var ttl time.Duration
	put := verb(joined("put", name, k.PutArgs), k.PutHelp, func(cmd *cobra.Command, c collection.Config, args []string) error {
		return k.Put(cmd.Context(), c, args, ttl)
	})
	if k.CanExpire {
		put.Flags().DurationVar(&ttl, "ttl", 0, "time to live of the element; by default it does not expire")
		put.Flags().DurationVar(&ttl, "expire", 0, "deprecated: use --ttl")
	}
	if k.DeleteArgs != "" {
		verb(joined("delete", name, k.DeleteArgs), "Remove an element, and print it", func(cmd *cobra.Command, c collection.Config, args []string) error {
			return k.Remove(cmd.Context(), c, args)
		})
	}
	if k.Name == "queue" {
		verb(joined("jobs", name), "Print the entries with their state as jobs", func(cmd *cobra.Command, c collection.Config, _ []string) error {
			return collection.Jobs(cmd.Context(), c)
		})
		verb(joined("retry", name, "KEY"), "Make a job ready that was set aside or has a delay", func(cmd *cobra.Command, c collection.Config, args []string) error {
			return collection.Retry(cmd.Context(), c, args[0])
		})
	}
	verb(joined("watch", name), "Print "+all+", and then each change", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return k.Watch(cmd.Context(), c)
	})
	var jobStates bool
	export := verb(joined("export", name), "Print "+all+" as lines of JSON", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return k.Export(cmd.Context(), c, jobStates)
	})
	if k.Name == "queue" {
		export.Flags().BoolVar(&jobStates, "job-states", false, "include which jobs are delayed, taken or failed, so that an import keeps that")
	}
	verb(joined("import", name), k.ImportHelp, func(cmd *cobra.Command, c collection.Config, _ []string) error {
		added, known, err := k.Import(cmd.Context(), c)
		if err == nil || added > 0 {
			text := humanize.Count(added, "element") + " added"
			if known > 0 {
				text += fmt.Sprintf(", %s %s", humanize.Number(known), k.ImportExisting)
			}
			fmt.Fprintln(cmd.ErrOrStderr(), text)
		}
		return err
	})
	return root
}

func joined(parts ...string) (use string) {
	for _, p := range parts {
		if p != "" {
			use += " " + p
		}
	}
	return use[1:]
}
