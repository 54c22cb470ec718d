package host

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// firstSyncTimeout limits how long the local reads of a new member wait in total, because they must also work without a quorum.
const firstSyncTimeout = 10 * time.Second

// firstSync is the wait of a member without a stored state for the state of its group. Until then, a local read would report
// existing data as missing.
type firstSync struct {
	done     chan struct{} // closed once the member is online, or has found no other member
	start    sync.Once     // sets deadline at the first read
	deadline time.Time
	expired  atomic.Bool
}

// endFirstSync lets the local reads proceed.
func (l *loop) endFirstSync() {
	if w := l.firstSync.Swap(nil); w != nil {
		close(w.done)
	}
}

// AwaitFirstSync waits until a new member has been online or has found no other member, but not beyond firstSyncTimeout after the
// first call. It fails if ctx is done or the group stops. After the member has been online, it costs one atomic load.
func (g *Group) AwaitFirstSync(ctx context.Context) error {
	w := g.firstSync.Load()
	if w == nil || w.expired.Load() {
		return nil
	}
	w.start.Do(func() { w.deadline = time.Now().Add(firstSyncTimeout) })
	select {
	case <-w.done:
	case <-time.After(time.Until(w.deadline)):
		if w.expired.CompareAndSwap(false, true) {
			g.log.Warn(grouphealth.UnsyncedNote, "waited", firstSyncTimeout, "reason", g.OfflineReason(g.State()))
		}
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-g.done:
		return ErrClosed
	}
	return nil
}

// firstSyncNote returns the note for an expired wait, or an empty string.
func (g *Group) firstSyncNote() string {
	if w := g.firstSync.Load(); w != nil && w.expired.Load() {
		return grouphealth.UnsyncedNote
	}
	return ""
}
