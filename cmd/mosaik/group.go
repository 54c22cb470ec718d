package main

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
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/names"
)

func storeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Inspect, back up, restore and recover the store of a stopped node",
		Long: `Operates on the groups in the durable store of a stopped node. To see the groups of a running
network, use "mosaik groups".

DIR is the store's directory. For "mosaik node --data DATA", it is DATA/store. The commands delete
and recover only print a plan unless --yes is given. See docs/howto/operate.md.`,
	}
	cmd.AddCommand(groupListCommand(), groupBackupCommand(), groupCheckCommand(), groupRestoreCommand(), groupDeleteCommand(), groupRecoverCommand())
	return cmd
}

// deprecatedGroupCommand returns "mosaik group", the deprecated name of "mosaik store". Only the help differs. The
// command does not set cobra's Deprecated field, because that would print a notice on every run.
func deprecatedGroupCommand() *cobra.Command {
	cmd := storeCommand()
	cmd.Use, cmd.Short = "group", `Deprecated: use "mosaik store"`
	cmd.Long = cmd.Short + ", which has the same commands."
	for _, sub := range cmd.Commands() {
		sub.Long = fmt.Sprintf("Deprecated: use \"mosaik store %s\".\n\n%s", sub.Name(), cmp.Or(sub.Long, sub.Short))
	}
	return cmd
}

// withStore opens the store in a directory, which must be there, and returns what it holds. Nothing is written to the
// directory unless change is set.
func withStore(cmd *cobra.Command, dir string, change bool, use func(logstore.Store, []groups.StoredGroup) error) error {
	if is, err := isStore(dir); err != nil {
		return err
	} else if !is {
		return cmp.Or(storeWithin(dir), fmt.Errorf("%s is not the directory of a store", dir))
	}
	var opts []pebble.Option
	if !change {
		opts = append(opts, pebble.ReadOnly())
	}
	store, err := openStore(dir, opts...)
	if err != nil {
		return err
	}
	all, err := groups.InspectStore(cmd.Context(), store)
	if err == nil {
		err = use(store, all)
	}
	return errors.Join(err, store.Close())
}

// isStore reports whether a directory has a store. It fails if that cannot be seen.
func isStore(dir string) (bool, error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrPermission) {
		return false, fmt.Errorf("%w: run the command as the user of the service, or as root", err)
	}
	return slices.ContainsFunc(files, func(f os.DirEntry) bool { return strings.HasPrefix(f.Name(), "MANIFEST-") }), err
}

// storeWithin returns an error that names the store in a directory of a node, nil if there is none.
func storeWithin(dir string) error {
	files, _ := os.ReadDir(dir) // the caller has read it
	for _, f := range files {
		sub := filepath.Join(dir, f.Name())
		if is, err := isStore(sub); err == nil && is {
			return fmt.Errorf("%s is not the directory of a store; %s is", dir, sub)
		}
	}
	return nil
}

func openStore(dir string, opts ...pebble.Option) (logstore.Store, error) {
	store, err := pebble.Open(dir, opts...)
	if errors.Is(err, logstore.ErrLocked) {
		return nil, fmt.Errorf("the store in %s is in use by a running node, which must be stopped first", dir)
	}
	return store, err
}

func groupListCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list DIR",
		Short: "Print what the store of a stopped node holds of each group",
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], false, func(_ logstore.Store, all []groups.StoredGroup) error {
				out := cmd.OutOrStdout()
				if len(all) == 0 {
					fmt.Fprintln(out, "the store holds no groups")
				}
				for i := range all {
					printStored(out, &all[i])
				}
				return nil
			})
		},
	}
}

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

func groupRecoverCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "recover DIR [GROUP...]",
		Short: "Have a stopped node continue without voters that are lost for good",
		Long: `Prints what a recovery of the groups in a store would do, and with --yes does it. Without GROUP all
that can be recovered are meant.
` + naming + `

Do it on one node only, the one whose log has the highest term and, among those, reaches farthest:
"mosaik store list" on each directory that is left shows that.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], yes, func(store logstore.Store, all []groups.StoredGroup) error {
				return recoverGroups(cmd, store, all, args[1:], yes)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do it, rather than print what would be done")
	return cmd
}

func recoverGroups(cmd *cobra.Command, store logstore.Store, all []groups.StoredGroup, names []string, yes bool) error {
	out := cmd.OutOrStdout()
	chosen, err := choose(all, names)
	if err != nil {
		return err
	}
	var failed []error
	some := false
	for i := range chosen {
		g := &chosen[i]
		switch {
		case g.Err != nil:
			failed = append(failed, fmt.Errorf("group %s: %w", g.Group.Short(), g.Err))
			continue
		case g.Why != "" && len(names) > 0:
			failed = append(failed, fmt.Errorf("group %s: %s", g.Group.Short(), g.Why))
			continue
		case g.Why != "":
			continue
		}
		some = true
		fmt.Fprintf(out, "group %s\n%v\n", g.Group, g.Plan)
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
	case some && !yes:
		fmt.Fprintln(out, "nothing was changed; --yes does it")
	case !some && len(failed) == 0:
		fmt.Fprintln(out, "there is nothing to recover")
	}
	return errors.Join(failed...)
}

// naming is how the arguments GROUP name groups.
const naming = `GROUP is the name of a group, for a collection "map prices" or just prices, or its id, or the
beginning of that.`

// choose returns the groups that are named, all of them if none is.
func choose(all []groups.StoredGroup, called []string) (out []groups.StoredGroup, err error) {
	if len(called) == 0 {
		return all, nil
	}
	for _, name := range called {
		var found []groups.StoredGroup
		for _, is := range []func(*groups.StoredGroup) bool{
			func(g *groups.StoredGroup) bool { return g.Group.String() == name || g.Known.String() == name },
			func(g *groups.StoredGroup) bool { return g.Name == name || label(g) == name },
			func(g *groups.StoredGroup) bool { return collectionName(g.Name) == name },
			func(g *groups.StoredGroup) bool {
				return strings.HasPrefix(g.Group.String(), name) || !g.Known.IsZero() && strings.HasPrefix(g.Known.String(), name)
			},
		} {
			for i := range all {
				if name != "" && is(&all[i]) {
					found = append(found, all[i])
				}
			}
			if len(found) > 0 {
				break
			}
		}
		switch len(found) {
		case 0:
			return nil, fmt.Errorf("the store has no group %q; \"mosaik store list\" shows what it has", name)
		case 1:
			out = append(out, found[0])
		default:
			labels := make([]string, len(found))
			for i := range found {
				labels[i] = label(&found[i])
			}
			return nil, fmt.Errorf("%q may be %s: give more of the id", name, strings.Join(labels, " or "))
		}
	}
	return out, nil
}

// label returns how other commands show a group.
func label(g *groups.StoredGroup) string {
	return names.Label(g.Name, cmp.Or(g.Known, g.Group).Short())
}

// collectionName returns the name without the kind of collection before it, empty if there is none.
func collectionName(group string) string {
	kind, name, _ := strings.Cut(group, " ")
	if !slices.Contains([]string{"map", "set", "vec", "cell", "once", "queue", "lock"}, kind) {
		return ""
	}
	return name
}
