package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
)

func runtimeCollectionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "collection",
		Short: "Create, configure, list and delete the collections of running nodes",
		Long: `Manages the collections that the "mosaik node" processes of a network replicate. All these nodes
pick up a change and remember it across restarts, including nodes that are down or are added later:

  mosaik collection create shop queue orders --max-attempts 5
  mosaik collection list shop

KIND is one of ` + strings.Join(jsoncollection.KindNames(), ", ") + `.
If the nodes have a collection secret, set it in $` + netflags.CollectionSecretEnv + `.`,
	}
	create := changeCollectionCommand("create", "Create a collection, unless it exists with these settings", (*metastore.Store).Create)
	create.Long = `Creates a collection, and returns when all running nodes replicate it. Its keys are strings and its
values are any JSON. A collection that has been deleted starts empty. Otherwise the command keeps
the data that programs or the nodes' stores have under that name.`
	configure := changeCollectionCommand("configure", "Change the given settings of a collection", (*metastore.Store).Configure)
	cmd.AddCommand(create, configure, listCollectionsCommand(), deleteCollectionCommand())
	return cmd
}

type changeFunc func(*metastore.Store, context.Context, metastore.Key, metastore.Config) (metastore.Definition, error)

func changeCollectionCommand(verb, short string, change changeFunc) *cobra.Command {
	var flags netflags.Metastore
	var settings settingsFlags
	cmd := &cobra.Command{
		Use:   verb + " NETWORK KIND NAME",
		Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := metastore.ParseKey(args[1], args[2])
			if err != nil {
				return err
			}
			config, err := settings.config(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			return flags.Run(cmd.Context(), args[0], func(ctx context.Context, s *metastore.Store) error {
				d, err := change(s, ctx, key, config)
				if err != nil {
					return err
				}
				return printDefinitions(cmd.OutOrStdout(), d)
			})
		},
	}
	flags.Add(cmd)
	cmd.Flags().StringVar(&settings.quota, "quota", "", "maximum `size` of the collection, such as 512MiB; 0 removes the limit")
	cmd.Flags().IntVar(&settings.bound, "bound", 0, "maximum `number` of elements of a vec or a queue; 0 removes the limit")
	addPolicyFlags(cmd.Flags(), &settings.policy)
	settings.retention.add(cmd, "a log")
	if verb == "create" {
		cmd.Flags().BoolVar(&settings.untyped, "untyped", false, "let the first writer, such as a Go program, declare the types")
	}
	return cmd
}

// settingsFlags holds the settings of a run-time collection.
type settingsFlags struct {
	quota     string
	bound     int
	untyped   bool
	policy    collections.JobPolicy
	retention retentionFlags
}

// config returns the settings whose flags are set.
func (f *settingsFlags) config(isSet func(flag string) bool) (c metastore.Config, err error) {
	if c.Quota, err = cli.ParseSize("quota", f.quota); err != nil {
		return c, err
	}
	if c.KeepBytes, err = cli.ParseSize("keep-bytes", f.retention.bytes); err != nil {
		return c, err
	}
	if f.untyped {
		c.Values = metastore.ValuesUntyped
	}
	if isSet("bound") {
		c.Bound = &f.bound
	}
	if isSet("keep-for") {
		c.KeepFor = new(float64(f.retention.age) / float64(time.Millisecond))
	}
	if p := (collection.PolicyChange{Values: f.policy, IsSet: isSet}).Settings(); p != (metastore.Policy{}) {
		c.Policy = &p
	}
	return c, nil
}

func listCollectionsCommand() *cobra.Command {
	var flags netflags.Metastore
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "list NETWORK",
		Short: "List the collections of the nodes, including those given by flags",
		RunE: func(cmd *cobra.Command, args []string) error {
			return flags.Run(cmd.Context(), args[0], func(ctx context.Context, s *metastore.Store) error {
				all, err := s.List(ctx)
				if err != nil {
					return err
				}
				if !asJSON {
					return printDefinitions(cmd.OutOrStdout(), all...)
				}
				out := json.NewEncoder(cmd.OutOrStdout())
				for _, d := range all {
					err = errors.Join(err, out.Encode(d))
				}
				return err
			})
		},
	}
	flags.Add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON Lines")
	return cmd
}

// printDefinitions prints a table of collections. It shows the settings with the names and the syntax of their flags.
func printDefinitions(out io.Writer, all ...metastore.Definition) error {
	t := table.Table{AlignLeft: true}
	t.Row("KIND", "NAME", "SOURCE", "STATE", "SETTINGS")
	for _, d := range all {
		var settings []string
		add := func(flag string, value any) { settings = append(settings, fmt.Sprint(flag, "=", value)) }
		if d.Values != "" {
			add("values", d.Values)
		}
		if d.Quota != nil && *d.Quota > 0 {
			add("quota", strings.ReplaceAll(humanize.IBytes(uint64(*d.Quota)), " ", ""))
		}
		if d.Bound != nil && *d.Bound > 0 {
			add("bound", *d.Bound)
		}
		if d.KeepBytes != nil {
			add("keep-bytes", strings.ReplaceAll(humanize.IBytes(uint64(*d.KeepBytes)), " ", ""))
		}
		if d.KeepFor != nil && *d.KeepFor > 0 {
			add("keep-for", time.Duration(*d.KeepFor*float64(time.Millisecond)))
		}
		if d.Policy != nil {
			describePolicy(d.Policy, add)
		}
		t.Row(d.Kind, strings.Map(cli.SanitizeRune, d.Name), d.Source, d.State, strings.Join(settings, " "))
	}
	_, err := io.WriteString(out, t.String())
	return err
}

// describePolicy calls add with the flag and the value of each setting that p has.
func describePolicy(p *metastore.Policy, add func(flag string, value any)) {
	values := p.JobPolicy()
	for _, s := range []struct {
		flag  string
		set   bool
		value any
	}{
		{"max-attempts", p.MaxAttempts != nil, values.MaxAttempts}, {"backoff", p.Backoff != nil, values.Backoff},
		{"max-backoff", p.MaxBackoff != nil, values.MaxBackoff}, {"multiplier", p.Multiplier != nil, values.Multiplier},
		{"jitter", p.Jitter != nil, max(values.Jitter, 0)}, {"failed-ttl", p.FailedTTL != nil, values.FailedTTL},
		{"max-failed", p.MaxFailed != nil, values.MaxFailed}, {"result-ttl", p.ResultTTL != nil, values.ResultTTL},
		{"max-result-bytes", p.MaxResultBytes != nil, values.MaxResultBytes},
	} {
		if s.set {
			add(s.flag, s.value)
		}
	}
}

func deleteCollectionCommand() *cobra.Command {
	var flags netflags.Metastore
	var forgetPrograms bool
	cmd := &cobra.Command{
		Use:   "delete NETWORK KIND NAME",
		Short: "Delete a collection and its data on all nodes",
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := metastore.ParseKey(args[1], args[2])
			if err != nil {
				return err
			}
			return flags.Run(cmd.Context(), args[0], func(ctx context.Context, s *metastore.Store) error {
				existed, err := s.Delete(ctx, key)
				if err == nil && forgetPrograms {
					var kept bool
					kept, err = s.ForgetPrograms(ctx, key)
					existed = existed || kept
				}
				if err == nil && !existed {
					err = fmt.Errorf("the %v %w", key, metastore.ErrNotFound)
				}
				return err
			})
		},
	}
	flags.Add(cmd)
	cmd.Flags().BoolVar(&forgetPrograms, "forget-programs", false,
		"let the nodes remove the empty collection although Go programs have stored it; first delete it from their stores, or its data can return")
	return cmd
}
