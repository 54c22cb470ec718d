package pebble

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// log implements logstore.Log for one group. It caches its most recent entries in memory, including all entries that
// are not yet written. Raft mostly reads entries that were just appended, so normal operation does not read from the
// database.
type log struct {
	store  *store
	group  id.ID
	notify func(uint64, error)
	images *images

	// safeSeq is the sequence number of the last batch that is synced.
	safeSeq atomic.Uint64
	// writtenSeq is the highest sequence number in the current commit. It is owned by the writer goroutine, which uses
	// it to notify the log only once for each commit.
	writtenSeq uint64

	// notifyMu is held while notify is called.
	notifyMu sync.Mutex
	// closed is guarded by notifyMu. Only the group's goroutine writes it, so that goroutine may read it without the
	// mutex.
	closed bool

	// The remaining fields are owned by the group's goroutine, which calls all methods except report.

	// base is the position before the first entry.
	base  *raftpb.SnapshotMetadata
	state *raftpb.HardState
	// stateDirty is true if state has a commit index that has not been queued for writing.
	stateDirty bool
	record     []byte
	schema     []byte
	// next is the index after the last entry.
	next uint64
	// sizes tracks the sizes of all entries.
	sizes sizes
	// seq is the sequence number of the last submitted batch.
	seq uint64
	// tail caches the entries from tailFirst to the end of the log.
	tail []*raftpb.Entry
	// tailFirst is the index of tail[0].
	tailFirst uint64
	// tailBytes is the size of tail.
	tailBytes int
	// tailShare is the limit for tailBytes that LimitCache has set, or zero.
	tailShare int
	// pending holds the batches that are not yet known to be written, oldest first.
	pending []pendingBatch
	// writtenIndex is the index of the last entry that is known to be in the database.
	writtenIndex uint64
	// purgeIndex is the argument of Purge until the log is compacted that far, and otherwise zero.
	purgeIndex uint64
}

// pendingBatch is a batch in flight. Once the batch seq is written, so are all entries up to the index last.
type pendingBatch struct{ seq, last uint64 }

// Open implements logstore.Store.
func (s *store) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.addLog(group, notify)
	if err != nil {
		return nil, err
	}
	err = l.load()
	if p := s.failure.Load(); p != nil {
		err = *p
	}
	if err != nil {
		s.removeLog(l)
		return nil, fmt.Errorf("pebble: log of group %s: %w", group.Short(), err)
	}
	return l, nil
}

var _ logstore.Eraser = (*store)(nil)

// EraseLog implements logstore.Eraser.
func (s *store) EraseLog(group id.ID) error {
	l, err := s.addLog(group, func(uint64, error) {})
	if err != nil {
		return err
	}
	b := logstore.Forget()
	return s.finishLog(&job{log: l, clear: true, base: b.Begin, state: b.State, record: b.Record, schema: []byte{}, purgeEnd: entriesEnd(group)})
}

// addLog returns the log of a group without loading it, and registers it as open.
func (s *store) addLog(group id.ID, notify func(uint64, error)) (*log, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closing:
		return nil, logstore.ErrClosed
	case s.open[group] != nil:
		return nil, fmt.Errorf("%w: group %s", logstore.ErrOpen, group.Short())
	}
	l := &log{store: s, group: group, notify: notify, images: newImages(s, group)}
	s.open[group] = l
	return l, nil
}

// finishLog writes the last job of a log, and then allows the log to be opened again. If the store is waiting for space, it
// returns earlier, and the log stays registered until the job is written.
func (s *store) finishLog(j *job) error {
	err := s.writeSync(j) // Jobs are written in order, so this waits for all earlier batches.
	j.log.notifyMu.Lock()
	j.log.closed = true
	j.log.notifyMu.Unlock()
	if !errors.Is(err, errWaitingForSpace) {
		s.removeLog(j.log)
		return err
	}
	s.wg.Go(func() {
		select {
		case <-j.done:
		case <-s.failed:
		}
		s.removeLog(j.log)
	})
	return err
}

func (s *store) removeLog(l *log) {
	s.mu.Lock()
	delete(s.open, l.group)
	s.mu.Unlock()
}

// load reads the log from the database and verifies that it has no gaps.
func (l *log) load() error {
	get := func(field byte) (v []byte, err error) { return l.store.get(fieldKey(l.group, field)) }
	v, err := get(recordField)
	if err != nil {
		return err
	}
	l.record = v
	if l.schema, err = get(schemaField); err != nil {
		return err
	}
	l.base = new(raftpb.SnapshotMetadata)
	if v, err = get(baseField); err != nil {
		return err
	}
	if v != nil {
		if l.base, err = decodeBase(v); err != nil {
			return err
		}
	}
	l.state = new(raftpb.HardState)
	if v, err = get(stateField); err != nil {
		return err
	}
	if v != nil {
		if l.state, err = decodeState(v); err != nil {
			return err
		}
	}
	return l.scan()
}

// scan reads every entry once, which verifies the checksums, and fills the tail.
func (l *log) scan() error {
	first := l.base.GetIndex() + 1
	r, err := l.store.readEntries(first, entryKey(l.group, 0), entriesEnd(l.group))
	if err != nil {
		return err
	}
	defer r.close()
	l.next, l.tailFirst = first, first
	for {
		stored, err := r.advance()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		e, err := r.load(stored)
		if err != nil {
			return err
		}
		l.next++
		l.sizes.add(stored.index, stored.size())
		l.tail = append(l.tail, e)
		l.tailBytes += stored.size()
		l.writtenIndex = stored.index
		l.trimTail()
	}
	if l.state.GetCommit() >= l.next {
		return fmt.Errorf("%w: the commit index is %d, but the last entry is %d", logstore.ErrCorrupt, l.state.GetCommit(), l.next-1)
	}
	return nil
}

// InitialState implements raft.Storage.
func (l *log) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	members := l.base.ConfState
	if members == nil {
		members = new(raftpb.ConfState)
	}
	return l.state, members, nil
}

// FirstIndex implements raft.Storage.
func (l *log) FirstIndex() (uint64, error) { return l.base.GetIndex() + 1, nil }

// LastIndex implements raft.Storage.
func (l *log) LastIndex() (uint64, error) { return l.next - 1, nil }

// Snapshot implements raft.Storage. It never returns a snapshot, because the engine manages the images itself.
func (l *log) Snapshot() (*raftpb.Snapshot, error) {
	return nil, raft.ErrSnapshotTemporarilyUnavailable
}

// Term implements raft.Storage.
func (l *log) Term(i uint64) (uint64, error) {
	switch {
	case i < l.base.GetIndex():
		return 0, raft.ErrCompacted
	case i == l.base.GetIndex():
		return l.base.GetTerm(), nil
	case i >= l.next:
		return 0, raft.ErrUnavailable
	case i >= l.tailFirst:
		return l.tail[i-l.tailFirst].GetTerm(), nil
	}
	v, err := l.store.get(entryKey(l.group, i))
	if err == nil && v == nil {
		err = fmt.Errorf("%w: entry %d is missing", logstore.ErrCorrupt, i)
	}
	if err != nil {
		return 0, l.failRead(err)
	}
	e, err := parseEntry(i, v)
	return e.term, err
}

// Entries implements raft.Storage.
func (l *log) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= l.base.GetIndex() {
		return nil, raft.ErrCompacted
	}
	if hi > l.next || lo > hi {
		return nil, raft.ErrUnavailable
	}
	if lo >= l.tailFirst {
		part := l.tail[lo-l.tailFirst : hi-l.tailFirst]
		part = part[:countFitting(part, 0, maxSize)]
		return part[:len(part):len(part)], nil
	}
	out, size, err := l.read(lo, min(hi, l.tailFirst), maxSize)
	if err != nil {
		return nil, l.failRead(err)
	}
	if hi > l.tailFirst && lo+uint64(len(out)) == l.tailFirst {
		part := l.tail[:hi-l.tailFirst]
		out = append(out, part[:countFitting(part, size, maxSize)]...)
	}
	return out, nil
}

// countFitting returns how many entries fit into maxSize bytes, of which used bytes are already taken. If used is zero,
// the first entry always fits.
func countFitting(entries []*raftpb.Entry, used, maxSize uint64) int {
	for n, e := range entries {
		used += entryHeaderSize + uint64(len(e.Data))
		if used > maxSize && (n > 0 || used > entryHeaderSize+uint64(len(e.Data))) {
			return n
		}
	}
	return len(entries)
}

// read reads the entries in [lo, hi) from the database, limited to maxSize bytes.
func (l *log) read(lo, hi, maxSize uint64) (out []*raftpb.Entry, size uint64, err error) {
	r, err := l.store.readEntries(lo, entryKey(l.group, lo), entryKey(l.group, hi))
	if err != nil {
		return nil, 0, err
	}
	defer r.close()
	for range hi - lo {
		stored, err := r.advanceBefore(hi)
		if err != nil {
			return nil, 0, err
		}
		size += uint64(stored.size())
		if size > maxSize && len(out) > 0 {
			return out, maxSize, nil
		}
		e, err := r.load(stored)
		if err != nil {
			return nil, 0, err
		}
		out = append(out, e)
	}
	return out, size, nil
}

// failRead fails the store after a read error and returns err. The group cannot continue, and other groups would fail
// as well.
func (l *log) failRead(err error) error {
	if errors.Is(err, logstore.ErrClosed) {
		return err
	}
	l.store.fail(fmt.Errorf("read the log of group %s: %w", l.group.Short(), err))
	return err
}

// Submit implements logstore.Log.
func (l *log) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	if l.closed {
		return 0, false, logstore.ErrClosed
	}
	if p := l.store.failure.Load(); p != nil {
		return 0, false, *p
	}
	l.advanceWritten()
	j := &job{log: l, base: b.Begin, clear: b.Begin != nil, record: b.Record, schema: b.Schema, entries: b.Entries}
	if l.keepsBase(&b) {
		if j.entries, err = l.changedEntries(b.Entries); err != nil {
			return 0, false, err
		}
		j.clear = false
	}
	oldNext := l.next
	if b.Begin != nil {
		j.wasEmpty = l.next == l.base.GetIndex()+1
		if j.clear && (l.next > 1 || l.purgeIndex != 0) { // The files may also hold entries that were compacted.
			j.purgeEnd, l.purgeIndex = entriesEnd(l.group), 0
		}
		l.base = b.Begin
		l.next, l.tailFirst = b.Begin.GetIndex()+1, b.Begin.GetIndex()+1
		l.tail, l.tailBytes, l.sizes = nil, 0, sizes{}
		l.invalidateFrom(l.next)
	}
	if len(b.Entries) > 0 {
		if j.deleted, err = l.append(b.Entries); err != nil {
			return 0, false, err
		}
	}
	if b.Begin != nil && !j.clear {
		j.deleted = span{l.next, oldNext}
	}
	if b.Begin == nil && len(b.Entries) > 0 && b.Entries[0].GetIndex() < oldNext {
		j.replacedFrom = b.Entries[0].GetIndex()
	} else if j.deleted.from < j.deleted.to {
		j.replacedFrom = j.deleted.from
	}
	commitOnly := b.Begin == nil && b.Record == nil && b.Schema == nil && len(b.Entries) == 0
	if b.State != nil {
		commitOnly = commitOnly && b.State.GetTerm() == l.state.GetTerm() && b.State.GetVote() == l.state.GetVote()
		l.state = b.State
	}
	if b.Record != nil {
		l.record = b.Record
	}
	if b.Schema != nil {
		l.schema = b.Schema
	}
	l.seq++
	if commitOnly {
		l.stateDirty = l.stateDirty || b.State != nil
		return l.seq, true, nil
	}
	j.state, l.stateDirty = l.state, false
	j.seq = l.seq
	l.pending = append(l.pending, pendingBatch{l.seq, l.next - 1})
	if !l.store.queue.put(j) {
		return 0, false, l.store.stopError()
	}
	return l.seq, false, nil
}

// append adds entries to the tail. It returns the range of old entries beyond the new end of the log, which must be
// deleted.
func (l *log) append(entries []*raftpb.Entry) (deleted span, err error) {
	at, first := entries[0].GetIndex(), l.base.GetIndex()+1
	if at < first || at > l.next {
		return deleted, fmt.Errorf("pebble: cannot append at index %d to a log with entries %d to %d", at, first, l.next-1)
	}
	if at < l.next {
		l.invalidateFrom(at)
		l.sizes.truncate(at)
		if at < l.tailFirst {
			l.tail, l.tailFirst, l.tailBytes = nil, at, 0
		} else {
			for _, e := range l.tail[at-l.tailFirst:] {
				l.tailBytes -= entryHeaderSize + len(e.Data)
			}
			n := at - l.tailFirst
			l.tail = l.tail[:n:n] // Readers may still hold the replaced entries.
		}
	}
	l.tail = append(l.tail, entries...)
	for i, e := range entries {
		l.tailBytes += entryHeaderSize + len(e.Data)
		l.sizes.add(at+uint64(i), entryHeaderSize+len(e.Data))
	}
	oldNext := l.next
	l.next = at + uint64(len(entries))
	l.trimTail()
	return span{l.next, oldNext}, nil
}

// advanceWritten removes the batches that have become safe from pending, and advances writtenIndex.
func (l *log) advanceWritten() {
	safe := l.safeSeq.Load()
	n := 0
	for ; n < len(l.pending) && l.pending[n].seq <= safe; n++ {
		l.writtenIndex = l.pending[n].last
	}
	if n > 0 {
		rest := copy(l.pending, l.pending[n:])
		l.pending = l.pending[:rest]
		l.trimTail()
	}
}

// invalidateFrom records that the database does not hold valid entries from index on.
func (l *log) invalidateFrom(index uint64) {
	l.writtenIndex = min(l.writtenIndex, index-1)
	for i := range l.pending {
		l.pending[i].last = min(l.pending[i].last, index-1)
	}
}

// trimTail shrinks the tail to half of its limit once it exceeds the limit. It keeps entries that are not yet written.
func (l *log) trimTail() {
	limit := cmp.Or(l.tailShare, l.store.maxTailBytes)
	if l.tailBytes <= limit {
		return
	}
	n := 0
	for n < len(l.tail)-1 && l.tailBytes > limit/2 && l.tailFirst+uint64(n) <= l.writtenIndex {
		l.tailBytes -= entryHeaderSize + len(l.tail[n].Data)
		n++
	}
	if n > 0 {
		l.tail = append(make([]*raftpb.Entry, 0, 2*(len(l.tail)-n)), l.tail[n:]...)
		l.tailFirst += uint64(n)
	}
}

// Compact implements logstore.Log. Pebble reclaims the disk space a few seconds later.
func (l *log) Compact(upTo uint64) error {
	first := l.base.GetIndex() + 1
	if upTo < first {
		return nil
	}
	if l.closed {
		return logstore.ErrClosed
	}
	term, err := l.Term(upTo)
	if err != nil {
		return fmt.Errorf("pebble: compact a log with entries %d to %d at index %d: %w", first, l.next-1, upTo, err)
	}
	l.advanceWritten()
	l.sizes.compact(upTo)
	l.base = &raftpb.SnapshotMetadata{Index: &upTo, Term: &term, ConfState: l.base.ConfState}
	if upTo >= l.tailFirst {
		n := upTo + 1 - l.tailFirst
		for _, e := range l.tail[:n] {
			l.tailBytes -= entryHeaderSize + len(e.Data)
		}
		l.tail = append([]*raftpb.Entry(nil), l.tail[n:]...)
		l.tailFirst = upTo + 1
	}
	if !l.store.queue.put(&job{log: l, base: l.base, deleted: span{0, upTo + 1}, state: l.state, purgeEnd: l.takePurge()}) {
		return l.store.stopError()
	}
	l.stateDirty = false
	return nil
}

// Size implements logstore.Log.
func (l *log) Size() int64 { return l.sizes.total }

// SizeFrom implements logstore.Sizer.
func (l *log) SizeFrom(index uint64) int64 { return l.sizes.from(index) }

// Images implements logstore.Log.
func (l *log) Images() logstore.Images { return l.images }

// Record implements logstore.Log.
func (l *log) Record() []byte { return l.record }

// Schema implements logstore.Log.
func (l *log) Schema() []byte { return l.schema }

// report calls notify, unless the log is closed.
func (l *log) report(seq uint64, err error) {
	if err == nil {
		l.safeSeq.Store(seq)
	}
	l.notifyMu.Lock()
	defer l.notifyMu.Unlock()
	if !l.closed {
		l.notify(seq, err)
	}
}

// Close implements logstore.Log.
func (l *log) Close() error {
	if l.closed {
		return nil
	}
	j := &job{log: l}
	if l.stateDirty {
		j.state = l.state
	}
	return l.store.finishLog(j)
}
