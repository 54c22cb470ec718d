package collections

import "sync/atomic"

// entryBuffer holds one decoded key and value. Its only implementation is *entryBufferOf[K, V].
type entryBuffer interface {
	pointers() (key, value any)
	clear()
}

// entryBufferOf is an entryBuffer for one pair of types. It is also the query that looks up the value of its key.
type entryBufferOf[K comparable, V any] struct {
	lookup
	key   K
	value V
	prev  V // receives the previous value in a Put
}

func (s *entryBufferOf[K, V]) pointers() (key, value any) { return &s.key, &s.value }

func (s *entryBufferOf[K, V]) clear() { s.key, s.value = *new(K), *new(V) }

// lookup is the untyped state of a read by key.
type lookup struct {
	types any   // the *types that decode the row; see core
	query query // the enclosing entryBuffer

	found   bool
	expires int64 // Unix nanoseconds; zero means never
	// rowCount is the number of rows in the table if the lookup found no index, and zero otherwise.
	rowCount int
	// large is set with rowCount if the table is too large for an index of all rows.
	large bool
}

// query is a read of the local state machine. It stores its own result.
type query interface{ run(*queryTarget) }

// queryTarget is the part of a state machine that the generic code sees.
type queryTarget struct {
	// indexMaps holds the maps of the complete indexes.
	indexMaps atomic.Pointer[[]indexMap]
	// stateMachine is a *stateMachine. A concrete type would make more types reachable from generic code; see core.
	stateMachine any
}

// run implements query. It uses an index with matching types if there is one, and the encoded rows otherwise.
func (s *entryBufferOf[K, V]) run(t *queryTarget) {
	if all := t.indexMaps.Load(); all != nil {
		for _, x := range *all {
			if x, ok := x.(*indexMapOf[K, V]); ok {
				s.value, s.found = x.entries[s.key]
				if !s.found && x.hotOnly {
					break
				}
				if len(x.expiries) > 0 {
					s.expires = x.expiries[s.key]
				}
				return
			}
		}
	}
	t.lookupRow(&s.lookup)
}

// indexMap holds the decoded values of a table by key. Its only implementation is *indexMapOf[K, V].
type indexMap interface {
	has(entryBuffer) bool
	set(s entryBuffer, expires int64)
	remove(entryBuffer)
	clear()
}

type indexMapOf[K comparable, V any] struct {
	entries  map[K]V
	expiries map[K]int64 // Unix nanoseconds; only for entries that expire
	hotOnly  bool        // a key that is missing here may exist in the table
}

func (x *indexMapOf[K, V]) has(in entryBuffer) bool {
	_, ok := x.entries[in.(*entryBufferOf[K, V]).key]
	return ok
}

func (x *indexMapOf[K, V]) set(in entryBuffer, expires int64) {
	s := in.(*entryBufferOf[K, V])
	x.entries[s.key] = s.value
	if expires != 0 {
		if x.expiries == nil {
			x.expiries = make(map[K]int64)
		}
		x.expiries[s.key] = expires
	} else if len(x.expiries) > 0 {
		delete(x.expiries, s.key)
	}
}

func (x *indexMapOf[K, V]) remove(in entryBuffer) {
	s := in.(*entryBufferOf[K, V])
	delete(x.entries, s.key)
	delete(x.expiries, s.key)
}

func (x *indexMapOf[K, V]) clear() {
	clear(x.entries)
	clear(x.expiries)
}
