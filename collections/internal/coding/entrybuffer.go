package coding

import "sync/atomic"

// EntryBuffer holds one decoded key and value. Its only implementation is *EntryBufferOf[K, V].
type EntryBuffer interface {
	Pointers() (key, value any)
	Clear()
}

// EntryBufferOf is an EntryBuffer for one pair of types. It is also the query that looks up the value of its key.
type EntryBufferOf[K comparable, V any] struct {
	Lookup
	Key   K
	Value V
	Prev  V // receives the previous value in a Put
}

func (s *EntryBufferOf[K, V]) Pointers() (key, value any) { return &s.Key, &s.Value }

func (s *EntryBufferOf[K, V]) Clear() { s.Key, s.Value = *new(K), *new(V) }

// Lookup is the untyped state of a read by key.
type Lookup struct {
	Types *Types
	Query Query // the enclosing EntryBuffer
	// KeyOnly is set if the caller does not need the value.
	KeyOnly bool

	Found   bool
	Expires int64 // Unix nanoseconds; zero means never
	// Encoded is set instead of the value of the EntryBuffer if the lookup has found the key in an index of encoded values.
	Encoded EncodedValue
	// RowCount is the number of rows in the table if the lookup found no index, and zero otherwise.
	RowCount int
	// Large is set with RowCount if the table is so large that reads first get an index of the hot keys. Fits is set if an
	// index of all rows is within the limit. Both hold for a large table whose values share their memory with the index.
	Large, Fits bool
}

// EncodedValue is a stored value and its type string.
type EncodedValue struct{ Type, Data string }

// Query is a read of the local state machine. It stores its own result.
type Query interface{ Run(*QueryTarget) }

// QueryTarget is the part of a state machine that the generic code sees.
type QueryTarget struct {
	// IndexMaps holds the maps of the complete indexes.
	IndexMaps atomic.Pointer[[]IndexMap]
	// StateMachine serves a lookup from the encoded rows. A concrete type would make the replica reachable from generic code.
	StateMachine rowFinder
}

// rowFinder serves a lookup without an index.
type rowFinder interface{ FindRow(*Lookup) }

// Run implements Query. It uses an index with matching types if there is one, and the encoded rows otherwise.
func (s *EntryBufferOf[K, V]) Run(t *QueryTarget) {
	if all := t.IndexMaps.Load(); all != nil {
		for _, x := range *all {
			if x, ok := x.(*IndexMapOf[K, V]); ok && (x.encoded != nil) == s.Types.DecodesEachRead {
				if x.encoded != nil {
					s.Encoded, s.Found = x.encoded[s.Key]
				} else {
					s.Value, s.Found = x.Entries[s.Key]
				}
				if !s.Found && x.hotOnly {
					break
				}
				if len(x.expiries) > 0 {
					s.Expires = x.expiries[s.Key]
				}
				return
			}
		}
	}
	t.StateMachine.FindRow(&s.Lookup)
}

// IndexMap holds the values of a table by key. Its only implementation is *IndexMapOf[K, V].
type IndexMap interface {
	Has(EntryBuffer) bool
	Set(s EntryBuffer, encoded EncodedValue, expires int64)
	Remove(EntryBuffer)
	Clear()
}

// IndexMapOf is the IndexMap for one pair of types. Either Entries or encoded is nil; see Types.DecodesEachRead.
type IndexMapOf[K comparable, V any] struct {
	Entries  map[K]V
	encoded  map[K]EncodedValue
	expiries map[K]int64 // Unix nanoseconds; only for entries that expire
	hotOnly  bool        // a key that is missing here may exist in the table
}

func (x *IndexMapOf[K, V]) Has(in EntryBuffer) bool {
	s := in.(*EntryBufferOf[K, V])
	_, decoded := x.Entries[s.Key]
	_, encoded := x.encoded[s.Key]
	return decoded || encoded
}

func (x *IndexMapOf[K, V]) Set(in EntryBuffer, encoded EncodedValue, expires int64) {
	s := in.(*EntryBufferOf[K, V])
	if x.encoded != nil {
		x.encoded[s.Key] = encoded
	} else {
		x.Entries[s.Key] = s.Value
	}
	if expires != 0 {
		if x.expiries == nil {
			x.expiries = make(map[K]int64)
		}
		x.expiries[s.Key] = expires
	} else if len(x.expiries) > 0 {
		delete(x.expiries, s.Key)
	}
}

func (x *IndexMapOf[K, V]) Remove(in EntryBuffer) {
	s := in.(*EntryBufferOf[K, V])
	delete(x.Entries, s.Key)
	delete(x.encoded, s.Key)
	delete(x.expiries, s.Key)
}

func (x *IndexMapOf[K, V]) Clear() {
	clear(x.Entries)
	clear(x.encoded)
	clear(x.expiries)
}
