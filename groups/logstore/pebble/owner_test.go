//go:build unix

package pebble_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// Files and directories that root creates in the directory of a service belong to the user of that service.
func TestRootKeepsTheOwner(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can change the owner of a file")
	}
	const service = 10001
	home := t.TempDir()
	if err := os.Chown(home, service, service+1); err != nil {
		t.Fatal(err)
	}
	s := open(t, filepath.Join(home, "new", "store"), smallEntryFiles)
	l, n := openLog(t, s, group)
	put(t, l, n, logstore.Batch{Entries: entries(1, 3, 1, large), State: state(1, 0, 0), Record: []byte("r")})
	image, err := l.Images().Create(7)
	if err != nil {
		t.Fatal(err)
	}
	if err := image.Commit(nil); err != nil {
		t.Fatal(err)
	}
	closeAll(t, l, s)
	files := 0
	err = filepath.WalkDir(home, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		files++
		if of := info.Sys().(*syscall.Stat_t); of.Uid != service || of.Gid != service+1 {
			t.Errorf("%s belongs to %d:%d", path, of.Uid, of.Gid)
		}
		return nil
	})
	if err != nil || files < 8 {
		t.Errorf("%d files, %v", files, err)
	}
}
