package pebble

import (
	"errors"
	"io"
	"log/slog"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// fdRetryFS is a file system that retries operations while the process or the host has no free file descriptor. Such a
// shortage is often brief, whereas the failure of a store is permanent. Only operations that need a descriptor are
// wrapped.
type fdRetryFS struct {
	vfs.FS
	log *slog.Logger
	// timeout is how long an operation is retried before it fails.
	timeout time.Duration
}

// These are the bounds of the exponential backoff between attempts.
const (
	minFDBackoff = 10 * time.Millisecond
	maxFDBackoff = time.Second
)

func isOutOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// retry runs do until it no longer fails for lack of a file descriptor, or until the timeout expires.
func (fs *fdRetryFS) retry(name string, do func() error) error {
	err := do()
	if !isOutOfDescriptors(err) {
		return err
	}
	fs.log.Warn("no file descriptor is free: the store is waiting for one; raise the open file limit (ulimit -n)", "file", name, "err", err)
	start := time.Now()
	for backoff := minFDBackoff; isOutOfDescriptors(err) && time.Since(start) < fs.timeout; backoff = min(2*backoff, maxFDBackoff) {
		time.Sleep(backoff)
		err = do()
	}
	if err == nil {
		fs.log.Info("the store obtained a file descriptor", "file", name, "after", time.Since(start).Round(time.Millisecond))
	}
	return err
}

func (fs *fdRetryFS) retryOpen(name string, open func() (vfs.File, error)) (f vfs.File, err error) {
	err = fs.retry(name, func() (err error) {
		f, err = open()
		return err
	})
	return f, err
}

func (fs *fdRetryFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.retryOpen(name, func() (vfs.File, error) { return fs.FS.Create(name, c) })
}

func (fs *fdRetryFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return fs.retryOpen(name, func() (vfs.File, error) { return fs.FS.Open(name, opts...) })
}

func (fs *fdRetryFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return fs.retryOpen(name, func() (vfs.File, error) { return fs.FS.OpenReadWrite(name, c, opts...) })
}

func (fs *fdRetryFS) OpenDir(name string) (vfs.File, error) {
	return fs.retryOpen(name, func() (vfs.File, error) { return fs.FS.OpenDir(name) })
}

// ReuseForWrite renames a file and opens it. The rename may have succeeded even if opening failed.
func (fs *fdRetryFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	renamed := false
	return fs.retryOpen(to, func() (vfs.File, error) {
		if renamed {
			return fs.FS.OpenReadWrite(to, c)
		}
		f, err := fs.FS.ReuseForWrite(from, to, c)
		if isOutOfDescriptors(err) {
			_, statErr := fs.FS.Stat(from)
			renamed = statErr != nil
		}
		return f, err
	})
}

func (fs *fdRetryFS) List(dir string) (names []string, err error) {
	err = fs.retry(dir, func() (err error) {
		names, err = fs.FS.List(dir)
		return err
	})
	return names, err
}

func (fs *fdRetryFS) Lock(name string) (l io.Closer, err error) {
	err = fs.retry(name, func() (err error) {
		l, err = fs.FS.Lock(name)
		return err
	})
	return l, err
}

func (fs *fdRetryFS) Unwrap() vfs.FS { return fs.FS }
