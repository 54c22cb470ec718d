package platform

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Open opens a file for reading. The file can be removed or replaced while it is open, which [os.Open] prevents on
// Windows.
func Open(name string) (f *os.File, err error) {
	err = RetryInUse(func() (err error) {
		f, err = open(name)
		return err
	})
	return f, err
}

// Rename renames a file. It can replace a file in the same directory that was opened with [Open] and is still open.
func Rename(from, to string) error {
	return RetryInUse(func() error { return rename(from, to) })
}

// Remove is [os.Remove] with [RetryInUse].
func Remove(name string) error {
	return RetryInUse(func() error { return os.Remove(name) })
}

// RenameSynced is [Rename] followed by [SyncDir], so that the new name survives a power failure. If only the sync fails,
// the file has the new name.
func RenameSynced(from, to string) error {
	if err := Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// MkdirAllSynced is [os.MkdirAll], and syncs the parent of each directory that it creates.
func MkdirAllSynced(dir string, perm fs.FileMode) error {
	var parents []string
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Stat(d); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		parents = append(parents, filepath.Dir(d))
	}
	err := os.MkdirAll(dir, perm)
	for _, parent := range parents {
		if err == nil {
			err = SyncDir(parent)
		}
	}
	return err
}

// SyncDir writes the entries of a directory to disk. It does nothing where that is not possible: on Windows, on file
// systems that do not support it, and in directories that the user may not read.
func SyncDir(dir string) error { return syncDir(dir) }
