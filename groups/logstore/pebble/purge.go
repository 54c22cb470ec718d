package pebble

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// The data of a compacted entry can stay in three places for an unlimited time, and a purge removes it from each:
//
//   - An entry file stays until its last entry is compacted. Purge makes the group start a new file.
//   - Pebble recycles its write-ahead logs without clearing them. The store flushes them and replaces them with empty files.
//   - A table stays until one of Pebble's compactions rewrites it. The store compacts the keys of the entries.
//
// The batch that deletes the entries also stores the request for their purge, so a purge survives a restart.
const (
	purgeDelay    = 2 * time.Second  // from the first request until a purge, which serves all requests up to then
	purgeInterval = 10 * time.Second // minimum time between two purges
)

var _ logstore.Purger = (*log)(nil)

// Purge implements logstore.Purger.
func (l *log) Purge(upTo uint64) error {
	if l.closed {
		return logstore.ErrClosed
	}
	l.purgeIndex = upTo
	if !l.store.queue.put(&job{log: l, sealFile: true, purgeEnd: l.takePurge()}) {
		return l.store.stopError()
	}
	return nil
}

// takePurge returns the job.purgeEnd for the announced purge once its entries are compacted, and otherwise nil.
func (l *log) takePurge() []byte {
	if l.purgeIndex == 0 || l.base.GetIndex() < l.purgeIndex {
		return nil
	}
	l.purgeIndex = 0
	return entryKey(l.group, l.base.GetIndex()+1)
}

// pendingPurges returns the keys of the stored purge requests, and for each group the exclusive upper bound of the keys to
// purge. The caller must have called startRead, or must be opening the database.
func (s *store) pendingPurges() (requests [][]byte, ends map[id.ID]string, err error) {
	ends = make(map[id.ID]string)
	err = s.scan(purgesStart, purgesEnd, func(key, end []byte) error {
		if len(end) < fieldKeySize {
			return fmt.Errorf("%w: purge request of %d bytes", logstore.ErrCorrupt, len(end))
		}
		group := id.ID(end[1:])
		requests, ends[group] = append(requests, slices.Clone(key)), max(ends[group], string(end))
		return nil
	})
	return requests, ends, err
}

// runPurges runs the requested purges until ctx is done.
func (s *store) runPurges(ctx context.Context) {
	for next := time.Now(); ; next = time.Now().Add(purgeInterval) {
		if !chans.Wait(ctx, s.purgeRequested) {
			return
		}
		if !backoff.Sleep(ctx, max(purgeDelay, time.Until(next))) {
			return
		}
		err := s.purge(ctx)
		if err != nil && ctx.Err() == nil {
			s.fail(fmt.Errorf("purge compacted entries: %w", err))
		}
	}
}

// purge removes the data of deleted entries from the write-ahead logs and the tables, and then deletes the requests
// that it has served.
func (s *store) purge(ctx context.Context) error {
	done, err := s.startRead()
	if err != nil {
		return err
	}
	defer done()
	requests, ends, err := s.pendingPurges()
	if err != nil || len(requests) == 0 {
		return err
	}
	wals, err := s.guard.retireWALs(s.dir)
	if err != nil {
		return err
	}
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return err
	}
	if !chans.Wait(ctx, flushed) {
		return ctx.Err()
	}
	for _, path := range wals {
		if err := s.guard.clearWAL(path); err != nil {
			return err
		}
	}
	s.scheduler.setPurging(true)
	defer s.scheduler.setPurging(false)
	for group, end := range ends {
		if err := s.db.Compact(ctx, entryKey(group, 0), []byte(end), false); err != nil {
			return err
		}
	}
	for _, key := range requests {
		s.queue.put(&job{kv: &keyValue{key: key}}) // If the store has stopped, the next start repeats the purge.
	}
	return nil
}

// retireWALs returns the paths of all write-ahead logs in dir, and prevents their contents from being recycled. The next
// flush makes them obsolete.
func (g *guardFS) retireWALs(dir string) (paths []string, err error) {
	g.walMu.Lock()
	defer g.walMu.Unlock()
	names, err := g.List(dir)
	for _, name := range names {
		if number, _, ok := wal.ParseLogFilename(name); ok {
			g.retiredWAL, paths = max(g.retiredWAL, number), append(paths, g.PathJoin(dir, name))
		}
	}
	return paths, err
}

// clearWAL replaces an obsolete write-ahead log with an empty file, because Pebble still expects to recycle it.
func (g *guardFS) clearWAL(path string) error {
	g.walMu.Lock()
	defer g.walMu.Unlock()
	info, err := g.Stat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil
	}
	if err := g.wals.recordRemoval(g.PathBase(path)); err != nil {
		return err
	}
	f, err := g.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return f.Close()
}
