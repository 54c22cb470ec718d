package pebble

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

const (
	maxDefaultReserve = 256 << 20
	maxInodeReserve   = 1024
	// overQuotaPeriod is how long the disk counts as full after a write has exceeded a quota. Writes are retried more often.
	overQuotaPeriod = 3 * time.Second
	// The free space is measured every spaceInterval, and whenever the logs have written spaceStepBytes.
	spaceInterval  = 250 * time.Millisecond
	spaceStepBytes = 1 << 20
)

// WithReserve sets the free space in bytes below which the groups of the store reject commands that add data; see
// groups.ErrDiskFull. The default is 256 MiB, or a quarter of the file system plus 16 MiB if that is less. The store adds
// the space that it needs to replace its largest snapshot. On Linux, it also reserves 1,024 inodes, or a quarter of all
// inodes if that is less. Zero disables both reserves. [Open] fails if bytes is negative.
func WithReserve(bytes int64) Option { return func(c *config) { c.reserve = &bytes } }

// WaitForSpace makes [Open] log a warning and wait if the disk has no space to open an existing store. By default, Open
// then fails. Open fails if ctx is done before the store is open; afterwards, ctx has no effect.
func WaitForSpace(ctx context.Context) Option { return func(c *config) { c.openCtx = ctx } }

// spaceMonitor measures the free space on the disk of a store, and makes writes wait while there is none. It is safe for
// concurrent use.
type spaceMonitor struct {
	// The following fields are constant once the store is open.

	fs      vfs.FS
	dir     string
	log     *slog.Logger
	reserve *int64 // nil selects the default
	// wake makes run measure immediately. It has capacity one.
	wake chan struct{}

	// latest is the latest measurement. It is nil while the store is being opened without WaitForSpace, and if the file
	// system does not report its free space.
	latest atomic.Pointer[logstore.Space]
	// written counts the bytes that the logs have written since the latest measurement.
	written atomic.Int64
	// waiting is the number of writes that are waiting for space.
	waiting atomic.Int32
	// overQuotaAt is when a write last exceeded a quota, or nil.
	overQuotaAt atomic.Pointer[time.Time]
	images      imageSizes
}

var _ logstore.SpaceReporter = (*store)(nil)

// Space implements logstore.SpaceReporter.
func (s *store) Space() logstore.Space {
	if latest := s.space.latest.Load(); latest != nil {
		return *latest
	}
	return logstore.Space{Dir: s.dir}
}

// measure updates latest, and reports whether the file system has reported its free space.
func (m *spaceMonitor) measure() bool {
	m.written.Store(0)
	usage, err := m.fs.GetDiskUsage(m.dir)
	if err != nil || usage.TotalBytes == 0 {
		return false
	}
	now := logstore.Space{Dir: m.dir, Size: int64(usage.TotalBytes), Free: int64(usage.AvailBytes)}
	now.Reserve = min(maxDefaultReserve, now.Size/4+memTableSize)
	if m.reserve != nil {
		now.Reserve = *m.reserve
	}
	// The margin keeps the state from changing with each file that is created or removed.
	margin := now.Reserve / 16
	before := m.latest.Load()
	wasFull := before != nil && before.Full
	if now.Reserve > 0 {
		now.Reserve += m.images.headroom()
		now.Shortage = m.shortage(wasFull)
	}
	now.Full = now.Shortage != "" || now.Free < now.Reserve || wasFull && now.Free < now.Reserve+margin
	m.latest.Store(&now)
	switch {
	case now.Shortage != "" && !wasFull:
		m.log.Warn("the disk is full: writes that add data are rejected until space is freed", "why", now.Shortage)
	case now.Full && !wasFull:
		m.log.Warn("the disk is full: writes that add data are rejected until space is freed", "free", now.Free, "reserve", now.Reserve)
	case wasFull && !now.Full:
		m.log.Info("the disk has space again", "free", now.Free, "reserve", now.Reserve)
	}
	return true
}

// shortage returns the current logstore.Space.Shortage.
func (m *spaceMonitor) shortage(wasFull bool) string {
	if at := m.overQuotaAt.Load(); at != nil && time.Since(*at) < overQuotaPeriod {
		return "the store has reached a disk quota"
	}
	if _, isDisk := m.fs.(diskFS); !isDisk {
		return ""
	}
	free, total := platform.Inodes(m.dir)
	reserve := min(maxInodeReserve, total/4)
	if free < reserve || wasFull && free < reserve+reserve/16 {
		return fmt.Sprintf("the store has %d free inodes and a reserve of %d", free, reserve)
	}
	return ""
}

// recordQuota records whether the result of a write reports a quota. The free space does not reflect the quotas of users.
func (m *spaceMonitor) recordQuota(err error) {
	if platform.IsOverQuota(err) {
		m.overQuotaAt.Store(new(time.Now()))
	}
}

// run measures the free space until ctx is done.
func (m *spaceMonitor) run(ctx context.Context) {
	timer := time.NewTimer(spaceInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			timer.Reset(backoff.UntilMultiple(spaceInterval))
		case <-m.wake:
		case <-ctx.Done():
			return
		}
		m.measure()
	}
}

// countWritten is called after each commit.
func (m *spaceMonitor) countWritten(bytes int) {
	total := m.written.Add(int64(bytes))
	if total >= spaceStepBytes {
		chans.Signal(m.wake)
	}
}

// isLow reports whether the disk is full or nearly full.
func (m *spaceMonitor) isLow() bool {
	latest := m.latest.Load()
	return latest != nil && (latest.Full || latest.Free/2 < latest.Reserve)
}

// isTemporary reports whether err is a lack of space that the store waits out.
func (m *spaceMonitor) isTemporary(err error) bool {
	return err != nil && (vfs.IsNoSpaceError(err) || platform.IsOverQuota(err)) && m.latest.Load() != nil
}

// classify wraps a temporary lack of space in [logstore.ErrNoSpace].
func (m *spaceMonitor) classify(err error) error {
	if m.isTemporary(err) {
		m.recordQuota(err)
		return fmt.Errorf("%w: %w", logstore.ErrNoSpace, err)
	}
	return err
}

// retry repeats a write while it fails for lack of space, until ctx is done. To its groups, the store then looks like a
// stalled disk. A sync must never be retried.
func (m *spaceMonitor) retry(ctx context.Context, write func() error) error {
	err := write()
	if !m.isTemporary(err) {
		return err
	}
	m.log.Warn("no space is left on the disk: the store waits until space is freed", "err", err)
	m.waiting.Add(1)
	defer m.waiting.Add(-1)
	for m.isTemporary(err) {
		m.recordQuota(err)
		if !backoff.Sleep(ctx, spaceInterval) {
			return err
		}
		err = write()
	}
	return err
}

// imageSizes tracks the space of the large images of a store. The zero value is ready for concurrent use.
type imageSizes struct {
	mu     sync.Mutex // guards byName
	byName map[imageName]imageSize
}

type imageName struct {
	dir   string
	index uint64
}

type imageSize struct {
	bytes int64
	// freedAt is the time by which the space of a dropped image is free. It is zero unless the image was dropped.
	freedAt time.Time
}

// minTrackedImageBytes is the size from which an image counts toward the reserve.
const minTrackedImageBytes = 1 << 20

// set records the size of an image that is complete or is being written. It ignores the image with index zero, which is
// a restored backup and is never replaced.
func (z *imageSizes) set(name imageName, bytes int64) {
	if bytes < minTrackedImageBytes || name.index == 0 {
		return
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	if z.byName == nil {
		z.byName = make(map[imageName]imageSize)
	}
	z.byName[name] = imageSize{bytes: bytes}
}

// drop records that the space of an image is free after a delay.
func (z *imageSizes) drop(name imageName, delay time.Duration) {
	z.mu.Lock()
	defer z.mu.Unlock()
	if size, ok := z.byName[name]; ok {
		z.byName[name] = imageSize{size.bytes, time.Now().Add(delay)}
	}
}

// headroom returns the free space in bytes with which any one group can hold two images of its current size. A group
// must write a new image before deletions free any space.
func (z *imageSizes) headroom() (bytes int64) {
	z.mu.Lock()
	defer z.mu.Unlock()
	largest, used := make(map[string]int64), make(map[string]int64)
	for name, size := range z.byName {
		if size.freedAt.IsZero() {
			largest[name.dir] = max(largest[name.dir], size.bytes)
		} else if !time.Now().Before(size.freedAt) {
			delete(z.byName, name)
			continue
		}
		used[name.dir] += size.bytes
	}
	for dir, size := range largest {
		bytes = max(bytes, 2*size-used[dir])
	}
	return bytes
}

// trackedWriter records the size of an image while it is written.
type trackedWriter struct {
	*imageWriter
	name      imageName
	committed bool
}

func (w *trackedWriter) Write(p []byte) (int, error) {
	n, err := w.imageWriter.Write(p)
	w.space.images.set(w.name, int64(w.size))
	return n, err
}

func (w *trackedWriter) Commit(meta []byte) error {
	err := w.imageWriter.Commit(meta)
	w.committed = w.committed || err == nil
	return err
}

func (w *trackedWriter) Abort() {
	w.imageWriter.Abort()
	if !w.committed {
		w.space.images.drop(w.name, 0)
	}
}
