package pebble

import (
	"bytes"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A forked history starts at the same position as the old history and reuses all but a few of its entries. The fork
// must be written as one atomic batch, but a log may be too large for one batch. This file therefore finds the entries
// that differ, so that only those are written.

// keepsBase reports whether b resets the log to its current base and supplies entries from there on.
func (l *log) keepsBase(b *logstore.Batch) bool {
	return b.Begin != nil && len(b.Entries) > 0 && b.Begin.GetIndex() == l.base.GetIndex() && b.Entries[0].GetIndex() == l.base.GetIndex()+1
}

// changedEntries returns the entries that differ from the log or extend it. entries must start at the first index of
// the log.
func (l *log) changedEntries(entries []*raftpb.Entry) (out []*raftpb.Entry, err error) {
	first := entries[0].GetIndex()
	written := entries[:min(uint64(len(entries)), l.tailFirst-first)] // The other entries are in the tail or are new.
	if len(written) > 0 {
		if out, err = l.changedOnDisk(written); err != nil {
			return nil, l.failRead(err)
		}
	}
	for _, e := range entries[len(written):] {
		if index := e.GetIndex(); index >= l.next || !entriesEqual(l.tail[index-l.tailFirst], e) {
			out = append(out, e)
		}
	}
	return out, nil
}

// changedOnDisk returns the entries that differ from their counterparts in the database.
func (l *log) changedOnDisk(entries []*raftpb.Entry) (out []*raftpb.Entry, err error) {
	first := entries[0].GetIndex()
	end := first + uint64(len(entries))
	r, err := l.store.readEntries(first, entryKey(l.group, first), entryKey(l.group, end))
	if err != nil {
		return nil, err
	}
	defer r.close()
	for _, e := range entries {
		stored, err := r.advanceBefore(end)
		if err != nil {
			return nil, err
		}
		old, err := r.load(stored)
		if err != nil {
			return nil, err
		}
		if !entriesEqual(old, e) {
			out = append(out, e)
		}
	}
	return out, nil
}

func entriesEqual(a, b *raftpb.Entry) bool {
	return a == b || a.GetType() == b.GetType() && a.GetTerm() == b.GetTerm() && bytes.Equal(a.Data, b.Data)
}
