package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// maxSavedCopies limits the copies of one group in a store, and separately its temporary copies. Only an operator makes room,
// because each may be the last record of some writes.
const maxSavedCopies = 8

// ErrSnapshotFailed is wrapped by an error of GroupConfig.WriteBackup that comes from the state machine.
var ErrSnapshotFailed = errors.New("the state machine's Snapshot has failed")

// commandsSuffix ends the name of a copy that holds the commands of a state machine without snapshots.
const commandsSuffix = ".commands.jsonl"

// savesCopies reports whether a group can save its state or its commands before it drops writes.
func (cfg *GroupConfig) savesCopies() bool {
	_, archives := cfg.Storage.(logstore.Archive)
	return archives && cfg.Storage.Durable() && !cfg.Engine.Transient
}

// saveCopy handles an EventSaveCopy. It writes the copy in the background, and then responds to the engine.
func (g *Group) saveCopy(n core.Event) {
	g.snapshots.Go(func(ctx context.Context) {
		var path string
		var err error
		if p := panics.Isolate(func() { path, err = g.writeCopy(ctx, &n) }); p != nil { // the store is application code
			err = p
		}
		response := &core.Request{Kind: core.RequestCopySaved, History: n.From}
		switch {
		case ctx.Err() != nil:
			return // the next run saves the copy
		case n.Temporary && errors.Is(err, ErrSnapshotFailed): // a group continues without snapshots, and this merge drops nothing
			g.log.Warn("merging without a temporary copy of the state", "from", HistoryName(n.From), "err", err)
		case err != nil:
			response.Failure = err.Error()
			g.log.Error("cannot save the state from before a merge", "from", HistoryName(n.From), "err", err)
		case n.Temporary:
			g.store.temporaryCopies.add(path)
		case n.Dropped.Writes == 0:
			g.log.Warn("saved the state from before this member's removal, because the group cannot tell whether it has all of those writes; "+
				"delete the file when you no longer need it", "file", path)
		default:
			g.recordDrops(&n, path)
			g.storeDropReport() // before the log is erased, so that a restart finds one of the two
			g.log.Warn("saved the state from before a merge; delete the file when you no longer need it", "from", HistoryName(n.From), "file", path)
		}
		g.post(func(b *batch) { b.requests = append(b.requests, response) })
	})
}

// writeCopy writes the copy for an event to the store's archive, and returns the path of the file.
func (g *Group) writeCopy(ctx context.Context, n *core.Event) (path string, err error) {
	archive, name, temporary := g.cfg.Storage.(logstore.Archive), HistoryName(n.From), n.Temporary
	switch removed := n.Into.IsZero(); {
	case removed && n.Dropped.Writes > 0: // a history can remove a node more than once
		name += fmt.Sprint("-", n.Commands)
	case removed: // there is no sign of a loss, so the copy replaces an earlier one of its kind
		name += "-removed"
	}
	add, write := archive.AddToArchive, func(w io.Writer) error { return g.cfg.WriteBackup(ctx, g, w) }
	switch {
	case temporary:
		add, name = archive.(logstore.TemporaryArchive).AddTemporaryFile, name+temporarySuffix
	case g.cfg.WriteBackup == nil:
		write, name = func(w io.Writer) error { return g.cfg.WriteCommands(n.Items, w) }, name+commandsSuffix
	default:
		name += ".backup"
	}
	others, err := archive.ListArchive(g.store.storedAs)
	if err != nil {
		return "", err
	}
	// A crash after an earlier attempt may have left a copy of this history, which the new copy replaces.
	others = slices.DeleteFunc(others, func(path string) bool { return filepath.Base(path) == name || isTemporaryCopy(path) != temporary })
	if len(others) >= maxSavedCopies {
		return "", fmt.Errorf("%s holds %s from earlier merges; move or delete one", filepath.Dir(others[0]), humanize.Count(len(others), "file"))
	}
	return add(g.store.storedAs, name, write)
}

// loadDrops restores the report of earlier runs, and reminds the operator of their copies, because the note expires.
func (g *Group) loadDrops() {
	r := readDropReport(g.cfg.Storage, g.store.storedAs)
	if archive, ok := g.cfg.Storage.(logstore.Archive); ok {
		paths, err := archive.ListArchive(g.store.storedAs)
		for _, path := range paths {
			if isTemporaryCopy(path) {
				g.store.temporaryCopies.add(path)
			}
		}
		paths = slices.DeleteFunc(paths, isTemporaryCopy)
		if len(paths) > 0 {
			g.log.Warn("the store has states from before merges that dropped writes; delete the files when you no longer need them", "files", paths)
		}
		if r != nil && err == nil { // the operator may have deleted the copy or moved the store
			isCopy := func(path string) bool { return filepath.Base(path) == filepath.Base(r.Copy) }
			if i := slices.IndexFunc(paths, isCopy); i >= 0 {
				r.Copy = paths[i]
			} else {
				r.Copy = ""
			}
		}
	}
	g.metrics.drops.Store(r)
}
