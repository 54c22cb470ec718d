// Package storecmd implements "mosaik store", which operates on the store of a stopped node.
package storecmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// Command returns "mosaik store".
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Inspect, back up, restore and recover the store of a stopped node",
		Long: `Operates on the groups in the durable store of a stopped node. To see the groups of a running
network, use "mosaik groups".

DIR is the store's directory. For "mosaik node --data DATA", it is DATA/store. The commands delete
and recover only print a plan unless --yes is given. See docs/operate/members.md.`,
	}
	cmd.AddCommand(storeListCommand(), storeBackupCommand(), storeCheckCommand(), storeRestoreCommand(), storeDeleteCommand(), storeRecoverCommand())
	return cmd
}

// withStore opens the existing store in dir, calls use with the store and its groups, and closes the store. The store
// is read-only unless writable is set.
func withStore(cmd *cobra.Command, dir string, writable bool, use func(logstore.Store, []groups.StoredGroup) error) error {
	if ok, err := IsStore(dir); err != nil {
		return err
	} else if !ok {
		return cmp.Or(checkNestedStore(dir), fmt.Errorf("%s is not a store directory", dir))
	}
	var opts []pebble.Option
	if !writable {
		opts = append(opts, pebble.ReadOnly())
	}
	store, err := OpenStore(dir, opts...)
	if err != nil {
		return err
	}
	all, err := groups.InspectStore(cmd.Context(), store)
	if err == nil {
		err = use(store, all)
	}
	return errors.Join(err, store.Close())
}

// IsStore reports whether dir contains a store. It returns an error if dir cannot be read.
func IsStore(dir string) (bool, error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrPermission) {
		return false, fmt.Errorf("%w: run the command as the user of the service, or as root", err)
	}
	return slices.ContainsFunc(files, func(f os.DirEntry) bool { return strings.HasPrefix(f.Name(), "MANIFEST-") }), err
}

// checkNestedStore returns an error if a subdirectory of dir is a store. The error names that subdirectory.
func checkNestedStore(dir string) error {
	files, _ := os.ReadDir(dir) // the caller has already read dir
	for _, f := range files {
		sub := filepath.Join(dir, f.Name())
		if ok, err := IsStore(sub); err == nil && ok {
			return fmt.Errorf("%s is not a store directory; did you mean %s?", dir, sub)
		}
	}
	return nil
}

// OpenStore opens or creates a store. If it is in use, the error tells the user to stop the node.
func OpenStore(dir string, opts ...pebble.Option) (logstore.Store, error) {
	store, err := pebble.Open(dir, opts...)
	if errors.Is(err, logstore.ErrLocked) {
		return nil, fmt.Errorf("the store in %s is in use by a running node; stop the node first", dir)
	}
	return store, err
}

func storeListCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list DIR",
		Short: "List the groups in the store of a stopped node",
		Long:  "Lists the groups in the store of a stopped node. The exit code is 1 if a group cannot be read.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], false, func(_ logstore.Store, all []groups.StoredGroup) error {
				out := cmd.OutOrStdout()
				if len(all) == 0 {
					fmt.Fprintln(out, "the store holds no groups")
				}
				var unreadable []string
				for i := range all {
					printStored(out, &all[i])
					if all[i].Err != nil {
						unreadable = append(unreadable, groupLabel(&all[i]))
					}
				}
				if len(unreadable) > 0 {
					return fmt.Errorf("%s cannot be read: %s", humanize.Count(len(unreadable), "group"), strings.Join(unreadable, ", "))
				}
				return nil
			})
		},
	}
}

// printStored prints one group of a store. Scripts parse this output.
func printStored(out io.Writer, g *groups.StoredGroup) {
	fmt.Fprintf(out, "group %s\n", g.Group)
	if g.Name != "" {
		fmt.Fprintf(out, "  name       %s\n", g.Name)
	}
	if !g.Known.IsZero() && g.Known != g.Group {
		fmt.Fprintf(out, "  known as   %s since its key or the release changed\n", g.Known)
	}
	switch {
	case g.Err != nil:
		fmt.Fprintf(out, "  cannot be read: %v\n", g.Err)
		return
	case g.Backup != nil && g.History == "":
		fmt.Fprintf(out, "  begins     with a %v\n", g.Backup)
		return
	case g.History == "":
		fmt.Fprintf(out, "  no history: %s\n", g.Why)
		return
	}
	fmt.Fprintf(out, "  history    %s\n", g.History)
	for _, a := range g.Lineage {
		lossy := ""
		if a.Lossy {
			lossy = ", acknowledged commands may be missing"
		}
		fmt.Fprintf(out, "             from %s (%v, %s%s)\n", a.History, a.How, humanize.Count(a.Commands, "command"), lossy)
	}
	if !g.Self.IsZero() {
		fmt.Fprintf(out, "  node       %s\n", g.Self)
		fmt.Fprintf(out, "  log        up to %d of term %d, %s, %s of them known to be committed\n", g.Last, g.Term, humanize.Count(g.Commands, "command"), humanize.Number(g.Committed))
	}
	if g.Schema != "" {
		fmt.Fprintf(out, "  commands   %s\n", g.Schema)
	}
	for _, m := range g.Members {
		kind := "no vote"
		switch {
		case m.Voter:
			kind = "voter"
		case m.Preference == groups.Observer:
			kind = "observer"
		}
		if m.Durable {
			kind += ", durable"
		}
		fmt.Fprintf(out, "  member     %s (%s)\n", m.Peer, kind)
	}
	if g.Why != "" {
		fmt.Fprintf(out, "  recovery   no: %s\n", g.Why)
	} else {
		fmt.Fprintf(out, "  recovery   possible: %v\n", g.Plan)
	}
}

func storeRecoverCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "recover DIR [GROUP...]",
		Short: "Recover groups on a stopped node after a permanent quorum loss",
		Long: `Prints the recovery plan for the groups in a store. With --yes, it also carries out the plan, so
that the groups continue without the lost voters. Without GROUP, it selects all recoverable groups.

` + groupArgHelp + `

Recover only one node: the node whose log has the highest term and, within that term, the most
entries. Run "mosaik store list" on each remaining store to compare them.

If the node is the only voter of a group, recover the store when it is an older copy, such as a
volume snapshot. The group keeps its data and starts a new history, which resets its watchers.

If the lost voters return, their commands are applied again or dropped. To avoid that, start
the old hosts with empty directories. "mosaik recover --help" describes the merge.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], yes, func(store logstore.Store, all []groups.StoredGroup) error {
				return recoverGroups(cmd, args[0], store, all, args[1:], yes)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "recover the groups instead of only printing the plan")
	return cmd
}

// copyPlan is the format of the recovery plan for a group whose only voter is this node. The argument is the history.
const copyPlan = `recovery of history %s: this node is the only voter, and continues in a new history
  this is needed only if the store is an older copy, such as a volume snapshot
  all commands in the store are kept, and watchers get a reset`

// recoverGroups prints the recovery plan of each selected group, and carries it out if yes is set. A group that cannot be
// recovered is an error only if it is unreadable or was selected by name.
func recoverGroups(cmd *cobra.Command, dir string, store logstore.Store, all []groups.StoredGroup, names []string, yes bool) error {
	out := cmd.OutOrStdout()
	selected, err := selectGroups(dir, all, names)
	if err != nil {
		return err
	}
	var failed []error
	recoverable := false
	for i := range selected {
		g := &selected[i]
		plan := g.Plan.String()
		switch {
		case g.Err != nil:
			failed = append(failed, fmt.Errorf("group %s: %w", g.Group.Short(), g.Err))
			continue
		case g.RecoverIfCopy:
			plan = fmt.Sprintf(copyPlan, g.History)
		case g.Why != "" && len(names) > 0:
			failed = append(failed, fmt.Errorf("group %s: %s", g.Group.Short(), g.Why))
			continue
		case g.Why != "":
			continue
		}
		recoverable = true
		fmt.Fprintf(out, "group %s\n%s\n", g.Group, plan)
		if !yes {
			continue
		}
		if err := groups.RecoverStore(cmd.Context(), store, *g); err != nil {
			failed = append(failed, err)
			continue
		}
		fmt.Fprintln(out, "recovered: start the node, and the group continues")
	}
	switch {
	case recoverable && !yes:
		fmt.Fprintln(out, "nothing was changed; --yes does it")
	case !recoverable && len(failed) == 0:
		fmt.Fprintln(out, "there is nothing to recover")
	}
	return errors.Join(failed...)
}

// groupArgHelp is the help text for GROUP arguments.
const groupArgHelp = `GROUP is a group's name, its id or a prefix of its id. For a collection, the name is "map prices"
or just "prices".`

// selectGroups returns the group that each of args identifies, or all groups if args is empty. An argument is matched
// against the full id, the group name, the collection name and the id prefix, in that order. It must match exactly one
// group.
func selectGroups(dir string, all []groups.StoredGroup, args []string) (out []groups.StoredGroup, err error) {
	if len(args) == 0 {
		return all, nil
	}
	for _, name := range args {
		var found []groups.StoredGroup
		for _, matches := range []func(*groups.StoredGroup) bool{
			func(g *groups.StoredGroup) bool { return g.Group.String() == name || g.Known.String() == name },
			func(g *groups.StoredGroup) bool { return g.Name == name || groupLabel(g) == name },
			func(g *groups.StoredGroup) bool { return collectionName(g.Name) == name },
			func(g *groups.StoredGroup) bool {
				return strings.HasPrefix(g.Group.String(), name) || !g.Known.IsZero() && strings.HasPrefix(g.Known.String(), name)
			},
		} {
			for i := range all {
				if name != "" && matches(&all[i]) {
					found = append(found, all[i])
				}
			}
			if len(found) > 0 {
				break
			}
		}
		switch len(found) {
		case 0:
			return nil, fmt.Errorf("the store has no group %q; %s shows its groups", name, diagnose.Command("store list %s", dir))
		case 1:
			out = append(out, found[0])
		default:
			labels := make([]string, len(found))
			for i := range found {
				labels[i] = groupLabel(&found[i])
			}
			return nil, fmt.Errorf("%q is ambiguous: it matches %s; specify a longer id prefix", name, strings.Join(labels, " and "))
		}
	}
	return out, nil
}

// groupLabel returns the name and short id of g, in the format that other commands print.
func groupLabel(g *groups.StoredGroup) string {
	return names.Label(g.Name, cmp.Or(g.Known, g.Group).Short())
}

// collectionName returns the collection name in a group name such as "map prices", or "" if the group is not a collection.
func collectionName(group string) string {
	kind, name, _ := strings.Cut(group, " ")
	if jsoncollection.KindOf(kind) == nil {
		return ""
	}
	return name
}
