package alerts

import (
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// faultyFS is a file system that injects the faults of its disks.
type faultyFS struct {
	vfs.FS

	mu    sync.Mutex // guards disks
	disks []*disk
}

// disk is a directory whose syncs can be slow, fail or hang. It never syncs the real disk, which may be slow itself.
type disk struct {
	dir string

	mu     sync.Mutex // guards all following fields
	slow   time.Duration
	broken bool
	used   uint64        // bytes of diskSize
	hung   chan struct{} // if not nil, syncs block until it is closed
}

// installFaultyFS replaces the file system of all stores until the test ends.
func installFaultyFS(t *testing.T) *faultyFS {
	fs := &faultyFS{FS: vfs.Default}
	vfs.Default = fs
	t.Cleanup(func() { vfs.Default = fs.FS })
	return fs
}

// newDisk returns a healthy disk.
func (e *testEnv) newDisk() *disk {
	d := &disk{dir: e.TempDir()}
	e.fs.mu.Lock()
	defer e.fs.mu.Unlock()
	e.fs.disks = append(e.fs.disks, d)
	return d
}

// diskOf returns the disk that contains a path, or nil.
func (fs *faultyFS) diskOf(path string) *disk {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, d := range fs.disks {
		if strings.HasPrefix(path, d.dir+string(filepath.Separator)) {
			return d
		}
	}
	return nil
}

// set changes the faults of the disk.
func (d *disk) set(change func(*disk)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(d)
}

func (d *disk) sync() error {
	d.mu.Lock()
	slow, broken, hung := d.slow, d.broken, d.hung
	d.mu.Unlock()
	if hung != nil {
		<-hung
	}
	time.Sleep(slow)
	if broken {
		return syscall.EIO
	}
	return nil
}

// wrap returns f with the faults of the disk that it is on.
func (fs *faultyFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if on := fs.diskOf(name); on != nil && err == nil {
		return &file{f, on}, nil
	}
	return f, err
}

func (fs *faultyFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return fs.wrap(name, f, err)
}

func (fs *faultyFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, opts...)
	return fs.wrap(name, f, err)
}

func (fs *faultyFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(from, to, c)
	return fs.wrap(to, f, err)
}

func (fs *faultyFS) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	return fs.wrap(name, f, err)
}

// diskSize is the size in bytes that each disk reports.
const diskSize = 100 << 30

func (fs *faultyFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage := vfs.DiskUsage{TotalBytes: diskSize}
	if on := fs.diskOf(path); on != nil {
		on.set(func(d *disk) { usage.UsedBytes = d.used })
	}
	usage.AvailBytes = diskSize - usage.UsedBytes
	return usage, nil
}

func (fs *faultyFS) Unwrap() vfs.FS { return fs.FS }

// file is a file or a directory on a disk.
type file struct {
	vfs.File
	d *disk
}

func (f *file) Sync() error                       { return f.d.sync() }
func (f *file) SyncData() error                   { return f.d.sync() }
func (f *file) SyncTo(int64) (full bool, _ error) { return true, f.d.sync() }
