package storecmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

func storeBackupCommand() *cobra.Command {
	var skipDamaged bool
	cmd := &cobra.Command{
		Use:   "backup DIR GROUP FILE",
		Short: "Back up a group from the store of a stopped node",
		Long: `Writes the state of a group in the store of a stopped node to a new file.

` + groupArgHelp + `

If several nodes have the group, use the node whose log has the highest term and, within that term,
the most entries; "mosaik store list" shows both. To back up a running node, use "mosaik backup" or
Group.Backup.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], false, func(store logstore.Store, all []groups.StoredGroup) error {
				selected, err := selectGroups(args[0], all, args[1:2])
				if err != nil {
					return err
				}
				var index groups.Index
				var missing []string
				err = CreateFileAtomic(args[2], func(w io.Writer) (err error) {
					if skipDamaged {
						index, missing, err = groups.SalvageStore(cmd.Context(), store, selected[0].Group, w)
					} else {
						index, err = groups.BackupStore(cmd.Context(), store, selected[0].Group, w)
					}
					return err
				})
				if err != nil {
					return err
				}
				fmt.Fprintf(cmd.OutOrStdout(), "wrote the state of group %s after %s to %s\n", groupLabel(&selected[0]), humanize.Count(index, "command"), args[2])
				for _, content := range missing {
					fmt.Fprintf(cmd.ErrOrStderr(), "warning: the backup lacks %s, because the store has no intact copy\n", content)
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&skipDamaged, "skip-damaged", false, "if some items are damaged, back up the rest and name the missing items")
	return cmd
}

// CreateFileAtomic creates the file path, which must not exist, with the output of write. It writes to a temporary file
// and renames that file only when it is complete and synced.
func CreateFileAtomic(path string, write func(io.Writer) error) error {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s already exists", path)
	}
	part := path + ".part"
	err := fileutil.AtomicFile{Path: path, TempPath: part, Exclusive: true, NoReplace: true}.Write(func(w io.Writer) error {
		out := bufio.NewWriterSize(w, 1<<20)
		if err := write(out); err != nil {
			return err
		}
		return out.Flush()
	})
	if e, ok := errors.AsType[*os.PathError](err); ok && e.Path == part && errors.Is(e, os.ErrExist) {
		return fmt.Errorf("%s exists: another backup is in progress; if that backup was interrupted, remove the file", part)
	}
	return err
}

// isManifest reports whether path is the manifest of a backup, and prints the advice for the whole backup if so. Skipping
// the manifest keeps scripts working that pass every file of a backup directory.
func isManifest(cmd *cobra.Command, path, advice string) bool {
	if filepath.Base(path) != backup.ManifestName {
		return false
	}
	r, err := backup.Open(path)
	if err != nil {
		return false
	}
	r.Close()
	fmt.Fprintf(cmd.ErrOrStderr(), "skipped %s, which holds no group; for the whole directory, %s\n", path, advice)
	return true
}

func storeCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE",
		Short: "Verify a backup file and print its metadata",
		RunE: func(cmd *cobra.Command, args []string) error {
			if isManifest(cmd, args[0], "run "+diagnose.Command("verify %s", filepath.Dir(args[0]))) {
				return nil
			}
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

func storeRestoreCommand() *cobra.Command {
	var targetID string
	cmd := &cobra.Command{
		Use:   "restore DIR FILE",
		Short: "Restore a backup into the store of a stopped node",
		Long: `Restores a backup into the store of a stopped node, and creates the store if needed. When the node
starts and joins the group, the group bootstraps from that state. The store must not contain the
group yet. For "mosaik node --data DATA", DIR is DATA/store.

If the program sets ExpectMembers, restore the backup on all nodes that bootstrap the group, or at
least on a majority of them. If members of the group are running elsewhere, the node joins them and
ignores the backup.

Prefer "mosaik restore", which reads the same files and revokes the leases in them. This command
keeps those leases valid.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			var group id.ID
			if targetID != "" {
				var err error
				if group, err = id.Parse(targetID); err != nil {
					return fmt.Errorf("--group: %w", err)
				}
			}
			if isManifest(cmd, args[1], `see "mosaik restore --help"`) {
				return nil
			}
			f, err := os.Open(args[1])
			if err != nil {
				return err
			}
			defer f.Close()
			in, err := verifyBackup(f)
			if err != nil {
				return fmt.Errorf("%s: %w", args[1], err) // Fail before creating a directory.
			}
			fresh, err := checkRestoreTarget(args[0])
			if err != nil {
				return err
			}
			store, err := OpenStore(args[0])
			if err != nil {
				return err
			}
			info, err := bridge.Groups.Restore(cmd.Context(), store, group, in)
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
	cmd.Flags().StringVar(&targetID, "group", "", "`id` of the target group, if it differs from the id in the backup")
	return cmd
}

// verifyBackup verifies the backup in f and returns a reader that is positioned at its start. It skips the verification
// if f cannot be read twice, as with a pipe.
func verifyBackup(f *os.File) (io.Reader, error) {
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

// checkRestoreTarget reports whether restoring into dir creates a new store. It rejects a directory that is neither a
// store nor empty, because the program probably opens a different directory and would start without the backup.
func checkRestoreTarget(dir string) (fresh bool, err error) {
	exists, err := IsStore(dir)
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if exists || err != nil {
		return false, err
	}
	if err := checkNestedStore(dir); err != nil {
		return false, err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
	var other string
	for _, f := range files {
		if !slices.Contains(emptyVolumeEntries, f.Name()) {
			other = f.Name()
		}
	}
	if other != "" {
		return false, fmt.Errorf("%s is neither a store nor empty: it contains %s; specify the directory that the program passes to pebble.Open, "+
			"or the program starts without the backup", dir, other)
	}
	return true, nil
}

// emptyVolumeEntries lists the entries that file systems create in the root directory of an empty volume.
var emptyVolumeEntries = []string{"lost+found", ".snapshot", ".zfs"}

func storeDeleteCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete DIR GROUP...",
		Short: "Delete groups from the store of a stopped node",
		Long: `Prints the stored information about each group. With --yes, it also deletes the groups, including
those whose log or snapshots are damaged.

` + groupArgHelp + `

A node that joins a deleted group again is a new member and receives the state from the other
members. If no other node has the group, its state is lost, so make a backup first.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withStore(cmd, args[0], yes, func(store logstore.Store, all []groups.StoredGroup) error {
				selected, err := selectGroups(args[0], all, args[1:])
				if err != nil {
					return err
				}
				out := cmd.OutOrStdout()
				for i := range selected {
					printStored(out, &selected[i])
					if !yes {
						continue
					}
					if err := groups.DeleteStored(cmd.Context(), store, selected[i].Group); err != nil {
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
	cmd.Flags().BoolVar(&yes, "yes", false, "delete the groups instead of only printing them")
	return cmd
}
