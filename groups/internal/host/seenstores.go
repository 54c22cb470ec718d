package host

import (
	"encoding/json"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// A durable store keeps [core.Output.Seen] as JSON, in a note under a derived ID. A note that is lost or out of date only lets an old
// copy of a peer's store go unnoticed.

func seenStoresKey(storedAs id.ID) id.ID { return storedAs.Derive([]byte("seen stores")) }

// readSeenStores returns the stored list, or nil if there is none or it cannot be read.
func readSeenStores(store logstore.Store, storedAs id.ID) (seen []core.SeenStore) {
	readJSONNote(store, seenStoresKey(storedAs), &seen)
	return seen
}

// readJSONNote decodes a note into v, and reports whether it could.
func readJSONNote(store logstore.Store, key id.ID, v any) bool {
	book, ok := store.(logstore.Notebook)
	if !ok {
		return false
	}
	b, err := book.LoadNote(key)
	return err == nil && json.Unmarshal(b, v) == nil
}

// forgetSeenStores deletes the stored list.
func forgetSeenStores(store logstore.Store, storedAs id.ID) error {
	if readSeenStores(store, storedAs) == nil {
		return nil
	}
	return saveNote(store, seenStoresKey(storedAs), nil)
}

// writeSeenAsync writes the list in the background. A list that still waits for the disk is replaced.
func (gs *groupStore) writeSeenAsync(seen []core.SeenStore) {
	if !gs.cfg.Engine.Durable || gs.unwrittenSeen.Swap(&seen) != nil {
		return
	}
	gs.svc.background(func() {
		for done := false; !done; {
			latest := gs.unwrittenSeen.Load()
			note, err := json.Marshal(latest)
			if err == nil {
				err = saveNote(gs.cfg.Storage, seenStoresKey(gs.storedAs), note)
			}
			if err != nil {
				gs.logger.Info("cannot write the progress of the other members to the store", "err", err)
			}
			done = gs.unwrittenSeen.CompareAndSwap(latest, nil)
		}
	})
}
