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

// newDisks returns n healthy disks.
func newDisks(t *testing.T, n int) []*disk {
	t.Helper()
	d := &faultyFS{FS: vfs.Default}
	for range n {
		d.disks = append(d.disks, &disk{dir: t.TempDir()})
	}
	vfs.Default = d
	t.Cleanup(func() { vfs.Default = d.FS })
	return d.disks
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
	if err == nil {
		for _, on := range fs.disks {
			if strings.HasPrefix(name, on.dir+string(filepath.Separator)) {
				return &file{f, on}, nil
			}
		}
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
	for _, on := range fs.disks {
		if strings.HasPrefix(path, on.dir+string(filepath.Separator)) {
			on.set(func(d *disk) { usage.UsedBytes = d.used })
		}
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
