package restorecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/daemon"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/storecmd"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/platform"
)

// restoreStopped restores a backup into the data directory of a stopped node.
func restoreStopped(ctx context.Context, from *backup.Reader, f *flags, p *progress, out io.Writer) error {
	if isStore, _ := storecmd.IsStore(f.data); isStore { // the next steps report other errors
		return fmt.Errorf("--data: %s is a store; specify the directory that has the store as its subdirectory %q", f.data, daemon.StoreName)
	}
	var restored []groups.BackupInfo
	restore := func(dir string) error {
		store, err := storecmd.OpenStore(dir)
		if err != nil {
			return err
		}
		opts := groups.RestoreOptions{Only: f.only, AllowIncomplete: f.allowIncomplete, Progress: p.reading}
		restored, err = groups.RestoreAll(ctx, store, from, opts)
		if errors.Is(err, groups.ErrStored) {
			err = fmt.Errorf("%w; use an empty directory, or remove the group with \"mosaik store delete\"", err)
		}
		return errors.Join(err, store.Close())
	}
	dir := filepath.Join(f.data, daemon.StoreName)
	_, err := os.Lstat(dir)
	if errors.Is(err, os.ErrNotExist) {
		err = createAtomically(dir, restore)
	} else if err == nil {
		err = restore(dir)
	}
	if err != nil {
		return err
	}
	for _, g := range restored {
		fmt.Fprintln(out, describe(names.Label(names.Clean(g.Name), g.Group.Short()), uint64(g.Index), g.Taken))
	}
	fmt.Fprintf(out, "restored %s into %s; start the node once a majority of the hosts has this backup\n", humanize.Count(len(restored), "group"), dir)
	return nil
}

// createAtomically creates a directory with the content that fill writes, so that a crash leaves either all of it or nothing.
func createAtomically(dir string, fill func(dir string) error) error {
	parent, temp := filepath.Dir(dir), dir+".restoring"
	if err := platform.MkdirAllSynced(parent, 0o700); err != nil {
		return err
	}
	if isStore, _ := storecmd.IsStore(temp); isStore { // an earlier run was killed, or is still running and holds the lock
		store, err := storecmd.OpenStore(temp)
		if err != nil {
			return fmt.Errorf("cannot replace the directory of an earlier restore: %w", err)
		}
		if err := errors.Join(store.Close(), os.RemoveAll(temp)); err != nil {
			return err
		}
	}
	if err := fill(temp); err != nil {
		return errors.Join(err, os.RemoveAll(temp))
	}
	if err := os.Rename(temp, dir); err != nil {
		return err
	}
	return platform.SyncDir(parent)
}
