package host

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// This file reports the acknowledged writes that merges have dropped. The engine counts them.

// dropNoteDuration is how long dropped writes are reported. Nothing resolves the condition, so the note lasts long enough
// for an operator to see it on the next day.
const dropNoteDuration = 24 * time.Hour

// dropReport describes the recent merges that have dropped writes. It is immutable, and may be nil. A durable store keeps it
// as JSON, in a note under a derived ID, so the names of the fields must not change.
type dropReport struct {
	Dropped wire.Drops
	Merges  int
	From    core.HistoryID // the loser of the last merge
	At      time.Time      // the time of the last merge
	Copy    string         // path of the copy from the last merge, or empty
	Removal bool           // the last loss was found when this member was removed, and not caused by a merge
}

func dropReportKey(storedAs id.ID) id.ID { return storedAs.Derive([]byte("dropped writes")) }

// readDropReport returns the stored report, or nil if there is none or it cannot be read.
func readDropReport(store logstore.Store, storedAs id.ID) (r *dropReport) {
	if !readJSONNote(store, dropReportKey(storedAs), &r) {
		return nil
	}
	return r
}

// forgetDropReport deletes the stored report. The copies stay.
func forgetDropReport(store logstore.Store, storedAs id.ID) error {
	if readDropReport(store, storedAs) == nil {
		return nil
	}
	return saveNote(store, dropReportKey(storedAs), nil)
}

// writes returns the number of dropped writes, or zero if the report has expired.
func (r *dropReport) writes() uint64 {
	if r == nil || time.Since(r.At) >= dropNoteDuration {
		return 0
	}
	return r.Dropped.Writes
}

// with returns the report after a further merge. saved is the path of its copy, or empty.
func (r *dropReport) with(from core.HistoryID, d wire.Drops, saved string) *dropReport {
	next := &dropReport{Dropped: d, Merges: 1, From: from, At: time.Now(), Copy: saved}
	if r.writes() == 0 {
		return next
	}
	if r.From == from { // a merge is reported with its copy, when the member leaves, and again if it has crashed in between
		*next = *r
		next.Copy = cmp.Or(saved, r.Copy)
	} else {
		next.Merges += r.Merges
		next.Dropped = r.Dropped.Plus(d)
	}
	return next
}

// summary returns the start of the status note, or an empty string. The text has no age, so that the notes of the members of one
// history start alike and appear once in the status of a network.
func (r *dropReport) summary() string {
	if r.writes() == 0 {
		return ""
	}
	writes := humanize.Count(r.Dropped.Writes, "acknowledged write")
	switch r.Dropped.Bound {
	case wire.AtMost:
		writes = "up to " + writes
	case wire.Uncounted:
		writes = "an unknown number of acknowledged writes"
	}
	if r.Removal {
		return fmt.Sprintf("history %s has lost %s, because a member has started from an old copy of its store", HistoryName(r.From), writes)
	}
	if r.Merges > 1 {
		return fmt.Sprintf("%d merges have dropped %s, most recently of history %s", r.Merges, writes, HistoryName(r.From))
	}
	return fmt.Sprintf("a merge has dropped %s of history %s", writes, HistoryName(r.From))
}

// dropNote returns the text of the status note, or an empty string.
func (c *mergeCopies) dropNote(s *State) string {
	c.forgetDeleted(s)
	r := c.drops.Load()
	text := r.summary()
	if text == "" || r.Copy == "" {
		return text
	}
	return text + c.describeCopy(r.Copy, HistoryName(r.From))
}

// describeCopy returns the end of a note, which names the copy of a history.
func (c *mergeCopies) describeCopy(path, history string) string {
	if strings.HasSuffix(path, commandsSuffix) {
		return "; its commands are in " + path
	}
	text := "; the earlier state is in " + path
	if c.store.cfg.Restorable {
		text += fmt.Sprintf("; to read it, run on that host: mosaik restore %s --network=%s --as=%s", diagnose.ShellQuote(path),
			diagnose.ShellQuote(cmp.Or(c.store.svc.node.NetworkName, "NETWORK")), diagnose.ShellQuote("dropped-"+history))
	}
	return text
}

// recordDrops adds a merge to the report. saved is the path of the merge's copy, or empty.
func (c *mergeCopies) recordDrops(n *core.Event, saved string) {
	r := c.drops.Load().with(n.From, n.Dropped, saved)
	r.Removal = n.Into.IsZero()
	c.drops.Store(r)
}

// storeDropReport writes the latest report to a durable store. It blocks on the disk.
func (c *mergeCopies) storeDropReport() {
	err := c.store.saveLatest(dropReportKey(c.store.storedAs), func() ([]byte, error) {
		return json.Marshal(c.drops.Load())
	})
	if err != nil {
		c.store.logger.Info("cannot write the number of dropped writes to the store", "err", err)
	}
}

// reportDropped handles an EventDropped.
func (l *loop) reportDropped(n *core.Event) {
	l.copies.recordDrops(n, "")
	l.svc.background(l.copies.storeDropReport)
	l.log.Warn("the merge has dropped acknowledged writes; see docs/operate/split-brain.md",
		"from", HistoryName(n.From), "into", HistoryName(n.Into), "writes", n.Dropped.Writes, "exact", n.Dropped.Bound == wire.Exact)
}
