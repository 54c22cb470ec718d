package coding

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"log/slog"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

const (
	// maxSkipped is the number of entries that Skipped remembers. Further entries are logged, but not counted.
	maxSkipped = 10_000
	// The first warning waits for firstWarningDelay, so that it counts all entries of a listing.
	firstWarningDelay, warningInterval = time.Second, time.Minute
)

var skippedSeed = maphash.MakeSeed()

// Skipped counts the distinct entries that reads or workers have skipped, because they cannot decode them. It is safe for concurrent
// use.
type Skipped struct {
	// Logger returns the logger for warnings. It must be set before the first call of Add.
	Logger func() *slog.Logger

	mu      sync.Mutex // guards the following fields
	entries map[uint64]struct{}
	cause   error       // of the latest entry
	warning *time.Timer // nil unless some entries are not logged yet
	warned  bool
}

// Add records an entry. The elements of a list have no key, so their value identifies them.
func (s *Skipped) Add(key, value string, cause error) {
	entry := maphash.String(skippedSeed, cmp.Or(key, value))
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.entries[entry]; known {
		return
	}
	if s.entries == nil {
		s.entries = make(map[uint64]struct{})
	}
	if len(s.entries) < maxSkipped {
		s.entries[entry] = struct{}{}
	}
	s.cause = cause
	if s.warning == nil {
		delay := firstWarningDelay
		if s.warned {
			delay = warningInterval
		}
		s.warning = time.AfterFunc(delay, s.Flush)
	}
}

// Flush logs the pending warning, if there is one. A closing handle must call it, to stop the timer.
func (s *Skipped) Flush() {
	s.mu.Lock()
	warning, entries, cause := s.warning, len(s.entries), s.cause
	s.warning, s.warned = nil, s.warned || warning != nil
	s.mu.Unlock()
	if warning == nil {
		return
	}
	warning.Stop()
	s.Logger().Warn("reads or workers skip entries that their type cannot hold; correct the entries or the type", "entries", entries, "err", cause)
}

// Note describes the skipped entries. It is empty if there are none.
func (s *Skipped) Note() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.entries) == 0 {
		return ""
	}
	count := humanize.Count(len(s.entries), "entry")
	if len(s.entries) == maxSkipped {
		count = "at least " + count
	}
	return fmt.Sprintf("reads or workers have skipped %s that their type cannot hold: %v", count, s.cause)
}
