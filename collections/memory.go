package collections

import (
	"log/slog"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/memory"
)

// memoryCheckStep is the growth of a collection, in bytes, after which the memory of the process is checked again.
const memoryCheckStep = 1 << 20

// memoryWatch warns when a growing collection brings the process near its memory limit. It is safe for concurrent use.
type memoryWatch struct {
	log *slog.Logger
	// checked is the size of the collection in bytes at the latest check, or its lowest size since then.
	checked atomic.Int64
	// warned is the live heap in bytes at the latest warning. It is zero if the latest check found enough memory.
	warned atomic.Uint64
}

// observe is called with the size of the collection after each command.
func (w *memoryWatch) observe(size int64) {
	checked := w.checked.Load()
	if size >= checked && size < checked+memoryCheckStep {
		return
	}
	w.checked.Store(size)
	if size < checked {
		return
	}
	switch u, warned := memory.Read(), w.warned.Load(); {
	case !u.NearLimit():
		w.warned.Store(0)
	case u.Live > warned+warned/10:
		w.warned.Store(u.Live)
		w.log.Warn("a collection is growing, and the process is near its memory limit: delete elements, set a quota, or add memory",
			"size", size, "heap", u.Live, "limit", u.Limit, "limited_by", u.Source)
	}
}
