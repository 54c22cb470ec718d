package host

import (
	"encoding/binary"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// The time of a group's last backup is stored in seconds since the Unix epoch, as a note under a derived ID. The
// group's own note has no room for further fields.

func lastBackupKey(storedAs id.ID) id.ID { return storedAs.Derive([]byte("last backup")) }

// readLastBackup returns the stored time in seconds, or zero if there is none or it cannot be read.
func readLastBackup(store logstore.Store, storedAs id.ID) int64 {
	if book, ok := store.(logstore.Notebook); ok {
		if b, err := book.LoadNote(lastBackupKey(storedAs)); err == nil && len(b) == 8 {
			return int64(binary.BigEndian.Uint64(b))
		}
	}
	return 0
}

// forgetLastBackup deletes the stored time.
func forgetLastBackup(store logstore.Store, storedAs id.ID) error {
	if readLastBackup(store, storedAs) == 0 {
		return nil
	}
	return saveNote(store, lastBackupKey(storedAs), nil)
}

// RecordBackup records the time of a completed backup for the status and the metrics.
func (g *Group) RecordBackup(at time.Time) {
	g.metrics.lastBackup.Set(at.Unix())
	g.svc.background(func() {
		err := g.store.saveLatest(lastBackupKey(g.store.storedAs), func() ([]byte, error) {
			return binary.BigEndian.AppendUint64(nil, uint64(g.metrics.lastBackup.Get())), nil
		})
		if err != nil {
			g.log.Info("cannot write the time of the backup to the store", "err", err)
		}
	})
}

// lastBackupTime returns the time of the last backup, or the zero time.
func (m *groupMetrics) lastBackupTime() time.Time {
	if seconds := m.lastBackup.Get(); seconds > 0 {
		return time.Unix(seconds, 0).UTC()
	}
	return time.Time{}
}
