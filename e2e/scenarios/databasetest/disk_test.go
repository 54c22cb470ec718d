package databasetest

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// disk is a store in memory that survives the restarts of its host. The host's mutex guards the fields.
type disk struct {
	logstore.Store
	h    *host
	logs map[id.ID]logstore.Log

	full      bool          // snapshots cannot be written
	readDelay time.Duration // for each read of a snapshot
	attempts  int           // to write a snapshot
}

func (*disk) Durable() bool { return true }

func (d *disk) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	d.h.mu.Lock()
	defer d.h.mu.Unlock()
	if d.logs[group] == nil {
		log := must(d.Store.Open(group, notify))
		d.logs[group] = diskLog{log, log.(logstore.Sizer), d}
	}
	return d.logs[group], nil
}

type diskLog struct {
	logstore.Log
	logstore.Sizer
	d *disk
}

func (l diskLog) Images() logstore.Images { return diskImages{l.Log.Images(), l.d} }

type diskImages struct {
	logstore.Images
	d *disk
}

func (diskImages) Lasting() bool { return true }

func (i diskImages) Create(index uint64) (logstore.ImageWriter, error) {
	i.d.h.mu.Lock()
	defer i.d.h.mu.Unlock()
	i.d.attempts++
	if i.d.full {
		return nil, errIO
	}
	return i.Images.Create(index)
}

func (i diskImages) Open(index uint64) (logstore.Image, error) {
	image, err := i.Images.Open(index)
	if err != nil {
		return nil, err
	}
	return diskImage{image, i.d}, nil
}

type diskImage struct {
	logstore.Image
	d *disk
}

func (i diskImage) ReadAt(p []byte, offset int64) (int, error) {
	var delay time.Duration
	i.d.h.locked(func() { delay = i.d.readDelay })
	i.d.h.work(delay)
	return i.Image.ReadAt(p, offset)
}
