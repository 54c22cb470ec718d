package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"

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

// mergeCopies keeps the record of what merges have dropped or may drop: the copies of earlier states in the store's
// archive, and the number of dropped writes. It is safe for concurrent use.
type mergeCopies struct {
	store     *groupStore
	temporary temporaryCopies
	checkedAt atomic.Int64 // time of the last check for deleted copies

	// drops is shared with the metrics, and holds nil until a merge drops writes. The merges do not overlap, because
	// the engine waits for the response of save.
	drops *atomic.Pointer[dropReport]
}

// saveCopy handles an EventSaveCopy. It writes the copy in the background, and then responds to the engine.
func (l *loop) saveCopy(n core.Event) {
	g := l.Group
	g.snapshots.Go(func(ctx context.Context) {
		backup := func(w io.Writer) error { return g.cfg.WriteBackup(ctx, g, w) }
		if response := g.copies.save(ctx, &n, backup); response != nil {
			g.post(func(b *batch) { b.requests = append(b.requests, response) })
		}
	})
}

// save writes and records the copy for an event, and returns the response for the engine, or nil if ctx is done. backup
// writes the local state.
func (c *mergeCopies) save(ctx context.Context, n *core.Event, backup func(io.Writer) error) *core.Request {
	var path string
	var err error
	if p := panics.Isolate(func() { path, err = c.write(n, backup) }); p != nil { // the store is application code
		err = p
	}
	log, response := c.store.logger, &core.Request{Kind: core.RequestCopySaved, History: n.From}
	switch {
	case ctx.Err() != nil:
		return nil // the next run saves the copy
	case n.Temporary && errors.Is(err, ErrSnapshotFailed): // a group continues without snapshots, and this merge drops nothing
		log.Warn("merging without a temporary copy of the state", "from", HistoryName(n.From), "err", err)
	case err != nil:
		response.Failure = err.Error()
		log.Error("cannot save the state from before a merge", "from", HistoryName(n.From), "err", err)
	case n.Temporary:
		c.temporary.add(path)
	case n.Dropped.Writes == 0:
		log.Warn("saved the state from before this member's removal, because the group cannot tell whether it has all of those writes; "+
			"delete the file when you no longer need it", "file", path)
	default:
		c.recordDrops(n, path)
		c.storeDropReport() // before the log is erased, so that a restart finds one of the two
		log.Warn("saved the state from before a merge; delete the file when you no longer need it", "from", HistoryName(n.From), "file", path)
	}
	return response
}

// write writes the copy for an event to the store's archive, and returns the path of the file.
func (c *mergeCopies) write(n *core.Event, backup func(io.Writer) error) (path string, err error) {
	cfg := c.store.cfg
	archive, name, temporary := cfg.Storage.(logstore.Archive), HistoryName(n.From), n.Temporary
	switch removed := n.Into.IsZero(); {
	case removed && n.Dropped.Writes > 0: // a history can remove a node more than once
		name += fmt.Sprint("-", n.Commands)
	case removed: // there is no sign of a loss, so the copy replaces an earlier one of its kind
		name += "-removed"
	}
	add, write := archive.AddToArchive, backup
	switch {
	case temporary:
		add, name = archive.(logstore.TemporaryArchive).AddTemporaryFile, name+temporarySuffix
	case cfg.WriteBackup == nil:
		write, name = func(w io.Writer) error { return cfg.WriteCommands(n.Items, w) }, name+commandsSuffix
	default:
		name += ".backup"
	}
	others, err := archive.ListArchive(c.store.storedAs)
	if err != nil {
		return "", err
	}
	// A crash after an earlier attempt may have left a copy of this history, which the new copy replaces.
	others = slices.DeleteFunc(others, func(path string) bool { return filepath.Base(path) == name || isTemporaryCopy(path) != temporary })
	if len(others) >= maxSavedCopies {
		return "", fmt.Errorf("%s holds %s from earlier merges; move or delete one", filepath.Dir(others[0]), humanize.Count(len(others), "file"))
	}
	return add(c.store.storedAs, name, write)
}

// load restores the report of earlier runs, and reminds the operator of their copies, because the note expires.
func (c *mergeCopies) load() {
	r := readDropReport(c.store.cfg.Storage, c.store.storedAs)
	if archive, ok := c.store.cfg.Storage.(logstore.Archive); ok {
		paths, err := archive.ListArchive(c.store.storedAs)
		for _, path := range paths {
			if isTemporaryCopy(path) {
				c.temporary.add(path)
			}
		}
		paths = slices.DeleteFunc(paths, isTemporaryCopy)
		if len(paths) > 0 {
			c.store.logger.Warn("the store has states from before merges that dropped writes; delete the files when you no longer need them", "files", paths)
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
	c.drops.Store(r)
}
