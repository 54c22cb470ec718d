package restorecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/daemon"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/storecmd"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/node/restoring"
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
		return errors.Join(err, store.Close())
	}
	dir := filepath.Join(f.data, daemon.StoreName)
	if _, err := os.Lstat(dir + restoring.DirSuffix); err == nil {
		_ = syscall.Rmdir(dir) // a program may have created the empty directory since the interrupted restore
	}
	_, err := os.Lstat(dir)
	isNew := errors.Is(err, os.ErrNotExist)
	if isNew {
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
	if isNew && omitsDefinitions(from.Manifest(), restored) {
		fmt.Fprintf(p.out, "warning: the store lacks the definitions of run-time collections and the revoked tokens; "+
			"to add them, run the restore again with just --only %s\n", collectionadmin.MetastoreName)
	}
	if data, _ := filepath.Abs(f.data); filepath.Base(data) == daemon.StoreName {
		fmt.Fprintf(p.out, "warning: --data names the directory above the store; if the node's store is %s, "+
			"move %s away and repeat the restore with --data %s\n", data, dir, filepath.Dir(data))
	}
	return nil
}

// omitsDefinitions reports whether a backup has the definitions of run-time collections, and they were not restored.
func omitsDefinitions(m *backup.Manifest, restored []groups.BackupInfo) bool {
	meta, err := m.Find(collectionadmin.MetastoreName)
	return err == nil && !slices.ContainsFunc(restored, func(g groups.BackupInfo) bool { return g.Group == meta.ID })
}

// createAtomically creates a directory with the content that fill writes, so that a crash leaves either all of it or nothing.
// While the temporary directory exists, [pebble.Open] does not create dir.
func createAtomically(dir string, fill func(dir string) error) error {
	parent, temp := filepath.Dir(dir), dir+restoring.DirSuffix
	cleanUp := os.RemoveAll
	if _, err := os.Lstat(temp); err == nil { // an earlier run was killed, or is still running and holds the lock
		cleanUp = emptyDir
		switch store, err := pebble.Open(temp); {
		case errors.Is(err, logstore.ErrLocked):
			return fmt.Errorf("another restore is writing to %s", temp)
		case err == nil:
			store.Close() // a damaged store is removed as well
		}
		if err := emptyDir(temp); err != nil {
			return err
		}
	}
	if err := platform.MkdirAllSynced(temp, 0o700); err != nil {
		return err
	}
	if err := fill(temp); err != nil {
		return errors.Join(err, cleanUp(temp))
	}
	if err := os.Rename(temp, dir); err != nil {
		return err
	}
	return platform.SyncDir(parent)
}

// emptyDir removes the contents of a directory.
func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}
