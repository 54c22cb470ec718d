package pebble

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// stopError returns the error that explains why the store accepts no more writes.
func (s *store) stopError() error {
	if p := s.failure.Load(); p != nil {
		return *p
	}
	return logstore.ErrClosed
}

// fail stops all writes permanently. All acknowledged writes are safe.
func (s *store) fail(err error) {
	err = fmt.Errorf("pebble: %s: %w", s.dir, classify(err))
	if !s.failure.CompareAndSwap(nil, &err) {
		return
	}
	s.guard.freeze()
	s.cancel()
	s.log.Error("the store failed", "err", err)
	s.queue.stop()
	close(s.failed)
}

// watchFailure notifies all open logs when the store fails. The writer goroutine cannot do this, because it may be
// blocked in Pebble.
func (s *store) watchFailure() {
	select {
	case <-s.closed:
		return
	case <-s.failed:
	}
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.open))
	s.mu.Unlock()
	for _, l := range all {
		l.report(0, s.stopError())
	}
}

// Close implements logstore.Store. If the store has failed, Close abandons the database instead of closing it, and
// returns the cause of the failure. If no file operation completes for closeTimeout, Close fails and finishes in the
// background.
func (s *store) Close() error {
	completed, progressAt := s.guard.completed.Load(), time.Now()
	closed := chans.Go(s.shutdown)
	for !chans.WaitFor(closeTimeout/100, closed) {
		if n := s.guard.completed.Load(); n != completed {
			completed, progressAt = n, time.Now()
		}
		if time.Since(progressAt) >= closeTimeout {
			return s.stuckError()
		}
	}
	return s.closeErr
}

// stuckError returns the error of a Close that has timed out. It wraps the failure of the store, if there is one.
func (s *store) stuckError() error {
	err := fmt.Errorf("pebble: close %s: a write is stuck; the directory stays locked until the disk responds or the process exits", s.dir)
	if p := s.failure.Load(); p != nil {
		return fmt.Errorf("%w: %w", err, *p)
	}
	return err
}

// shutdown closes the store and sets closeErr, or waits for the call that does so.
func (s *store) shutdown() {
	s.mu.Lock()
	if s.closing {
		s.mu.Unlock()
		<-s.closed
		return
	}
	s.closing = true
	s.mu.Unlock()

	s.metrics.unregister()
	s.cancel() // A write that is waiting for space now fails the store.
	s.queue.stop()
	select {
	case <-s.queue.writerDone:
	case <-s.failed:
	}
	if s.failure.Load() == nil {
		s.closeErr = s.closeDB()
	} else {
		s.closeErr = s.abandon()
	}
	s.logQueue.Flush()
	close(s.closed)
}

func (s *store) closeDB() error {
	finished, err := s.runUnlessHung(func() error {
		s.readers.Lock()
		s.readers.shut = true
		s.readers.Unlock()
		s.readers.running.Wait()
		return s.db.Close()
	})
	if !finished {
		return s.abandon()
	}
	s.cache.Unref()
	err = errors.Join(err, s.guard.wals.close(), s.lock.Close())
	if p := s.failure.Load(); p != nil {
		return *p
	}
	if err != nil {
		return fmt.Errorf("pebble: close %s: %w", s.dir, err)
	}
	return nil
}

// abandon releases the directory lock without closing the database, once no write of this store is in progress.
func (s *store) abandon() error {
	s.guard.waitIdle()
	return errors.Join(s.stopError(), s.guard.unlock())
}

// dbLogger receives Pebble's log messages. It prevents Pebble's fatal errors from exiting the process.
type dbLogger struct{ s *store }

func (l dbLogger) Infof(format string, args ...any) {}
func (l dbLogger) Errorf(format string, args ...any) {
	l.s.log.Error(fmt.Sprintf("database: "+format, args...))
}

// Fatalf fails the store and does not return, because Pebble must not continue in an unknown state. While the database
// is being opened, Fatalf exits the goroutine, so that deferred cleanup runs. Otherwise it blocks forever.
func (l dbLogger) Fatalf(format string, args ...any) {
	var cause error = fmt.Errorf("database: "+format, args...)
	for _, a := range args {
		if err, ok := a.(error); ok {
			cause = err
		}
	}
	opening := l.s.opening.Load()
	l.s.fail(cause)
	if opening {
		runtime.Goexit()
	}
	select {}
}
