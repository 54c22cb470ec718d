package parts

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
)

// part is one value of a [Set]. Either data or file is set.
type part struct {
	size int64
	refs int
	data []byte // the content until it is stored
	file *file
}

func (t *Table) releasePartLocked(p *part) {
	p.refs--
	if p.refs == 0 && p.file != nil {
		t.releaseLocked(p.file)
	}
}

// Set maps keys to parts. Its owner must call Release.
type Set struct {
	table   *Table
	origin  *Set // the set of which this set is a clone, or nil
	scratch bool // see Scratch

	parts map[uint64]*part
	size  int64 // total size of parts in bytes
	saved int64 // size at the time of the latest snapshot
}

// NewSet returns a set with the parts of a snapshot. Their files need not be stored yet; see [Set.Missing].
func (t *Table) NewSet(refs []snap.PartRef) *Set {
	s := &Set{table: t, parts: make(map[uint64]*part, len(refs))}
	for _, ref := range refs {
		s.Add(ref)
	}
	s.saved = s.size
	return s
}

// Add adds a part by its hash. Its file need not be stored yet.
func (s *Set) Add(ref snap.PartRef) {
	t := s.table
	t.mu.Lock()
	defer t.mu.Unlock()
	s.putLocked(ref.Key, &part{size: ref.Size, refs: 1, file: t.acquireLocked(ref.Hash, ref.Size)})
}

// Put adds a part with the given content, and takes ownership of data. It does not block.
func (s *Set) Put(key uint64, data []byte) {
	t := s.table
	t.mu.Lock()
	defer t.mu.Unlock()
	p := &part{size: int64(len(data)), refs: 1, data: data}
	s.putLocked(key, p)
	t.enqueueLocked(p)
}

func (s *Set) putLocked(key uint64, p *part) {
	s.deleteLocked(key)
	s.parts[key] = p
	s.size += p.size
}

// Delete removes a part, if it exists.
func (s *Set) Delete(key uint64) {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	s.deleteLocked(key)
}

func (s *Set) deleteLocked(key uint64) {
	if p := s.parts[key]; p != nil {
		delete(s.parts, key)
		s.size -= p.size
		s.table.releasePartLocked(p)
		s.table.notifyLocked()
	}
}

// Erase records that the data which the state no longer contains must be removed from the store; see [Table.TakeErasure].
func (s *Set) Erase() {
	if !s.scratch {
		s.table.erasure.Store(true)
	}
}

// Release removes all parts. It does nothing if s is nil.
func (s *Set) Release() {
	if s == nil {
		return
	}
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	for key := range s.parts {
		s.deleteLocked(key)
	}
}

// Clone returns an independent set with the same parts, or nil if s is nil.
func (s *Set) Clone() *Set {
	if s == nil {
		return nil
	}
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	for _, p := range s.parts {
		p.refs++
	}
	return &Set{table: s.table, origin: s, parts: maps.Clone(s.parts), size: s.size, saved: s.size}
}

// Scratch is like Clone, for a state machine that will be discarded. Erase has no effect on the result.
func (s *Set) Scratch() *Set {
	clone := s.Clone()
	if clone != nil {
		clone.scratch = true
	}
	return clone
}

// MarkSaved records that this clone becomes the latest snapshot of the set from which it was cloned.
func (s *Set) MarkSaved() {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	s.origin.saved = s.size
}

// maxShrinkage is the number of bytes by which a set may shrink before it needs a new snapshot.
const maxShrinkage = 64 << 20

// Shrunk reports whether the set is so much smaller than its latest snapshot that a new snapshot is worthwhile, because
// that would free the files of the deleted parts.
func (s *Set) Shrunk() bool {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	return s.saved-s.size > min(s.saved/4, maxShrinkage)
}

// Refs waits until all parts are stored, and returns them sorted by key. The set must not be modified during the call.
// A part whose file was damaged later counts as stored.
func (s *Set) Refs(ctx context.Context) ([]snap.PartRef, error) {
	t := s.table
	t.mu.Lock()
	defer t.mu.Unlock()
	var refs []snap.PartRef
	for _, key := range slices.Sorted(maps.Keys(s.parts)) {
		p := s.parts[key]
		if err := t.awaitLocked(ctx, func() bool { return p.file != nil }); err != nil {
			return nil, err
		}
		refs = append(refs, snap.PartRef{Key: key, Size: p.size, Hash: p.file.hash})
	}
	return refs, nil
}

// Missing returns one part for each file that is not intact, in descending order of keys.
func (s *Set) Missing() (refs []snap.PartRef) {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	seen := make(map[id.ID]bool)
	for key, p := range s.parts {
		if f := p.file; f != nil && !f.intact && !seen[f.hash] {
			seen[f.hash] = true
			refs = append(refs, snap.PartRef{Key: key, Size: p.size, Hash: f.hash})
		}
	}
	slices.SortFunc(refs, func(a, b snap.PartRef) int { return cmp.Compare(b.Key, a.Key) })
	return refs
}

// Repair starts fetching the files that are not stored. It is called for the set of a snapshot from an earlier run.
func (s *Set) Repair() {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	for _, p := range s.parts {
		if p.file != nil && !p.file.intact {
			s.table.markDamagedLocked(p.file)
		}
	}
}
