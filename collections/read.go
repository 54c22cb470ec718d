package collections

import "github.com/mosaik-go/mosaik/collections/internal/replica"

// row is an encoded element.
type row struct {
	coll                 any // the *collection whose types decode the row; see core
	key, priority, value string
	typ                  string // type string of the value
}

// rowOf builds a row and resolves the type of its value in the schema.
func (c *collection) rowOf(s *replica.Schema, key, priority string, value replica.Value) row {
	c.adoptPriorityType(s)
	return row{coll: c, key: key, priority: priority, value: value.Data, typ: s.Type(value.Type)}
}

// read decodes the key, priority and value into the pointers that are not nil. It returns false if the handle's types
// cannot decode a part.
func (r *row) read(key, priority, value any) bool {
	c := r.coll.(*collection)
	return (key == nil || c.types.decodeKey(r.key, key) == nil) &&
		(priority == nil || c.priorityTypes.decodeKey(r.priority, priority) == nil) &&
		(value == nil || c.types.decodeValue(r.typ, r.value, value) == nil)
}

// scan implements replicaCore. It skips expired rows.
func (c *replicaView) scan(keys keyRange, yield func(*row) bool) {
	from, to, ok := c.types.encodeRange(keys)
	if !ok {
		return
	}
	f := c.frozen()
	if f == nil {
		return
	}
	now := c.now()
	for x := range f.Table().Range(from, to) {
		if x.Expires != 0 && x.Expires <= now {
			continue
		}
		if r := c.rowOf(f.Schema(), x.Key, "", x.Value); !yield(&r) {
			return
		}
	}
}

// at implements replicaCore.
func (c *replicaView) at(i uint64) (r *row) {
	c.backend.inspect(func(m *stateMachine) {
		l := m.data.List()
		n := uint64(l.Len())
		if i == replica.Last {
			i = n - 1
		}
		if i < n {
			x := c.rowOf(m.data.Schema(), "", "", l.Get(int(i)))
			r = &x
		}
	})
	return r
}

// list implements replicaCore.
func (c *replicaView) list(yield func(int, *row) bool) {
	f := c.frozen()
	if f == nil {
		return
	}
	for i, x := range f.List().All() {
		if r := c.rowOf(f.Schema(), "", "", x); !yield(i, &r) {
			return
		}
	}
}

// position implements replicaCore. The search is linear.
func (c *replicaView) position(value any) (int, bool) {
	f := c.frozen()
	if f == nil || f.Len() == 0 { // encoding pins the types, which may not be known yet
		return 0, false
	}
	want, err := c.types.encodeValue(value)
	if err != nil {
		return 0, false
	}
	for i, x := range f.List().All() {
		if c.types.equals(f.Schema().Type(x.Type), x.Data, want) {
			return i, true
		}
	}
	return 0, false
}
