package member

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// indexedTypes holds the types that the handles with the same Go types share on a node, and the state of their index.
type indexedTypes struct {
	*coding.Types
	// handles is the number of handles that share this value. It is guarded by instance.mu.
	handles int

	// misses counts the reads by key without an index since the last index build started.
	misses atomic.Int64
	// indexing is set while an index is being built.
	indexing atomic.Bool
	// disabled is set once a decoder has panicked. An index without that row would report its key as missing.
	disabled atomic.Bool
	// hot selects the keys of the index if the table is large.
	hot hotKeys
}

// index caches the decoded values of a table by key, which makes reads almost as fast as reads of a Go map. It is built
// in the background after repeated reads by key, so nodes that only write or watch have no index.
//
// If a reader could modify a cached value through a slice, a map or a pointer, the index refers to the encoded values
// instead, and each read decodes its own copy.
type index struct {
	types *coding.Types
	// hotOnly is set if the index has only the keys that are read often; see hotKeys.
	hotOnly bool
	// initialSize estimates the memory of a hot index when it was built, in bytes.
	initialSize int64
	// growth is the number of bytes by which writes have enlarged the values of a hot index.
	growth int64
	// complete is set once the index has been built.
	complete atomic.Bool
	// backlog collects the changes that are applied while the index is being built.
	backlog []replica.Change
	values  coding.IndexMap
	// scratch holds the row that is being decoded.
	scratch coding.EntryBuffer
	// disable reports a panic of a decoder, and prevents further indexes of these types.
	disable func(*panics.Panic)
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
	var complete []coding.IndexMap
	for _, x := range all {
		if x.complete.Load() {
			complete = append(complete, x.values)
		}
	}
	m.target.IndexMaps.Store(&complete)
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
		case x.growth > maxHotIndex/8, !x.hotOnly && fullIndexSize(m.data, x.types) > maxFullIndex+maxFullIndex/8:
			m.dropIndex(func(o *index) bool { return o == x })
		default:
			if p := panics.Catch(func() { x.apply(m.data.Schema(), c, !x.hotOnly) }); p != nil {
				x.disable(p)
				m.dropIndex(func(o *index) bool { return o == x })
			}
		}
	}
}

// apply applies a change to the index. It skips keys and values that cannot be decoded; the handles report the type
// mismatch. Unless add is set, it also skips keys that the index does not have.
func (x *index) apply(s *replica.Schema, c *replica.Change, add bool) {
	if c.Kind == replica.ChangeCleared {
		x.values.Clear()
		return
	}
	key, value := x.scratch.Pointers()
	if x.types.DecodeKey(c.Key, key) == nil && (add || x.values.Has(x.scratch)) {
		if c.Kind == replica.ChangePut && x.types.DecodeEntry(c.Key, s.Type(c.New.Type), c.New.Data, value) == nil {
			shareString(value, c.New.Data)
			x.values.Set(x.scratch, coding.EncodedValue{Type: s.Type(c.New.Type), Data: c.New.Data}, c.Expires)
			if !add {
				x.growth += int64(len(c.New.Data) - len(c.Old.Data))
			}
		} else {
			x.values.Remove(x.scratch)
		}
	}
	x.scratch.Clear()
}

// shareString makes a decoded value of type string refer to its row's memory, so that the index holds no copy of it.
func shareString(value any, encoded string) {
	if s, ok := value.(*string); ok && strings.HasSuffix(encoded, *s) {
		*s = encoded[len(encoded)-len(*s):]
	}
}

// FindRow serves a lookup from the encoded rows, without an index.
func (m *stateMachine) FindRow(a *coding.Lookup) {
	own := a.Types
	a.Found, a.Expires = m.lookupRow(own, a.Query.(coding.EntryBuffer))
	a.RowCount = m.data.Len()
	limit, _ := m.instance.caches.indexLimits()
	a.Large, a.Fits = copiedIndexSize(m.data) > limit, fullIndexSize(m.data, own) <= limit
}

// lookupRow finds the row for the key in a coding.EntryBuffer and decodes its value into the coding.EntryBuffer.
func (m *stateMachine) lookupRow(t *coding.Types, s coding.EntryBuffer) (has bool, expires int64) {
	key, value := s.Pointers()
	buf := coding.Buffers.Get().(*[]byte)
	defer coding.Buffers.Put(buf)
	k, err := t.EncodeKeyIn(buf, key)
	if err != nil {
		return false, 0
	}
	row, has := m.data.Table().Get(string(k)) // a short key stays on the stack
	return has && t.DecodeEntry(row.Key, m.data.Schema().Type(row.Value.Type), row.Value.Data, value) == nil, row.Expires
}

// Get implements Handle.
func (c *replicaView) Get(a *coding.Lookup) bool {
	a.Types = c.Types
	a.Found = false
	a.Expires = 0
	a.RowCount = 0
	_ = c.awaitFirstSync(context.Background()) // the query fails as well
	_, _ = c.group.Query(context.Background(), a.Query, groups.Weak)
	if a.RowCount > 0 {
		c.recordIndexMiss(a)
	}
	if v := a.Encoded; v.Type != "" {
		a.Encoded = coding.EncodedValue{}
		_, value := a.Query.(coding.EntryBuffer).Pointers()
		a.Found = a.KeyOnly || c.Types.DecodeValue(v.Type, v.Data, value) == nil // an index has only values that can be decoded
	}
	return a.Found && (a.Expires == 0 || a.Expires > c.Now())
}

// indexMissRatio determines when an index is built: after more than rows/indexMissRatio reads without an index.
const indexMissRatio = 16

// recordIndexMiss counts a read by key that found no index, and starts building the index after enough misses. There is
// no index if different Go values can denote the same key, as JSON strings and pointers can.
func (c *replicaView) recordIndexMiss(a *coding.Lookup) {
	t := c.indexed
	if !t.Indexable || !c.Kind.Indexed || t.disabled.Load() {
		return
	}
	if t.RenameError() != nil { // the index would still lack all entries once the schema permits the type
		return
	}
	full := a.Fits && t.misses.Add(1) > int64(a.RowCount/indexMissRatio)
	switch {
	case full:
	case !a.Large || !a.Found || !t.hot.sampleDue():
		return
	default:
		key, _ := a.Query.(coding.EntryBuffer).Pointers()
		if encoded, err := t.EncodeKey(key); err != nil || !t.hot.add(encoded) {
			return
		}
	}
	if t.indexing.CompareAndSwap(false, true) && !c.Lifetime.TryGo(func() { panics.Handle(func() { c.buildIndex(!full) }, c.disableIndex) }) {
		t.indexing.Store(false)
	}
}

// disableIndex makes each read decode its own row, so that a decoder's panic reaches only the readers of that row.
func (c *replicaView) disableIndex(p *panics.Panic) {
	c.indexed.disabled.Store(true)
	p.Log(c.Local.NewLogger(), "a decoder panicked; reads bypass the cache until the collection is opened again")
}

// buildIndex builds the index from a snapshot of the rows, while reads and writes continue. It then replaces the
// previous index of the handle's types, if there is one.
func (c *replicaView) buildIndex(hotOnly bool) {
	defer c.indexed.indexing.Store(false)
	c.indexed.misses.Store(0)
	x := &index{types: c.Types, hotOnly: hotOnly, disable: c.disableIndex}
	var source *stateMachine
	var rows *replica.Frozen
	c.state.inspect(func(m *stateMachine) {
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
		return c.Lifetime.Context.Err() == nil
	}
	if hotOnly {
		x.values, x.scratch = c.Types.Pair.NewIndexMap(0, true, c.Types.DecodesEachRead)
		_, limit := c.instance.caches.indexLimits()
		x.initialSize = c.indexed.hot.fill(rows.Table(), limit, add)
	} else {
		x.values, x.scratch = c.Types.Pair.NewIndexMap(rows.Len(), false, c.Types.DecodesEachRead)
		rows.Table().Range("", "")(add)
	}
	if c.Lifetime.Context.Err() != nil {
		return
	}
	c.state.inspect(func(m *stateMachine) {
		if m != source { // a snapshot has replaced the state machine
			return
		}
		for i := range x.backlog {
			x.apply(m.data.Schema(), &x.backlog[i], !hotOnly)
		}
		x.backlog = nil
		x.complete.Store(true)
		m.dropIndex(func(o *index) bool { return o != x && o.types == x.types })
		m.instance.caches.indexes.Load().SetSize(m.indexBytes())
	})
}
