package fileutil

import (
	"io/fs"
	"os"
	"time"
)

// A file that was rewritten in place counts as complete once it has not changed for one of these periods.
const (
	settleTime = 500 * time.Millisecond
	// With "curl URL >list", the shell truncates the file before the download starts.
	emptySettleTime = 3 * time.Second
)

// rewriteTracker detects that a file is being rewritten in place.
type rewriteTracker struct {
	info      fs.FileInfo // the file at the last call; nil if it was missing
	checkedAt time.Time   // time of the last call
	changedAt time.Time   // time of the last change in place; zero if the file was replaced as a whole
}

// settled reports whether the file counts as complete. It must be called after each read. changed reports whether the
// content differs from the previous read.
func (t *rewriteTracker) settled(path string, changed bool, now time.Time) bool {
	before := *t
	info, err := os.Stat(path)
	t.info, t.checkedAt = info, now
	if err != nil {
		return false
	}
	switch isNew := before.info == nil || !os.SameFile(info, before.info); {
	case isNew && (info.Size() > 0 || before.info != nil): // An empty file that was missing is probably being written.
		t.changedAt = time.Time{}
	case isNew || changed || !info.ModTime().Equal(before.info.ModTime()):
		// An idle node may not have read the file for a long time. The limits guard against the clock of a file server.
		t.changedAt = now.Add(-max(0, min(now.Sub(info.ModTime()), now.Sub(before.checkedAt))))
	}
	if info.Size() == 0 {
		return now.Sub(t.changedAt) >= emptySettleTime
	}
	return now.Sub(t.changedAt) >= settleTime
}
