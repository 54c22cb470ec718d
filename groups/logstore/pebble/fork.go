package pebble

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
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
		if index := e.GetIndex(); index < l.next {
			old := l.tail[index-l.tailFirst]
			if old == e || old.GetType() == e.GetType() && old.GetTerm() == e.GetTerm() && bytes.Equal(old.Data, e.Data) {
				continue
			}
		}
		out = append(out, e)
	}
	return out, nil
}

// changedOnDisk returns the entries that differ from their counterparts in the database.
func (l *log) changedOnDisk(entries []*raftpb.Entry) (out []*raftpb.Entry, err error) {
	done, err := l.store.startRead()
	if err != nil {
		return nil, err
	}
	defer done()
	first := entries[0].GetIndex()
	it, err := l.store.db.NewIter(&pebble.IterOptions{
		LowerBound: entryKey(l.group, first), UpperBound: entryKey(l.group, first+uint64(len(entries))),
	})
	if err != nil {
		return nil, classify(err)
	}
	defer it.Close()
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		e := entries[n]
		if index := indexOf(it.Key()); index != e.GetIndex() {
			return nil, fmt.Errorf("%w: entries %d to %d are missing", logstore.ErrCorrupt, e.GetIndex(), index-1)
		}
		v, err := it.ValueAndErr()
		if err != nil {
			return nil, classify(err)
		}
		if !entryEqual(v, e) {
			out = append(out, e)
		}
		n++
	}
	if err := it.Error(); err != nil {
		return nil, classify(err)
	}
	if n < len(entries) {
		return nil, fmt.Errorf("%w: entries from %d on are missing", logstore.ErrCorrupt, entries[n].GetIndex())
	}
	return out, nil
}

// entryEqual reports whether v is the encoding of e.
func entryEqual(v []byte, e *raftpb.Entry) bool {
	return len(v) == entryHeaderSize+len(e.Data) && v[0] == byte(e.GetType()) && binary.BigEndian.Uint64(v[1:]) == e.GetTerm() &&
		bytes.Equal(v[entryHeaderSize:], e.Data)
}
