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
	// hotOnly is set if the index has only the keys that are read often; see hotKeys.
	hotOnly bool
	// growth is the number of bytes by which writes have enlarged the values of a hot index.
	growth int64
	// complete is set once the index has been built.
	complete atomic.Bool
	// backlog collects the changes that are applied while the index is being built.
	backlog []replica.Change
	values  indexMap
	// scratch holds the row that is being decoded.
	scratch entryBuffer
}

// indexes returns all indexes, including those that are being built.
func (m *stateMachine) indexes() []*index {
	if all := m.indexed.Load(); all != nil {
		return *all
	}
	return nil
}

// setIndexes replaces the indexes with the result of change, and publishes the complete indexes to readers.
func (m *stateMachine) setIndexes(change func([]*index) []*index) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := change(slices.Clone(m.indexes()))
	m.indexed.Store(&all)
	var complete []indexMap
	for _, x := range all {
		if x.complete.Load() {
			complete = append(complete, x.values)
		}
	}
	m.target.indexMaps.Store(&complete)
}

func (m *stateMachine) dropIndex(match func(*index) bool) {
	m.setIndexes(func(all []*index) []*index { return slices.DeleteFunc(all, match) })
}

// updateIndexes applies a change to all indexes.
func (m *stateMachine) updateIndexes(c *replica.Change) {
	for _, x := range m.indexes() {
		switch {
		case !x.complete.Load():
			x.backlog = append(x.backlog, *c)
		case x.growth > maxHotIndex/8, !x.hotOnly && fullIndexSize(m.data) > maxFullIndex+maxFullIndex/8:
			m.dropIndex(func(o *index) bool { return o == x })
		default:
			x.apply(m.data.Schema(), c, !x.hotOnly)
		}
	}
}

// apply applies a change to the index. It skips keys and values that cannot be decoded; the handles report the type
// mismatch. Unless add is set, it also skips keys that the index does not have.
func (x *index) apply(s *replica.Schema, c *replica.Change, add bool) {
	if c.Kind == replica.ChangeCleared {
		x.values.clear()
		return
	}
	key, value := x.scratch.pointers()
	if x.types.decodeKey(c.Key, key) == nil && (add || x.values.has(x.scratch)) {
		if c.Kind == replica.ChangePut && x.types.decodeValue(s.Type(c.New.Type), c.New.Data, value) == nil {
			x.values.set(x.scratch, c.Expires)
			if !add {
				x.growth += int64(len(c.New.Data) - len(c.Old.Data))
			}
		} else {
			x.values.remove(x.scratch)
		}
	}
	x.scratch.clear()
}

// lookupRow serves a lookup from the encoded rows, without an index.
func (t *queryTarget) lookupRow(a *lookup) {
	m := t.stateMachine.(*stateMachine)
	a.found, a.expires = m.lookupRow(a.types.(*types), a.query.(entryBuffer))
	a.rowCount, a.large = m.data.Len(), fullIndexSize(m.data) > maxFullIndex
}

// lookupRow finds the row for the key in an entryBuffer and decodes its value into the entryBuffer.
func (m *stateMachine) lookupRow(t *types, s entryBuffer) (has bool, expires int64) {
	key, value := s.pointers()
	k, err := t.encodeKey(key)
	if err != nil {
		return false, 0
	}
	row, has := m.data.Table().Get(k)
	return has && t.decodeValue(m.data.Schema().Type(row.Value.Type), row.Value.Data, value) == nil, row.Expires
}

// get implements replicaCore.
func (c *replicaView) get(a *lookup) bool {
	a.types, a.found, a.expires, a.rowCount = c.types, false, 0, 0
	_, _ = c.group.Query(context.Background(), a.query, groups.Weak)
	if a.rowCount > 0 {
		c.recordIndexMiss(a)
	}
	return a.found && (a.expires == 0 || a.expires > c.now())
}

// indexMissRatio determines when an index is built: after more than rows/indexMissRatio reads without an index.
const indexMissRatio = 16

// recordIndexMiss counts a read by key that found no index, and starts building the index after enough misses. [JSON]
// handles have no index, because different JSON strings can denote the same key.
func (c *replicaView) recordIndexMiss(a *lookup) {
	t, large := c.types, a.large
	switch {
	case t.json || !c.kind.indexed:
		return
	case !large:
		if t.misses.Add(1) <= int64(a.rowCount/indexMissRatio) {
			return
		}
	case !a.found || !t.hot.sampleDue():
		return
	default:
		key, _ := a.query.(entryBuffer).pointers()
		if encoded, err := t.encodeKey(key); err != nil || !t.hot.add(encoded) {
			return
		}
	}
	if t.indexing.CompareAndSwap(false, true) && !c.background(func() { c.buildIndex(large) }) {
		t.indexing.Store(false)
	}
}

// buildIndex builds the index from a snapshot of the rows, while reads and writes continue. It then replaces the
// previous index of the handle's types, if there is one.
func (c *replicaView) buildIndex(hotOnly bool) {
	defer c.types.indexing.Store(false)
	c.types.misses.Store(0)
	x := &index{types: c.types, hotOnly: hotOnly}
	var source *stateMachine
	var rows *replica.Frozen
	c.backend.inspect(func(m *stateMachine) {
		source, rows = m, m.freeze()
		m.setIndexes(func(all []*index) []*index { return append(all, x) })
	})
	if source == nil {
		return // the handle is closed
	}
	defer func() {
		if !x.complete.Load() {
			source.dropIndex(func(o *index) bool { return o == x })
		}
	}()
	add := func(row replica.Row) bool {
		x.apply(rows.Schema(), &replica.Change{Kind: replica.ChangePut, Key: row.Key, New: row.Value, Expires: row.Expires}, true)
		return c.lifetime.Err() == nil
	}
	if hotOnly {
		x.values, x.scratch = c.types.pair.newIndexMap(0, true)
		c.types.hot.fill(rows.Table(), add)
	} else {
		x.values, x.scratch = c.types.pair.newIndexMap(rows.Len(), false)
		rows.Table().Range("", "")(add)
	}
	if c.lifetime.Err() != nil {
		return
	}
	c.backend.inspect(func(m *stateMachine) {
		if m != source { // a snapshot has replaced the state machine
			return
		}
		for i := range x.backlog {
			x.apply(m.data.Schema(), &x.backlog[i], !hotOnly)
		}
		x.backlog = nil
		x.complete.Store(true)
		m.dropIndex(func(o *index) bool { return o != x && o.types == x.types })
	})
}
