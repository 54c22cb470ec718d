package pebble

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// ReadOnly makes [Open] leave the directory unchanged. All writes, including Pebble's own writes during recovery, go to
// memory and are discarded when the store is closed, so the store also opens on a full disk. Use this option to inspect
// the store of a stopped node, not to run a node.
func ReadOnly() Option { return func(c *config) { c.readOnly = true } }

// overlay is a copy-on-write file system. It reads from the underlying file system and keeps all changes in memory.
type overlay struct {
	vfs.FS
	mem vfs.FS

	mu sync.Mutex // guards all following fields
	// files maps each changed path to its name in mem, or to an empty string if the file was removed.
	files map[string]string
	// count is the number of files created in mem. It provides their names.
	count int
}

func newOverlay(disk vfs.FS) *overlay {
	return &overlay{FS: disk, mem: vfs.NewMem(), files: make(map[string]string)}
}

func (o *overlay) errNotExist(op, name string) error {
	return &os.PathError{Op: op, Path: name, Err: os.ErrNotExist}
}

// find returns the name in mem of a file, and whether the file was written or removed.
func (o *overlay) find(name string) (memName string, changed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	memName, changed = o.files[name]
	return memName, changed
}

func (o *overlay) set(name, memName string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.files[name] = memName
}

func (o *overlay) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	o.mu.Lock()
	o.count++
	memName := fmt.Sprint(o.count)
	o.files[name] = memName
	o.mu.Unlock()
	return o.mem.Create(memName, c)
}

func (o *overlay) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	switch memName, changed := o.find(name); {
	case memName != "":
		return o.mem.Open(memName, opts...)
	case changed:
		return nil, o.errNotExist("open", name)
	default:
		return o.FS.Open(name, opts...)
	}
}

// copyUp copies a file to mem if it is not there yet, and returns its name in mem.
func (o *overlay) copyUp(name string) (memName string, err error) {
	memName, _ = o.find(name)
	if memName != "" {
		return memName, nil
	}
	from, err := o.Open(name)
	if err != nil {
		return "", err
	}
	defer from.Close()
	to, err := o.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return "", err
	}
	if _, err = io.Copy(to, from); err != nil {
		return "", errors.Join(err, to.Close())
	}
	memName, _ = o.find(name)
	return memName, to.Close()
}

func (o *overlay) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	memName, err := o.copyUp(name)
	if errors.Is(err, os.ErrNotExist) {
		return o.Create(name, c)
	}
	if err != nil {
		return nil, err
	}
	return o.mem.OpenReadWrite(memName, c, opts...)
}

// OpenDir returns a directory in mem, because callers only sync it.
func (o *overlay) OpenDir(string) (vfs.File, error) { return o.mem.OpenDir("/") }

func (o *overlay) Remove(name string) error {
	if _, err := o.Stat(name); err != nil {
		return err
	}
	o.set(name, "")
	return nil
}

func (o *overlay) RemoveAll(name string) error {
	names, err := o.List(name)
	for _, n := range names {
		if err := o.RemoveAll(o.PathJoin(name, n)); err != nil {
			return err
		}
	}
	if err == nil || o.Remove(name) == nil || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

func (o *overlay) Rename(from, to string) error {
	memName, err := o.copyUp(from)
	if err == nil {
		o.set(to, memName)
		o.set(from, "")
	}
	return err
}

func (o *overlay) Link(from, to string) error {
	if _, err := o.Stat(to); err == nil {
		return &os.LinkError{Op: "link", Old: from, New: to, Err: os.ErrExist}
	}
	memName, err := o.copyUp(from)
	if err == nil {
		o.set(to, memName)
	}
	return err
}

func (o *overlay) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := o.Remove(from); err != nil {
		return nil, err
	}
	return o.Create(to, c)
}

func (o *overlay) MkdirAll(string, os.FileMode) error { return nil }

// Lock prevents nodes from using the directory. No node can use a read-only file system, so no lock is needed there.
func (o *overlay) Lock(name string) (io.Closer, error) {
	l, err := o.FS.Lock(name)
	if platform.IsReadOnlyFS(err) {
		return io.NopCloser(nil), nil
	}
	return l, err
}

func (o *overlay) List(dir string) ([]string, error) {
	names, err := o.FS.List(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	names = slices.DeleteFunc(names, func(n string) bool {
		_, changed := o.files[o.PathJoin(dir, n)]
		return changed
	})
	for name, memName := range o.files {
		if memName != "" && o.PathDir(name) == dir {
			names, err = append(names, o.PathBase(name)), nil
		}
	}
	return names, err
}

func (o *overlay) Stat(name string) (vfs.FileInfo, error) {
	switch memName, changed := o.find(name); {
	case memName != "":
		return o.mem.Stat(memName)
	case changed:
		return nil, o.errNotExist("stat", name)
	default:
		return o.FS.Stat(name)
	}
}

func (o *overlay) Unwrap() vfs.FS { return nil }
