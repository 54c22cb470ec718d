// Package fileutil writes files atomically and reloads files that change.
package fileutil

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// AtomicFile writes a file so that readers see either its previous or its complete new content. The data goes to a
// temporary file in the same directory, which is synced and then renamed. The temporary file is removed on failure.
type AtomicFile struct {
	// Path is the final name of the file.
	Path string

	// TempPattern gives the temporary file a random name, as in [os.CreateTemp], so that writers can run concurrently.
	// It is used if TempPath is empty.
	TempPattern string

	// TempPath gives the temporary file a fixed name, so that crashes do not accumulate files. An existing file of
	// that name is overwritten. Only one writer may run at a time, unless Exclusive is set.
	TempPath string

	// Exclusive makes the write fail with an [fs.PathError] that wraps [fs.ErrExist] if TempPath exists.
	Exclusive bool

	// Perm is the mode of the file before the umask. It requires TempPath. Zero means 0600.
	Perm fs.FileMode

	// NoSync skips syncing the file and its directory. The file may be incomplete after a power failure.
	NoSync bool

	// NoReplace makes the write fail with [fs.ErrExist] if Path exists. On file systems without hard links, Path is
	// briefly an empty file, and remains empty if the host crashes at that moment.
	NoReplace bool

	// Validate, if not nil, is called with the path of the complete temporary file. An error aborts the write.
	Validate func(tempPath string) error
}

// WriteBytes writes data to the file.
func (a AtomicFile) WriteBytes(data []byte) error {
	return a.Write(func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Write writes the output of write to the file. The writer is not buffered. If only the final sync of the directory
// fails, the file has its new content although Write returns an error.
func (a AtomicFile) Write(write func(io.Writer) error) error {
	f, err := a.createTemp()
	if err != nil {
		return err
	}
	if err = write(f); err == nil && !a.NoSync {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil && a.Validate != nil {
		err = a.Validate(f.Name())
	}
	if err == nil {
		err = a.rename(f.Name())
	}
	if err != nil {
		_ = platform.Remove(f.Name())
	}
	return err
}

func (a AtomicFile) createTemp() (*os.File, error) {
	if a.TempPath == "" {
		return os.CreateTemp(filepath.Dir(a.Path), a.TempPattern)
	}
	flag := os.O_TRUNC
	if a.Exclusive {
		flag = os.O_EXCL
	}
	return os.OpenFile(a.TempPath, os.O_WRONLY|os.O_CREATE|flag, cmp.Or(a.Perm, 0o600))
}

// rename gives the temporary file its final name.
func (a AtomicFile) rename(temp string) error {
	switch {
	case a.NoReplace:
		if err := renameNoReplace(temp, a.Path); err != nil || a.NoSync {
			return err
		}
		return platform.SyncDir(filepath.Dir(a.Path))
	case a.NoSync:
		return platform.Rename(temp, a.Path)
	default:
		return platform.RenameSynced(temp, a.Path)
	}
}

// renameNoReplace renames temp to path unless path exists.
func renameNoReplace(temp, path string) error {
	err := os.Link(temp, path)
	if err == nil {
		_ = platform.Remove(temp) // the write has succeeded even if the second name remains
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	// The file system has no hard links, like exFAT and many network shares. An empty file reserves the name.
	placeholder, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(placeholder.Close(), platform.Rename(temp, path)); err != nil {
		os.Remove(path)
	}
	return err
}
