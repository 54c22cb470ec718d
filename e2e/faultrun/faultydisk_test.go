//go:build linux

package faultrun

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// faultyDisk wraps the file system that a node's stores use. Writes always succeed, but syncs can be delayed or
// blocked.
type faultyDisk struct {
	vfs.FS

	mu    sync.Mutex // guards all following fields
	delay time.Duration
	hung  chan struct{} // closed when syncs are unblocked; nil if they are not blocked
}

// hangForever is the sync delay that blocks syncs until the delay is changed.
const hangForever = time.Duration(-1)

// newFaultyDisk returns a healthy disk and installs it as the file system for all stores that are opened afterwards.
func newFaultyDisk() *faultyDisk {
	d := &faultyDisk{FS: vfs.Default}
	vfs.Default = d
	return d
}

// setSyncDelay sets the delay of future syncs and unblocks any hung syncs.
func (d *faultyDisk) setSyncDelay(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hung != nil {
		close(d.hung)
		d.hung = nil
	}
	d.delay = max(0, delay)
	if delay == hangForever {
		d.hung = make(chan struct{})
	}
}

func (d *faultyDisk) sync(do func() error) error {
	d.mu.Lock()
	delay, hung := d.delay, d.hung
	d.mu.Unlock()
	if hung != nil {
		<-hung
	}
	time.Sleep(delay)
	return do()
}

func (d *faultyDisk) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &faultyFile{f, d}, nil
}

func (d *faultyDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return d.wrap(d.FS.Create(name, c))
}

func (d *faultyDisk) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.wrap(d.FS.OpenReadWrite(name, c, opts...))
}

func (d *faultyDisk) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return d.wrap(d.FS.ReuseForWrite(from, to, c))
}

func (d *faultyDisk) OpenDir(name string) (vfs.File, error) { return d.wrap(d.FS.OpenDir(name)) }

func (d *faultyDisk) Unwrap() vfs.FS { return d.FS }

// faultyFile is a file or directory on a faultyDisk.
type faultyFile struct {
	vfs.File
	d *faultyDisk
}

func (f *faultyFile) Sync() error     { return f.d.sync(f.File.Sync) }
func (f *faultyFile) SyncData() error { return f.d.sync(f.File.SyncData) }

func (f *faultyFile) SyncTo(length int64) (full bool, err error) {
	err = f.d.sync(func() (err error) { full, err = f.File.SyncTo(length); return err })
	return full, err
}

// setSyncDelay sets the delay of syncs on the node's disk. The setting lasts until the process exits.
func (n *node) setSyncDelay(delay time.Duration) error {
	p := n.process()
	if p == nil {
		return nil
	}
	n.c.logf("node %d: sync delay set to %v (-1ns blocks syncs)", n.index, delay)
	n.setDegraded(delay != 0)
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if _, err := p.send(ctx, request{Kind: "disk", SyncDelay: delay}); err != nil {
		return fmt.Errorf("set sync delay of node %d: %w", n.index, err)
	}
	return nil
}
