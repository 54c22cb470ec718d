package pebble

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// lockTimeout is how long Open waits for the directory lock. Its holder may be a process that has just been killed.
const lockTimeout = time.Second

func (s *store) openDB(memTableSize, cacheSize int) error {
	if err := checkNoRestore(s.fs, s.dir); err != nil {
		return err
	}
	if err := makeDir(s.fs, s.dir); err != nil {
		return err
	}
	s.guard = newGuardFS(s.fs, s.fail, func(write func() error) error { return s.space.retry(s.ctx, write) })
	var err error
	for deadline := time.Now().Add(lockTimeout); ; time.Sleep(lockTimeout / 50) {
		s.lock, err = pebble.LockDirectory(s.dir, s.guard)
		if errno, _ := errors.AsType[syscall.Errno](err); err == nil || errno != errLockHeld || time.Now().After(deadline) {
			break
		}
	}
	if err != nil {
		if errno, ok := errors.AsType[syscall.Errno](err); ok && errno != errLockHeld {
			return err
		}
		return fmt.Errorf("%w: %v", logstore.ErrLocked, err)
	}
	s.cache = pebble.NewCache(int64(cacheSize))
	finished, err := s.runUnlessHung(func() error { return s.load(memTableSize) })
	if !finished {
		return s.abandon()
	}
	if err == nil && s.failure.Load() != nil {
		if s.db != nil {
			return s.abandon()
		}
		err = s.stopError()
	}
	if err != nil {
		s.cache.Unref()
		s.lock.Close()
	}
	return classify(err)
}

// makeDir creates a directory and its missing parents, and syncs each new directory entry.
func makeDir(fs vfs.FS, dir string) error {
	if _, err := fs.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	parent := fs.PathDir(dir)
	if parent == dir {
		return fs.MkdirAll(dir, 0o700)
	}
	if err := makeDir(fs, parent); err != nil {
		return err
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return syncDir(fs, parent)
}

// runUnlessHung runs a database operation and returns its result. After the store has failed, Pebble may hang or retry
// forever, so runUnlessHung then waits at most hangTimeout and otherwise returns finished == false.
func (s *store) runUnlessHung(do func() error) (finished bool, err error) {
	done := make(chan error, 1)
	go func() {
		defer close(done) // do may call runtime.Goexit.
		done <- do()
	}()
	select {
	case err := <-done:
		return true, err
	case <-s.failed:
	}
	select {
	case err := <-done:
		return true, err
	case <-time.After(hangTimeout):
		return false, nil
	}
}

// load opens the database and reads its owner. It returns the disk errors that Pebble can report. Other errors fail the
// store, in which case load may block forever or exit its goroutine.
func (s *store) load(memTableSize int) (err error) {
	p := panics.Catch(func() { err = s.openDatabase(memTableSize) })
	if p == nil {
		return err
	}
	if err, ok := p.Value.(error); ok {
		return err
	}
	return fmt.Errorf("database: %v", p.Value)
}

// openDatabase implements load. Pebble reports some disk errors with a panic.
func (s *store) openDatabase(memTableSize int) error {
	s.opening.Store(true)
	defer s.opening.Store(false)
	scheduler := newCompactionScheduler(s.guard.arm, s.space.isLow)
	s.scheduler = scheduler
	listener := pebble.EventListener{
		FlushEnd:        scheduler.flushed,
		WriteStallBegin: func(pebble.WriteStallBeginInfo) { scheduler.setStalled(true) },
		WriteStallEnd:   func() { scheduler.setStalled(false) },
		BackgroundError: func(err error) { s.fail(fmt.Errorf("background error: %w", err)) },
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			s.fail(fmt.Errorf("%w: %s: %v", logstore.ErrCorrupt, i.Path, i.Details))
		},
		WALCreated: func(i pebble.WALCreateInfo) {
			if i.Err != nil {
				return // Pebble reports this error itself.
			}
			if err := s.guard.wals.recordCreated(uint64(i.FileNum)); err != nil {
				s.fail(err)
			}
		},
	}
	wals, err := openInventory(s.guard, s.dir)
	if err != nil {
		return err
	}
	s.guard.wals = wals
	if err := wals.check(s.guard, s.dir); err != nil {
		return errors.Join(err, wals.close())
	}
	if err := checkWAL(s.guard, s.dir); err != nil {
		return errors.Join(err, wals.close())
	}
	opts := &pebble.Options{
		FS:                          s.guard,
		Lock:                        s.lock,
		Cache:                       s.cache,
		Logger:                      dbLogger{s},
		EventListener:               &listener,
		FormatMajorVersion:          dbFormat,
		MemTableSize:                uint64(memTableSize),
		MaxOpenFiles:                min(1000, platform.FileLimit()/16), // half of the descriptors that HTTP clients leave
		MemTableStopWritesThreshold: 4,
		L0StopWritesThreshold:       stopWritesLevels,
		FlushDelayDeleteRange:       reclaimDelay,
	}
	opts.Experimental.CompactionScheduler = scheduler
	s.db, err = pebble.Open(s.dir, opts)
	if err != nil {
		return errors.Join(classifyOpenError(err), wals.close())
	}
	if err := s.loadContents(); err != nil {
		return errors.Join(err, s.db.Close(), wals.close())
	}
	return nil
}

// loadContents reads the layout version, the owner, the purge requests and the list of entry files, and removes what a crash
// left behind.
func (s *store) loadContents() error {
	if err := s.loadLayout(); err != nil {
		return err
	}
	owner, err := s.get(ownerKey)
	if err != nil {
		return err
	}
	copy(s.owner[:], owner)
	purges, _, err := s.pendingPurges()
	if err != nil {
		return err
	}
	if len(purges) > 0 {
		chans.Signal(s.purgeRequested)
	}
	s.files.fs, s.files.root, s.files.dir = s.guard, s.dir, s.fs.PathJoin(s.dir, entriesDir)
	_ = s.removeLeftovers(archiveDir) // whatever the operator has put there must not keep the store from opening
	return errors.Join(s.files.load(s.scan), s.removeLeftovers(imagesDir), s.removeLeftovers(partsDir))
}
