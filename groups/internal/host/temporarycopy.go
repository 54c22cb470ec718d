package host

import (
	"context"
	"fmt"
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
	// temporaryCopyGrace is how long a member can be online before its temporary copy is reported. The deletion waits for a sync.
	temporaryCopyGrace = 10 * time.Second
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

// copyAdvice returns how an offline member continues if the winner of its merge is gone. It returns nothing if the member has no
// copy, or has the winner's state.
func (g *Group) copyAdvice(s *State) []string {
	path := g.store.temporaryCopies.other(s.HistoryID)
	if r := g.metrics.drops.Load(); path == "" && r != nil && s.Committed == 0 {
		path = r.Copy
	}
	if path == "" {
		return nil
	}
	return []string{fmt.Sprintf("the state from before a merge is in %s; if the hosts of the winning history are lost, stop the group's nodes, "+
		"run mosaik store delete DATA/store %s --yes on each, and then, with this file on a majority of them, mosaik restore %s --data DATA",
		path, g.cfg.ID.Short(), diagnose.ShellQuote(path))}
}

// keptCopyNote reports the temporary copy of a member that is online in a history without the merge, because the winner was lost.
func (g *Group) keptCopyNote(s *State) string {
	path := g.store.temporaryCopies.other(s.HistoryID)
	if path == "" || !s.Online || g.svc.now()-s.Since < temporaryCopyGrace {
		return ""
	}
	return fmt.Sprintf("a merge has dropped an unknown number of acknowledged writes of history %s, because the history that had taken them was lost",
		historyOfCopy(path)) + g.describeCopy(path, historyOfCopy(path))
}
