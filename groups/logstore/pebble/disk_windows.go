package pebble

import (
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// Open opens a file so that it can be removed or replaced while it is open, as logstore.Images requires. The default file
// system prevents both on Windows.
func (diskFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := platform.Open(name)
	if err != nil {
		return nil, err
	}
	file := readOnlyFile{f}
	for _, opt := range opts {
		opt.Apply(file)
	}
	return file, nil
}

func (diskFS) Rename(from, to string) error { return platform.Rename(from, to) }
func (diskFS) Remove(name string) error     { return platform.Remove(name) }

func (d diskFS) RemoveAll(name string) error {
	return platform.RetryInUse(func() error { return d.FS.RemoveAll(name) })
}

func (d diskFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (f vfs.File, err error) {
	err = platform.RetryInUse(func() (err error) {
		f, err = d.FS.OpenReadWrite(name, c, opts...)
		return err
	})
	return f, err
}

// ReuseForWrite retries its two steps separately, because the file has its new name once the first has succeeded.
func (d diskFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := d.Rename(from, to); err != nil {
		return nil, err
	}
	return d.OpenReadWrite(to, c)
}

// readOnlyFile adapts a file that is open for reading to vfs.File.
type readOnlyFile struct{ *os.File }

func (readOnlyFile) Prefetch(_, _ int64) error    { return nil }
func (readOnlyFile) Preallocate(_, _ int64) error { return vfs.ErrUnsupported }
func (readOnlyFile) SyncData() error              { return vfs.ErrUnsupported }
func (readOnlyFile) SyncTo(int64) (bool, error)   { return false, vfs.ErrUnsupported }

func (f readOnlyFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	return fileInfo{info}, nil
}

// fileInfo adapts os.FileInfo to vfs.FileInfo. Pebble has no device IDs on Windows.
type fileInfo struct{ os.FileInfo }

func (fileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }
