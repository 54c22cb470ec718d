package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/platform"
)

func groupBackupCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "backup DIR GROUP FILE",
		Short: "Write the state of a group in the store of a stopped node to a file",
		Long: `Writes all that the store of a stopped node has of a group to a new file.
` + naming + `

Of several nodes use the one whose log has the highest term and, among those, reaches farthest:
"mosaik store list" on each directory shows that. While a node runs its program makes backups, with
Group.Backup.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], false, func(store logstore.Store, all []groups.StoredGroup) error {
				chosen, err := choose(all, args[1:2])
				if err != nil {
					return err
				}
				return newFile(args[2], func(w io.Writer) error {
					index, err := groups.BackupStore(cmd.Context(), store, chosen[0].Group, w)
					if err == nil {
						fmt.Fprintf(cmd.OutOrStdout(), "wrote the state of group %s after %s to %s\n", label(&chosen[0]), humanize.Count(index, "command"), args[2])
					}
					return err
				})
			})
		},
	}
}

// newFile has a file written that must not be there. It has its name only when it is whole and on disk.
func newFile(path string, write func(io.Writer) error) error {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s exists already", path)
	}
	part := path + ".part"
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%s exists: another backup is being written, or one was interrupted; then remove it", part)
	}
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(f, 1<<20)
	if err = write(out); err == nil {
		err = out.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = platform.RenameSynced(part, path)
	}
	if err != nil {
		os.Remove(part)
	}
	return err
}

func groupCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE",
		Short: "Read a backup to its end, and print what it is of",
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			info, err := groups.CheckBackup(bufio.NewReaderSize(f, 1<<20))
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			fmt.Fprintf(out, "%v\n  group      %s\n", info, info.Group)
			if info.Name != "" {
				fmt.Fprintf(out, "  name       %s\n", info.Name)
			}
			fmt.Fprintf(out, "  history    %s\n  commands   %s\n", info.History, info.Commands)
			return nil
		},
	}
}

func groupRestoreCommand() *cobra.Command {
	var as string
	cmd := &cobra.Command{
		Use:   "restore DIR FILE",
		Short: "Have a group begin with a backup when a stopped node starts",
		Long: `Puts a backup into the store of a stopped node, which is made if it is not there. When the node
starts and joins the group, the group begins with that state. The store must have nothing of the
group yet. For "mosaik node --data DATA" DIR is DATA/store.

If the program sets ExpectMembers, do it on all nodes that begin the group, or at least on a
majority of them. If members of the group run elsewhere the node joins them, and the backup is not
used.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			var group id.ID
			if as != "" {
				var err error
				if group, err = id.Parse(as); err != nil {
					return fmt.Errorf("--group: %w", err)
				}
			}
			f, err := os.Open(args[1])
			if err != nil {
				return err
			}
			defer f.Close()
			in, err := checked(f)
			if err != nil {
				return fmt.Errorf("%s: %w", args[1], err) // before a directory is made
			}
			fresh, err := checkTarget(args[0])
			if err != nil {
				return err
			}
			store, err := openStore(args[0])
			if err != nil {
				return err
			}
			info, err := groups.RestoreStore(cmd.Context(), store, group, in)
			if errors.Is(err, groups.ErrStored) {
				err = fmt.Errorf("%w; \"mosaik store delete\" removes it", err)
			}
			if err = errors.Join(err, store.Close()); err != nil {
				return err
			}
			if group.IsZero() {
				group = info.Group
			}
			if fresh {
				fmt.Fprintf(cmd.OutOrStdout(), "made a new store in %s\n", args[0])
			}
			fmt.Fprintf(cmd.OutOrStdout(), "group %s begins with the state after %s when its node starts\n", group, humanize.Count(info.Index, "command"))
			return nil
		},
	}
	cmd.Flags().StringVar(&as, "group", "", "`id` of the group, if it is not the one that was backed up")
	return cmd
}

// checked reads a backup to its end, and returns a reader of all of it. What can be read only once, such as a pipe, is
// not checked.
func checked(f *os.File) (io.Reader, error) {
	in := bufio.NewReaderSize(f, 1<<20)
	if _, err := in.Peek(1); err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return in, err
	}
	if _, err := groups.CheckBackup(in); err != nil {
		return nil, err
	}
	_, err := f.Seek(0, io.SeekStart)
	in.Reset(f)
	return in, err
}

// checkTarget reports whether a directory is to become a new store. It refuses one that is neither a store nor empty:
// the program would open another one, and begin without the backup.
func checkTarget(dir string) (fresh bool, err error) {
	is, err := isStore(dir)
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if is || err != nil {
		return false, err
	}
	if err := storeWithin(dir); err != nil {
		return false, err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
	var other string
	for _, f := range files {
		if !slices.Contains(ofVolume, f.Name()) {
			other = f.Name()
		}
	}
	if other != "" {
		return false, fmt.Errorf("%s is neither a store nor empty: it has %s. Give the very directory that the program opens as its store (pebble.Open); "+
			"with another one it begins without the backup", dir, other)
	}
	return true, nil
}

// ofVolume is what file systems have in the root of a volume that is otherwise empty.
var ofVolume = []string{"lost+found", ".snapshot", ".zfs"}

func groupDeleteCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete DIR GROUP...",
		Short: "Remove groups from the store of a stopped node",
		Long: `Prints what the store has of the groups, and with --yes removes it.
` + naming + `

A node that joins the group again is a new member, and gets everything from the others. If no other
node has the group its state is lost: make a backup first.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], yes, func(store logstore.Store, all []groups.StoredGroup) error {
				chosen, err := choose(all, args[1:])
				if err != nil {
					return err
				}
				out := cmd.OutOrStdout()
				for i := range chosen {
					printStored(out, &chosen[i])
					if !yes {
						continue
					}
					if err := groups.DeleteStored(cmd.Context(), store, chosen[i].Group); err != nil {
						return err
					}
					fmt.Fprintln(out, "deleted")
				}
				if !yes {
					fmt.Fprintln(out, "nothing was changed; --yes deletes it from this store")
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do it, rather than print what would be deleted")
	return cmd
}
