package logstore

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/id"
)

// Memory returns a store that keeps logs and images in memory. The contents of a log are lost when it is closed.
func Memory() Store { return memoryStore{} }

type memoryStore struct{}

func (memoryStore) Open(id.ID, func(uint64, error)) (Log, error) {
	l := &memoryLog{state: new(raftpb.HardState), base: new(raftpb.SnapshotMetadata)}
	l.entries.reset(1)
	return l, nil
}

func (memoryStore) Durable() bool         { return false }
func (memoryStore) Claim(id.PeerID) error { return nil }
func (memoryStore) Close() error          { return nil }

// memoryLog implements Log in memory. Every batch is safe as soon as it is submitted.
type memoryLog struct {
	state *raftpb.HardState
	// base is the position before the first entry.
	base    *raftpb.SnapshotMetadata
	entries segments
	record  []byte
	schema  []byte
	// seq is the sequence number of the last batch.
	seq    uint64
	images memoryImages
}

func (l *memoryLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	members := l.base.ConfState
	if members == nil {
		members = new(raftpb.ConfState)
	}
	return l.state, members, nil
}

func (l *memoryLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo < l.entries.first {
		return nil, raft.ErrCompacted
	}
	if hi > l.entries.next || lo > hi {
		return nil, raft.ErrUnavailable
	}
	return l.entries.slice(lo, hi, maxSize), nil
}

func (l *memoryLog) Term(i uint64) (uint64, error) {
	switch base := l.base.GetIndex(); {
	case i < base:
		return 0, raft.ErrCompacted
	case i == base:
		return l.base.GetTerm(), nil
	case i >= l.entries.next:
		return 0, raft.ErrUnavailable
	default:
		return l.entries.at(i).GetTerm(), nil
	}
}

func (l *memoryLog) LastIndex() (uint64, error) { return l.entries.next - 1, nil }

func (l *memoryLog) FirstIndex() (uint64, error) { return l.entries.first, nil }

// Snapshot never returns a snapshot, because the engine manages the images itself.
func (l *memoryLog) Snapshot() (*raftpb.Snapshot, error) {
	return nil, raft.ErrSnapshotTemporarilyUnavailable
}

func (l *memoryLog) Submit(b Batch) (seq uint64, safe bool, err error) {
	if b.Begin != nil {
		l.base = b.Begin
		l.entries.reset(b.Begin.GetIndex() + 1)
	}
	if b.State != nil {
		l.state = b.State
	}
	if b.Record != nil {
		l.record = b.Record
	}
	if b.Schema != nil {
		l.schema = b.Schema
	}
	if len(b.Entries) > 0 {
		at := b.Entries[0].GetIndex()
		if at < l.entries.first || at > l.entries.next {
			return 0, false, fmt.Errorf("logstore: cannot append at index %d to a log with entries %d to %d", at, l.entries.first, l.entries.next-1)
		}
		l.entries.truncate(at)
		l.entries.append(b.Entries)
	}
	l.seq++
	return l.seq, true, nil
}

func (l *memoryLog) Compact(upTo uint64) error {
	if upTo < l.entries.first {
		return nil
	}
	term, err := l.Term(upTo)
	if err != nil {
		return fmt.Errorf("logstore: compact a log with entries %d to %d at index %d: %w", l.entries.first, l.entries.next-1, upTo, err)
	}
	l.base = &raftpb.SnapshotMetadata{Index: &upTo, Term: &term, ConfState: l.base.ConfState}
	l.entries.compact(upTo)
	return nil
}

func (l *memoryLog) Size() int64 { return l.entries.bytes }

func (l *memoryLog) SizeFrom(index uint64) int64 { return l.entries.sizeFrom(index) }

func (l *memoryLog) Images() Images { return &l.images }
func (l *memoryLog) Record() []byte { return l.record }
func (l *memoryLog) Schema() []byte { return l.schema }
func (l *memoryLog) Close() error   { return nil }
