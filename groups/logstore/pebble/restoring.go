package pebble

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/internal/node/restoring"
)

// checkNoRestore prevents the creation of an empty store in dir if "mosaik restore" was meant to create that store.
func checkNoRestore(fs vfs.FS, dir string) error {
	entries, _ := fs.List(dir) // the next steps report an unreadable directory
	temp := dir + restoring.DirSuffix
	if _, err := fs.Stat(temp); err == nil && len(entries) == 0 {
		return fmt.Errorf(`%w; repeat the restore, or remove %s to start without the backup`, restoring.ErrUnfinished, temp)
	}
	const name = "store" // the subdirectory that the command creates
	if fs.PathBase(dir) == name && slices.Equal(entries, []string{name}) {
		return fmt.Errorf(`the directory has no store, but has the subdirectory %q; if "mosaik restore" created it, `+
			"move it away and repeat the restore with --data %s", name, fs.PathDir(dir))
	}
	return nil
}
