package host

import (
	"errors"
	"io"
	"log/slog"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// OpenOffline reads the log of a stopped member.
func OpenOffline(log logstore.Log) (*core.Offline, error) { return readOffline(log, nil) }

func readOffline(log logstore.Log, onApply func(*core.Apply, *transfer.Saved) error) (*core.Offline, error) {
	saved, err := transfer.OpenSaved(log.Images(), slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	defer saved.Close()
	if onApply == nil {
		return core.OpenOffline(log, saved.Engine(), random(), nil)
	}
	return core.OpenOffline(log, saved.Engine(), random(), func(a *core.Apply) error { return onApply(a, saved) })
}

// ReadOffline is like OpenOffline but also replays the state of the group. It calls start once with the snapshot,
// its parts, and the index and time of its last command, or with a nil reader if there is no snapshot. It then calls
// call for each later item.
func ReadOffline(log logstore.Log, start func(state io.Reader, parts []snap.PartRef, index core.Index, at clock.Time) error, call func(it *core.Item, term uint64) error) (*core.Offline, error) {
	started := false
	return readOffline(log, func(a *core.Apply, saved *transfer.Saved) error {
		if in := a.Install; in != nil {
			state, parts := saved.Open(in.Saved)
			if started || state == nil {
				return errors.New("the snapshot that the log continues from is missing")
			}
			started = true
			return start(state, parts, in.UserIndex, in.Time)
		}
		if !started {
			started = true
			if err := start(nil, nil, 0, 0); err != nil {
				return err
			}
		}
		for i := range a.Items {
			if err := call(&a.Items[i], a.Term); err != nil {
				return err
			}
		}
		return nil
	})
}

// ErrNotEmpty reports that a store already holds data of a group.
var ErrNotEmpty = errors.New("the store already has the group")

// Restore returns a writer for the backup that a group will start from. The node must be stopped.
func Restore(log logstore.Log) (logstore.ImageWriter, error) {
	images := log.Images()
	if !images.Lasting() {
		return nil, errors.New("the store is not durable")
	}
	if err := CheckEmpty(log); err != nil {
		return nil, err
	}
	return images.Create(transfer.Backup)
}

// CheckEmpty returns [ErrNotEmpty] if the group has a history, a snapshot or a restored backup.
func CheckEmpty(log logstore.Log) error {
	list, err := log.Images().List()
	if err == nil && (len(log.Record()) > 0 || len(list) > 0) {
		return ErrNotEmpty
	}
	return err
}

// Forget deletes all data of a group whose log is not open. If the store is a logstore.Eraser, the log may be damaged.
func Forget(store logstore.Store, group id.ID) error {
	if eraser, ok := store.(logstore.Eraser); ok {
		if err := eraser.EraseLog(group); err != nil {
			return err
		}
	}
	log, err := store.Open(group, func(uint64, error) {})
	if err != nil {
		return err
	}
	return forgetOpen(store, group, log)
}

// forgetOpen deletes all data of a group and closes its log. It stops at the first error, because the log depends on
// the snapshots, and the note identifies both.
func forgetOpen(store logstore.Store, group id.ID, log logstore.Log) error {
	images := log.Images()
	b := logstore.Forget()
	b.Schema = []byte{}
	_, _, err := log.Submit(b)
	err = errors.Join(err, log.Close()) // Close waits for the batch
	if err != nil {
		return err
	}
	if err := transfer.Forget(images); err != nil {
		return err
	}
	return errors.Join(forgetLastBackup(store, group), forgetDropReport(store, group), forgetSeenStores(store, group),
		saveNote(store, group, nil))
}
