package host

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// A member that leaves a merged history erases its log before it has the winner's state. If the merge drops nothing, a temporary copy
// covers that gap. The name of the file is its only record, so a restart finds it again.

const (
	temporarySuffix = ".merging.backup"
	// temporaryCopyGrace is how long a member can be online, or wait for a leader, before its temporary copy is reported.
	temporaryCopyGrace = 10 * time.Second
	// copyCheckInterval is the least time between two checks whether the operator has deleted a reported copy.
	copyCheckInterval = 5 * time.Second
)

// temporaryCopies lists the temporary copies of a group in its store. It is safe for concurrent use.
type temporaryCopies struct {
	mu    sync.Mutex
	paths []string
}

func isTemporaryCopy(path string) bool { return strings.HasSuffix(path, temporarySuffix) }

// historyOfCopy returns the name of the history whose state a temporary copy has.
func historyOfCopy(path string) string {
	return strings.TrimSuffix(filepath.Base(path), temporarySuffix)
}

func (c *temporaryCopies) add(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.paths, path) {
		c.paths = append(c.paths, path)
	}
}

// remove forgets the copy of a history, and reports whether there was one.
func (c *temporaryCopies) remove(history string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.paths)
	c.paths = slices.DeleteFunc(c.paths, func(path string) bool { return historyOfCopy(path) == history })
	return len(c.paths) < before
}

// other returns the last copy of another history than the given one, or an empty string.
func (c *temporaryCopies) other(history core.HistoryID) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range slices.Backward(c.paths) {
		if historyOfCopy(path) != HistoryName(history) {
			return path
		}
	}
	return ""
}

// removeTemporaryCopy handles an EventAbsorptionStored.
func (l *loop) removeTemporaryCopy(from core.HistoryID) {
	archive, ok := l.cfg.Storage.(logstore.TemporaryArchive)
	if ok && l.copies.temporary.remove(HistoryName(from)) {
		copies := &l.copies
		l.snapshots.Go(func(context.Context) { copies.deleteTemporary(archive, HistoryName(from)) })
	}
}

// deleteTemporary deletes the file of a history's temporary copy. It blocks on the disk.
func (c *mergeCopies) deleteTemporary(archive logstore.TemporaryArchive, history string) {
	var err error
	if p := panics.Isolate(func() { err = archive.RemoveFromArchive(c.store.storedAs, history+temporarySuffix) }); p != nil {
		err = p
	}
	if err != nil { // the next start tries again
		c.store.logger.Warn("cannot delete the temporary copy from before a merge", "from", history, "err", err)
	}
}

// reportedCopy returns the temporary copy that the status names, or an empty string.
func (c *mergeCopies) reportedCopy(s *State) string {
	c.forgetDeleted(s)
	return c.temporary.other(s.HistoryID)
}

// forgetDeleted forgets the copies that the status names if the operator has deleted them.
func (c *mergeCopies) forgetDeleted(s *State) {
	temporary, r := c.temporary.other(s.HistoryID), c.drops.Load()
	namesCopy := r.writes() > 0 && r.Copy != ""
	now, last := c.store.svc.now(), c.checkedAt.Load()
	if (temporary == "" && !namesCopy) || now-time.Duration(last) < copyCheckInterval || !c.checkedAt.CompareAndSwap(last, int64(now)) {
		return
	}
	var paths []string
	var err error
	if p := panics.Isolate(func() { paths, err = c.store.cfg.Storage.(logstore.Archive).ListArchive(c.store.storedAs) }); p != nil {
		err = p
	}
	if err != nil {
		c.store.logger.Debug("cannot list the copies from merges", "err", err)
		return
	}
	if temporary != "" && !slices.Contains(paths, temporary) {
		c.temporary.remove(historyOfCopy(temporary))
	}
	if namesCopy && !slices.Contains(paths, r.Copy) {
		withoutCopy := *r
		withoutCopy.Copy = ""
		c.drops.CompareAndSwap(r, &withoutCopy) // a later merge has replaced the report otherwise
	}
}

// restoreAdvice returns how an offline member continues if the winner of its merge is gone. It returns nothing if the
// member has no copy, has been restored, or has a history's state again, which a restore would discard.
func (c *mergeCopies) restoreAdvice(s *State) []string {
	if c.store.cfg.Engine.Restored || slices.ContainsFunc(s.Members, func(m core.Member) bool { return m.ID == s.Member }) {
		return nil
	}
	path := c.reportedCopy(s)
	if r := c.drops.Load(); path == "" && r.writes() > 0 && !r.Removal && c.store.cfg.WriteBackup != nil {
		path = r.Copy
	}
	if path == "" {
		return nil
	}
	return []string{diagnose.RestoreMergeCopy(c.store.svc.target(c.store.cfg.ID, c.store.cfg.Storage), path)}
}

// keptCopyNote reports the temporary copy of a member whose merge has not completed: the member has no leader, or is online in a history
// which is not known to have the result of the merge.
func (c *mergeCopies) keptCopyNote(s *State) string {
	path := c.reportedCopy(s)
	isCatchingUp := !s.Online && !s.Leader.IsZero()
	if path == "" || isCatchingUp || c.store.svc.now()-s.Since < temporaryCopyGrace {
		return ""
	}
	return "a merge may have dropped acknowledged writes of history " + historyOfCopy(path) + c.describeCopy(path, historyOfCopy(path))
}
