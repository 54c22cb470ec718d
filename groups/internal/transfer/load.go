package transfer

import (
	"fmt"
	"io"
	"sync/atomic"

	units "github.com/dustin/go-humanize"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// minLoggedDivisor gives the share of the memory limit from which a load is logged although its bytes fit. A state of small
// elements takes many times the size of its snapshot, so that load may still exhaust the memory.
const minLoggedDivisor = 64

// imageLoad reads a stored snapshot or backup for the state machine, and counts the bytes.
type imageLoad struct {
	src    io.Reader
	size   int64
	unread atomic.Int64
	budget *memory.Budget
}

func (l *imageLoad) Read(p []byte) (int, error) {
	n, err := l.src.Read(p)
	l.unread.Add(-int64(n))
	l.budget.AddUnread(-int64(n))
	return n, err
}

// startLoad returns a reader of an image that the state machine is about to restore. The caller must call done afterwards.
//
// It warns if the data does not fit into the memory, but does not fail: the size of a state is only known once it is loaded, and
// a node above its capacity still serves reads and deletions.
func (s *Snapshots) startLoad(data logstore.Image) (_ io.Reader, done func()) {
	l := &imageLoad{src: content(data), size: data.Size(), budget: s.limits.budget}
	l.unread.Store(l.size)
	total, limit := l.budget.AddUnread(l.size), l.budget.Limit()
	attrs := []any{"size", formatSize(l.size), "memory_limit", formatSize(limit.Bytes), "limited_by", limit.Source()}
	isLarge := limit.Bytes > 0 && l.size >= limit.Bytes/minLoggedDivisor
	switch {
	case !l.budget.Fits(total) && (isLarge || l.budget.Fits(total-l.size)): // of many small groups, only the first warns
		s.log.Warn("the data to load does not fit into the free memory, so the process may be killed unless the state machine keeps its state in a database; add memory or raise the limit",
			append(attrs, "all_groups_loading", formatSize(total))...)
	case isLarge:
		s.log.Info("loading a snapshot into memory", attrs...)
	}
	s.loading.Store(l)
	return l, func() {
		s.loading.CompareAndSwap(l, nil)
		l.budget.AddUnread(-l.unread.Swap(0))
	}
}

// loadingBytes returns the size of the stored image that is being restored, or zero.
func (s *Snapshots) loadingBytes() int64 {
	if l := s.loading.Load(); l != nil {
		return l.size
	}
	return 0
}

// DescribeLoad returns the share that the state machine has read of a stored snapshot or backup, or an empty string if it is not
// restoring one. It is safe for concurrent use.
func (s *Snapshots) DescribeLoad() string {
	l := s.loading.Load()
	if l == nil || l.size == 0 {
		return ""
	}
	return fmt.Sprintf("restoring a snapshot: read %d%% of %s", 100*(l.size-l.unread.Load())/l.size, formatSize(l.size))
}

func formatSize(bytes int64) string { return units.IBytes(uint64(bytes)) }
