package codec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"reflect"
	"slices"
	"unsafe"
)

// mapScratch is the scratch space for encoding or decoding a map.
type mapScratch struct {
	iter              reflect.MapIter
	table, key, value variable
	entries           []mapEntry
	sorted            []byte
}

// variable is an addressable value that is reset to zero between uses.
type variable struct {
	reflect.Value
	p unsafe.Pointer
}

func newVariable(t reflect.Type) variable {
	v := reflect.New(t)
	return variable{v.Elem(), v.UnsafePointer()}
}

// mapEntry holds the offsets of an encoded map entry in the output.
type mapEntry struct{ key, value, end int }

// maxScratchBytes is the size of the largest scratch buffer that is returned to a pool.
const maxScratchBytes = 64 << 10

func (s *shape) mapScratch() *mapScratch {
	if m, ok := s.scratch.Get().(*mapScratch); ok {
		return m
	}
	return &mapScratch{table: newVariable(s.typ), key: newVariable(s.key.typ), value: newVariable(s.elem.typ)}
}

func (s *shape) release(m *mapScratch) {
	m.iter.Reset(reflect.Value{})
	m.table.SetZero()
	m.key.SetZero()
	m.value.SetZero()
	if cap(m.sorted) > maxScratchBytes || cap(m.entries) > maxScratchBytes/int(unsafe.Sizeof(mapEntry{})) {
		m.sorted, m.entries = nil, nil
	}
	s.scratch.Put(m)
}

// appendMap encodes the entries in iteration order and then sorts them by their encoded keys.
func appendMap(dst []byte, s *shape, p unsafe.Pointer, depth int) (_ []byte, err error) {
	// A map is a pointer. Storing it in a pooled reflect.Value is faster than creating a new Value.
	table := *(*unsafe.Pointer)(p)
	if table == nil {
		return append(dst, 0), nil
	}
	m := s.mapScratch()
	defer s.release(m)
	*(*unsafe.Pointer)(m.table.p) = table
	m.entries = m.entries[:0]
	dst = appendUvarint(dst, uint64(m.table.Len()))
	if m.table.Len() == 0 {
		return dst, nil
	}
	for m.iter.Reset(m.table.Value); m.iter.Next(); {
		m.key.SetIterKey(&m.iter)
		m.value.SetIterValue(&m.iter)
		e := mapEntry{key: len(dst)}
		if dst, err = appendSteps(dst, s.key.steps, m.key.p, depth); err != nil {
			return dst, err
		}
		e.value = len(dst)
		if dst, err = appendSteps(dst, s.elem.steps, m.value.p, depth); err != nil {
			return dst, err
		}
		e.end = len(dst)
		m.entries = append(m.entries, e)
	}
	return m.sort(dst)
}

// sort sorts the entries, which form the end of dst, by their encoded keys.
func (m *mapScratch) sort(dst []byte) ([]byte, error) {
	start, inOrder := m.entries[0].key, true
	for i := 1; i < len(m.entries) && inOrder; i++ {
		inOrder = compareKeys(dst, m.entries[i-1], m.entries[i]) < 0
	}
	if inOrder {
		return dst, nil
	}
	sortEntries(dst, m.entries)
	m.sorted = slices.Grow(m.sorted[:0], len(dst)-start)
	for i, e := range m.entries {
		if i > 0 && compareKeys(dst, m.entries[i-1], e) == 0 {
			return dst, errDuplicateKey // Binary methods gave two keys the same encoding.
		}
		m.sorted = append(m.sorted, dst[e.key:e.end]...)
	}
	copy(dst[start:], m.sorted)
	return dst, nil
}

// minRankedEntries is the size of a map from which ranking its keys is faster than comparing them in the buffer.
const minRankedEntries = 256

// sortEntries sorts entries by their keys in buf.
func sortEntries(buf []byte, entries []mapEntry) {
	if len(entries) < minRankedEntries {
		slices.SortFunc(entries, func(a, b mapEntry) int { return compareKeys(buf, a, b) })
		return
	}
	// Most comparisons need only the eight bytes after the common prefix. Keeping those in the entry avoids cache misses.
	common := buf[entries[0].key:entries[0].value]
	for _, e := range entries {
		for !bytes.HasPrefix(buf[e.key:e.value], common) {
			common = common[:len(common)-1]
		}
	}
	type rankedEntry struct {
		rank uint64
		mapEntry
	}
	ranked := make([]rankedEntry, len(entries))
	for i, e := range entries {
		var head [8]byte
		copy(head[:], buf[e.key+len(common):e.value])
		ranked[i] = rankedEntry{binary.BigEndian.Uint64(head[:]), e}
	}
	slices.SortFunc(ranked, func(a, b rankedEntry) int {
		if a.rank != b.rank {
			return cmp.Compare(a.rank, b.rank)
		}
		return compareKeys(buf, a.mapEntry, b.mapEntry)
	})
	for i := range ranked {
		entries[i] = ranked[i].mapEntry
	}
}

func compareKeys(buf []byte, a, b mapEntry) int {
	return bytes.Compare(buf[a.key:a.value], buf[b.key:b.value])
}

// readMap decodes a map.
func (r *reader) readMap(s *shape, p unsafe.Pointer, depth int) error {
	n, err := r.readMapLen(s)
	if err != nil {
		return err
	}
	*(*unsafe.Pointer)(p) = nil
	if n == 0 {
		return nil
	}
	table := reflect.MakeMapWithSize(s.typ, n)
	m := s.mapScratch()
	defer s.release(m)
	var last []byte
	r.reserved += n * (s.key.min + s.elem.min)
	for i := range n {
		r.reserved -= s.key.min + s.elem.min
		m.key.SetZero()
		m.value.SetZero()
		start := r.pos
		if err := r.readSteps(s.key.steps, m.key.p, depth); err != nil {
			return err
		}
		raw := r.buf[start:r.pos]
		if i > 0 && !r.anyOrder && bytes.Compare(last, raw) >= 0 {
			return errKeyOrder
		}
		last = raw
		if err := r.readSteps(s.elem.steps, m.value.p, depth); err != nil {
			return err
		}
		table.SetMapIndex(m.key.Value, m.value.Value)
	}
	if table.Len() != n {
		return errDuplicateKey
	}
	*(*unsafe.Pointer)(p) = table.UnsafePointer()
	return nil
}

// readMapLen reads the number of entries in a map of shape s.
func (r *reader) readMapLen(s *shape) (int, error) {
	n, err := r.readCount(s.key.min + s.elem.min)
	if err == nil && s.key.min == 0 && n > 1 {
		err = errDuplicateKey // A key type with an empty encoding has only one value.
	}
	return n, err
}
