package pebble

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// diskFS is the host's file system, with two additions.
//
// Lock resolves symbolic links, so that a lock holds under every path of a directory. Operating system locks do not
// exclude the process that holds them, and Pebble detects a second lock in the same process only by comparing paths.
//
// Files and directories that root creates are assigned to the owner of the parent directory.
type diskFS struct{ vfs.FS }

func (d diskFS) Lock(name string) (io.Closer, error) {
	dir, err := filepath.EvalSymlinks(filepath.Dir(name))
	if err != nil {
		return nil, err
	}
	name = filepath.Join(dir, filepath.Base(name))
	_, err = os.Lstat(name)
	fresh := errors.Is(err, os.ErrNotExist)
	l, err := d.FS.Lock(name)
	if err == nil && fresh {
		inheritOwner(name)
	}
	return l, err
}

func (d diskFS) Create(name string, c vfs.DiskWriteCategory) (f vfs.File, err error) {
	err = platform.RetryInUse(func() (err error) {
		f, err = d.FS.Create(name, c) // it removes an existing file
		return err
	})
	if err != nil {
		return nil, err
	}
	inheritOwner(name)
	return preallocatedFile{f}, nil
}

func (d diskFS) MkdirAll(dir string, mode os.FileMode) error {
	fresh := missingDirs(dir, func(dir string) bool {
		_, err := os.Stat(dir)
		return errors.Is(err, os.ErrNotExist)
	})
	err := d.FS.MkdirAll(dir, mode)
	for i := len(fresh) - 1; i >= 0 && err == nil; i-- {
		inheritOwner(fresh[i])
	}
	return err
}

// missingDirs returns dir and its ancestors up to the first one that exists, deepest first. On Windows even the root can
// be missing, if the drive does not exist.
func missingDirs(dir string, missing func(string) bool) (dirs []string) {
	for missing(dir) {
		dirs = append(dirs, dir)
		parent := filepath.Dir(dir)
		if parent == dir {
			break
		}
		dir = parent
	}
	return dirs
}

func (d diskFS) Unwrap() vfs.FS { return d.FS }
