package host

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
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
	mu        sync.Mutex
	paths     []string
	checkedAt atomic.Int64 // time of the last check for deleted files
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
	if !ok || !l.store.temporaryCopies.remove(HistoryName(from)) {
		return
	}
	g := l.Group
	g.snapshots.Go(func(context.Context) {
		var err error
		if p := panics.Isolate(func() { err = archive.RemoveFromArchive(g.store.storedAs, HistoryName(from)+temporarySuffix) }); p != nil {
			err = p
		}
		if err != nil { // the next start tries again
			g.log.Warn("cannot delete the temporary copy from before a merge", "from", HistoryName(from), "err", err)
		}
	})
}

// reportedCopy returns the temporary copy that the status names, or an empty string.
func (g *Group) reportedCopy(s *State) string {
	c, now := &g.store.temporaryCopies, g.svc.now()
	path, last := c.other(s.HistoryID), c.checkedAt.Load()
	if path != "" && now-time.Duration(last) >= copyCheckInterval && c.checkedAt.CompareAndSwap(last, int64(now)) {
		g.forgetIfDeleted(path)
	}
	return c.other(s.HistoryID)
}

func (g *Group) forgetIfDeleted(path string) {
	var paths []string
	var err error
	if p := panics.Isolate(func() { paths, err = g.cfg.Storage.(logstore.Archive).ListArchive(g.store.storedAs) }); p != nil {
		err = p
	}
	if err != nil {
		g.log.Debug("cannot list the copies from merges", "err", err)
	} else if !slices.Contains(paths, path) {
		g.store.temporaryCopies.remove(historyOfCopy(path))
	}
}

// copyAdvice returns how an offline member continues if the winner of its merge is gone. It returns nothing if the member has no
// copy, has been restored, or has a history's state again, which a restore would discard.
func (g *Group) copyAdvice(s *State) []string {
	if g.cfg.Engine.Restored || slices.ContainsFunc(s.Members, func(m core.Member) bool { return m.ID == s.Member }) {
		return nil
	}
	path := g.reportedCopy(s)
	if r := g.metrics.drops.Load(); path == "" && r.writes() > 0 && !r.Removal && g.cfg.WriteBackup != nil {
		path = r.Copy
	}
	if path == "" {
		return nil
	}
	return []string{fmt.Sprintf("the state from before a merge is in %s; only if every host of the winning history is lost, stop the group's nodes, "+
		`run "mosaik store delete DATA/store %s --yes" on each, and then, with this file on a majority of them, "mosaik restore %s --data DATA"; `+
		"remove the lost hosts from the peers before you start the nodes",
		path, g.cfg.ID.Short(), diagnose.ShellQuote(path))}
}

// keptCopyNote reports the temporary copy of a member whose merge has not completed: the member has no leader, or is online in a history
// which is not known to have the result of the merge.
func (g *Group) keptCopyNote(s *State) string {
	path := g.reportedCopy(s)
	isCatchingUp := !s.Online && !s.Leader.IsZero()
	if path == "" || isCatchingUp || g.svc.now()-s.Since < temporaryCopyGrace {
		return ""
	}
	return "a merge may have dropped acknowledged writes of history " + historyOfCopy(path) + g.describeCopy(path, historyOfCopy(path))
}
