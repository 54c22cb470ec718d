package pebble

import (
	"fmt"

	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// WithMemoryLimit sizes the store's buffers for a process that would be killed at the given size in bytes; see
// mosaik.WithMemoryLimit. They then take at most an eighth of a limit from 128 MiB, instead of up to 140 MiB.
// Zero means no limit, and [Open] fails for other values below 32 MiB. The default is the value of MOSAIK_MEMORY_LIMIT, or else
// no limit.
func WithMemoryLimit(bytes int64) Option { return func(c *config) { c.memoryLimit = &bytes } }

// limit returns the memory limit of the process.
func (c *config) limit() (memory.Limit, error) {
	if c.memoryLimit == nil {
		return memory.LimitFromEnv(memory.Limit{})
	}
	l, err := memory.NewLimit(*c.memoryLimit)
	if err != nil {
		return l, fmt.Errorf("WithMemoryLimit: %w", err)
	}
	return l, nil
}

// warnOfTmpfs logs a warning if the store's files use memory that the limit does not account for.
func (s *store) warnOfTmpfs(c *config, limit memory.Limit) {
	if _, isDisk := c.fs.(diskFS); isDisk && limit.Bytes != 0 && platform.OnTmpfs(s.dir) {
		s.log.Warn("the store is on a tmpfs, whose files use memory that the node does not measure, so the process may be killed; move the store to a disk")
	}
}

// LimitCache limits the cached entries to a size in bytes, except for the last entry and those that are not written yet. It returns
// their size and number. Groups call it to keep the log within its share of the node's memory.
func (l *log) LimitCache(bytes int64) (size int64, entries int) {
	l.tailShare = int(min(bytes, int64(l.store.maxTailBytes)))
	if l.tailBytes > l.tailShare {
		l.advanceWritten()
		l.trimTail()
	}
	return int64(l.tailBytes), len(l.tail)
}
