package collections

import "sync/atomic"

// slot holds one decoded key and value. Its only implementation is *slotOf[K, V].
type slot interface {
	pointers() (key, value any)
	clear()
}

// slotOf is a slot for one pair of types. It is also the query that looks up the value of its key.
type slotOf[K comparable, V any] struct {
	ask
	key   K
	value V
	was   V // receives the previous value in a Put
}

func (s *slotOf[K, V]) pointers() (key, value any) { return &s.key, &s.value }

func (s *slotOf[K, V]) clear() { s.key, s.value = *new(K), *new(V) }

// lookup is the untyped state of a read by key.
type ask struct {
	of core
	in question // the enclosing slot

	has     bool
	expires int64 // Unix nanoseconds; zero means never
	// rowCount is the number of rows in the table if the lookup found no index, and zero otherwise.
	rows int
}

// query is a read of the local state machine. It stores its own result.
type question interface{ answer(*tables) }

// queryTarget is the part of a state machine that the generic code sees.
type tables struct {
	// indexMaps holds the maps of the complete indexes.
	all atomic.Pointer[[]values]
	// stateMachine is a *stateMachine. A concrete type would make more types reachable from generic code; see core.
	machine any
}

// run implements query. It uses an index with matching types if there is one, and the encoded rows otherwise.
func (s *slotOf[K, V]) answer(t *tables) {
	if all := t.all.Load(); all != nil {
		for _, x := range *all {
			if x, ok := x.(*valuesOf[K, V]); ok {
				s.value, s.has = x.all[s.key]
				if len(x.due) > 0 {
					s.expires = x.due[s.key]
				}
				return
			}
		}
	}
	t.find(&s.ask)
}

// indexMap holds the decoded values of a table by key. Its only implementation is *indexMapOf[K, V].
type values interface {
	set(s slot, expires int64)
	remove(slot)
	clear()
}

type valuesOf[K comparable, V any] struct {
	all map[K]V
	due map[K]int64 // Unix nanoseconds; only for entries that expire
}

func (x *valuesOf[K, V]) set(in slot, expires int64) {
	s := in.(*slotOf[K, V])
	x.all[s.key] = s.value
	if expires != 0 {
		if x.due == nil {
			x.due = make(map[K]int64)
		}
		x.due[s.key] = expires
	} else if len(x.due) > 0 {
		delete(x.due, s.key)
	}
}

func (x *valuesOf[K, V]) remove(in slot) {
	s := in.(*slotOf[K, V])
	delete(x.all, s.key)
	delete(x.due, s.key)
}

func (x *valuesOf[K, V]) clear() {
	clear(x.all)
	clear(x.due)
}
