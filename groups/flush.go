package groups

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
)

// applyAndFlush applies items as one run, and returns the duration of FlushState. The caller must hold mu.
func (a *adapter[C, Q, R]) applyAndFlush(items []core.Item, term uint64) time.Duration {
	flushed := false
	defer func() {
		if !flushed { // a panic fails the group, and the waiting queries must not see the run before then
			a.blockQueries()
		}
	}()
	a.applyItems(items, term)
	first, last := items[0].First, &items[len(items)-1]
	a.applying = commandRange{first, int(last.First-first) + last.Count}
	a.call.Set(host.CallFlush, first)
	start := time.Now()
	a.flush()
	flushed = true
	return time.Since(start)
}

// replay implements restorable.
func (a *adapter[C, Q, R]) replay(item core.Item, term uint64) {
	if a.table != nil {
		a.table.Throttle()
	}
	if a.unflushed+item.Count > host.MaxApplyBatch {
		a.flush()
	}
	a.applyItems([]core.Item{item}, term)
}

// flush implements restorable. It does not call FlushState for a run whose commands were all skipped. It panics if
// FlushState returns an error, so that both kinds of failure take the same path.
func (a *adapter[C, Q, R]) flush() {
	if a.unflushed > 0 {
		if err := a.flushState(); err != nil {
			panic(fmt.Errorf("FlushState returned an error: %w", err))
		}
	}
	a.unflushed = 0
}

func (a *adapter[C, Q, R]) countUnflushed(commands int) {
	if a.flushState != nil {
		a.unflushed += commands
	}
}
