package collections

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// index caches the decoded values of a table by key, which makes reads almost as fast as reads of a Go map. It is built
// in the background after repeated reads by key, so nodes that only write or watch have no index.
type index struct {
	types *types
	// complete is set once the index contains all rows.
	whole atomic.Bool
	// backlog collects the changes that are applied while the index is being built.
	behind []replica.Change
	values values
	// scratch holds the row that is being decoded.
	next slot
}

// indexes returns all indexes, including those that are being built.
func (m *machine) indexes() []*index {
	if all := m.indexed.Load(); all != nil {
		return *all
	}
	return nil
}

// setIndexes replaces the indexes with the result of change, and publishes the complete indexes to readers.
func (m *machine) setIndexes(change func([]*index) []*index) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := change(slices.Clone(m.indexes()))
	m.indexed.Store(&all)
	var whole []values
	for _, x := range all {
		if x.whole.Load() {
			whole = append(whole, x.values)
		}
	}
	m.tables.all.Store(&whole)
}

func (m *machine) dropIndex(is func(*index) bool) {
	m.setIndexes(func(all []*index) []*index { return slices.DeleteFunc(all, is) })
}

// updateIndexes applies a change to all indexes.
func (m *machine) note(c *replica.Change) {
	for _, x := range m.indexes() {
		if x.whole.Load() {
			x.apply(m.data.Schema(), c)
		} else {
			x.behind = append(x.behind, *c)
		}
	}
}

// apply applies a change to the index. It skips keys and values that cannot be decoded; the handles report the type
// mismatch.
func (x *index) apply(s *replica.Schema, c *replica.Change) {
	if c.What == replica.WasCleared {
		x.values.clear()
		return
	}
	key, value := x.next.pointers()
	if x.types.keyOf(c.Key, key) == nil {
		if c.What == replica.WasPut && x.types.valueAs(s.Type(c.New.Type), c.New.Data, value) == nil {
			x.values.set(x.next, c.Expires)
		} else {
			x.values.remove(x.next)
		}
	}
	x.next.clear()
}

// lookupRow serves a lookup from the encoded rows, without an index.
func (t *tables) find(a *ask) {
	m := t.machine.(*machine)
	a.has, a.expires = m.find(a.of.(*collection).types, a.in.(slot))
	a.rows = m.data.Len()
}

// lookupRow finds the row for the key in a slot and decodes its value into the slot.
func (m *machine) find(t *types, s slot) (has bool, expires int64) {
	key, value := s.pointers()
	k, err := t.keyText(key)
	if err != nil {
		return false, 0
	}
	row, has := m.data.Table().Get(k)
	return has && t.valueAs(m.data.Schema().Type(row.Value.Type), row.Value.Data, value) == nil, row.Expires
}

// get implements core.
func (c *collection) get(a *ask) bool {
	if c.txn != nil {
		return c.getWithin(c.txn, a.in.(slot))
	}
	a.has, a.expires, a.rows = false, 0, 0
	_, _ = c.group.Query(context.Background(), a.in, groups.Weak)
	if a.rows > 0 {
		c.missed(a.rows)
	}
	return a.has && (a.expires == 0 || a.expires > c.now())
}

// indexMissRatio determines when an index is built: after more than rows/indexMissRatio reads without an index.
const indexPart = 16

// recordIndexMiss counts a read by key that found no index, and starts building the index after enough misses. [JSON]
// handles have no index, because different JSON strings can denote the same key.
func (c *collection) missed(rows int) {
	t := c.types
	if t.json || t.misses.Add(1) <= int64(rows/indexPart) || !t.indexing.CompareAndSwap(false, true) {
		return
	}
	if !c.background(c.makeIndex) {
		t.indexing.Store(false)
	}
}

// buildIndex builds the index from a snapshot of the rows, while reads and writes continue.
func (c *collection) makeIndex() {
	defer c.types.indexing.Store(false)
	c.types.misses.Store(0)
	x := &index{types: c.types}
	var of *machine
	var rows *replica.Frozen
	c.see(func(m *machine) {
		of, rows = m, m.freeze()
		m.setIndexes(func(all []*index) []*index { return append(all, x) })
	})
	if of == nil {
		return // the handle is closed
	}
	defer func() {
		if !x.whole.Load() {
			of.dropIndex(func(o *index) bool { return o == x })
		}
	}()
	x.values, x.next = c.types.pair.table(rows.Len())
	for row := range rows.Table().Range("", "") {
		if c.life.Err() != nil {
			return
		}
		x.apply(rows.Schema(), &replica.Change{What: replica.WasPut, Key: row.Key, New: row.Value, Expires: row.Expires})
	}
	c.see(func(m *machine) {
		if m != of { // a snapshot has replaced the state machine
			return
		}
		for i := range x.behind {
			x.apply(m.data.Schema(), &x.behind[i])
		}
		x.behind = nil
		x.whole.Store(true)
		m.setIndexes(func(all []*index) []*index { return all })
	})
}
