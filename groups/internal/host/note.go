package host

import (
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// A store identifies groups by ID. To show their names, it keeps a note for each group that the node has joined:
//
//	version:1 flags:1 id:32 name
//
// The version is 1. A stored group may have no note.

// Note is the metadata that a store keeps about a group outside its log.
type Note struct {
	Name   string
	ID     id.ID // current ID of the group; the store may hold it under a former ID
	Online bool  // whether the group has been online on this node under that ID

	TimeBehind  bool // see [core.Config.TimeWasBehind]
	Restored    bool // the store holds a backup, and the node has not joined the group since the restore
	Provisional bool // the member's history may lack seed hosts; see seeds.go
	Replaced    bool // a successor has taken over the state
	Unused      bool // the member has waited for a bootstrap, and has never had a history
	RolledOut   bool // see [core.Config.WasRolledOut]
}

const noteHeaderSize = 1 + 1 + id.Size

// The flags of a note.
const (
	noteOnline = 1 << iota
	noteTimeBehind
	noteRestored
	noteProvisional
	noteReplaced
	noteUnused
	noteRolledOut
)

func (n *Note) encode() []byte {
	b := make([]byte, 2, noteHeaderSize+len(n.Name))
	b[0] = 1
	if n.Online {
		b[1] |= noteOnline
	}
	if n.TimeBehind {
		b[1] |= noteTimeBehind
	}
	if n.Restored {
		b[1] |= noteRestored
	}
	if n.Provisional {
		b[1] |= noteProvisional
	}
	if n.Replaced {
		b[1] |= noteReplaced
	}
	if n.Unused {
		b[1] |= noteUnused
	}
	if n.RolledOut {
		b[1] |= noteRolledOut
	}
	return append(append(b, n.ID[:]...), n.Name...)
}

// ReadNote returns the note of a group, or the zero value if the store has no note that this version can read.
func ReadNote(store logstore.Store, group id.ID) (n Note, err error) {
	book, ok := store.(logstore.Notebook)
	if !ok {
		return n, nil
	}
	b, err := book.LoadNote(group)
	if err != nil || len(b) < noteHeaderSize || b[0] != 1 {
		return n, err
	}
	return Note{
		Name: string(b[noteHeaderSize:]), ID: id.ID(b[2:noteHeaderSize]),
		Online: b[1]&noteOnline != 0, TimeBehind: b[1]&noteTimeBehind != 0, Restored: b[1]&noteRestored != 0,
		Provisional: b[1]&noteProvisional != 0, Replaced: b[1]&noteReplaced != 0, Unused: b[1]&noteUnused != 0,
		RolledOut: b[1]&noteRolledOut != 0,
	}, nil
}

// WriteNote stores the note of a group, if the store supports notes.
func WriteNote(store logstore.Store, group id.ID, n Note) error {
	return saveNote(store, group, n.encode())
}

func saveNote(store logstore.Store, group id.ID, note []byte) error {
	if book, ok := store.(logstore.Notebook); ok && store.Durable() {
		return book.SaveNote(group, note)
	}
	return nil
}

// saveLatest writes the result of encode as the note with the given key, and blocks on the disk. It calls encode only
// after the previous write has finished, so that an older value cannot overwrite a newer one.
func (gs *groupStore) saveLatest(key id.ID, encode func() ([]byte, error)) error {
	gs.noteMu.Lock()
	defer gs.noteMu.Unlock()
	note, err := encode()
	if err != nil {
		return err
	}
	return saveNote(gs.cfg.Storage, key, note)
}

// updateNote stores the group's name and ID if they differ from the stored note.
func (gs *groupStore) updateNote(was Note) {
	now := Note{Name: gs.cfg.Name, ID: gs.cfg.ID, Online: was.Online && was.ID == gs.cfg.ID, TimeBehind: was.TimeBehind, Provisional: was.Provisional}
	now.Replaced, now.RolledOut = was.Replaced, was.RolledOut
	gs.note.Store(&now)
	gs.idChanged.Store(gs.storedAs != gs.cfg.ID && !now.Online)
	if now != was {
		gs.writeNoteAsync(now)
	}
}

// currentNote returns the group's latest note.
func (gs *groupStore) currentNote() Note {
	if n := gs.note.Load(); n != nil {
		return *n
	}
	return Note{Name: gs.cfg.Name, ID: gs.cfg.ID}
}

// writeNoteAsync writes the note in the background, because the disk may be slow.
func (gs *groupStore) writeNoteAsync(n Note) {
	gs.note.Store(&n)
	queued := gs.noteDirty.Swap(true)
	if queued {
		return
	}
	gs.svc.background(func() {
		err := gs.saveLatest(gs.storedAs, func() ([]byte, error) {
			gs.noteDirty.Store(false)
			return gs.note.Load().encode(), nil
		})
		if err != nil {
			gs.logger.Info("cannot write the group's note to the store", "err", err)
		}
	})
}

// A rolling restart with a new key, or with a release that derives IDs differently, changes the group ID. Restarted
// nodes and the remaining nodes then share a history but cannot bond. The restarted nodes wait until they form a
// quorum.

// finishIDChange records that the group is online under its current ID.
func (gs *groupStore) finishIDChange() {
	if gs.idChanged.CompareAndSwap(true, false) {
		n := gs.currentNote()
		n.Online = true
		gs.writeNoteAsync(n)
	}
}

// awaitsIDChange reports whether the group is offline because most nodes still use its former ID.
func (gs *groupStore) awaitsIDChange(s *State) bool {
	return gs.idChanged.Load() && s.recoverablyOffline() && len(s.Missing) > 0
}

const idChangedReason = "the group id has changed on this node because of a new key or release; the group continues here when " +
	"most voters have the new id, so restart the next node; until then the other nodes accept commands"
