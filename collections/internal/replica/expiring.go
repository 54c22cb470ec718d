package replica

import (
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// expiringMap is a copy-on-write map whose entries may expire. The zero value is empty. Values must be immutable.
type expiringMap[V any] struct {
	// entries holds values of the type expiringValue[V]; see boxedMap for the reason.
	entries btree.Map[string, any]
	// due holds the dueKey of each entry that expires.
	due btree.Map[string, struct{}]
}

type expiringEntry[V any] struct {
	key string
	expiringValue[V]
}

type expiringValue[V any] struct {
	value V
	// expires is on the group's clock, in Unix nanoseconds. Zero means never.
	expires int64
}

func (m *expiringMap[V]) len() int { return m.entries.Len() }

func (m *expiringMap[V]) get(key string) (expiringEntry[V], bool) {
	v, ok := unbox[expiringValue[V]](m.entries.Get(key))
	if !ok {
		return expiringEntry[V]{}, false
	}
	return expiringEntry[V]{key, v}, true
}

func (m *expiringMap[V]) all() iter.Seq[expiringEntry[V]] {
	return func(yield func(expiringEntry[V]) bool) {
		m.entries.Scan(func(key string, v any) bool { return yield(expiringEntry[V]{key, v.(expiringValue[V])}) })
	}
}

func (m *expiringMap[V]) set(key string, value V, expires int64) {
	m.remove(key)
	key = strings.Clone(key) // the key may be part of a large row
	m.entries.Set(key, expiringValue[V]{value, expires})
	if expires != 0 {
		m.due.Set(dueKey(expires, key), struct{}{})
	}
}

func (m *expiringMap[V]) remove(key string) {
	if e, ok := unbox[expiringValue[V]](m.entries.Delete(key)); ok && e.expires != 0 {
		m.due.Delete(dueKey(e.expires, key))
	}
}

// nextDue returns the earliest expiry, or zero if no entry expires.
func (m *expiringMap[V]) nextDue() int64 {
	at, _ := earliest(&m.due)
	return at
}

// expire removes the entries that expire at or before now.
func (m *expiringMap[V]) expire(now int64) {
	for at, key := earliest(&m.due); at != 0 && at <= now; at, key = earliest(&m.due) {
		m.remove(key)
	}
}

func (m *expiringMap[V]) copy() expiringMap[V] {
	return expiringMap[V]{*m.entries.Copy(), *m.due.Copy()}
}

// fields reads or writes the entries in key order.
func (m *expiringMap[V]) fields(c *wirefmt.Coder, value func(*V, *wirefmt.Coder)) {
	last := ""
	wirefmt.Each(c, m.len(), m.all(), func(e *expiringEntry[V], c *wirefmt.Coder) {
		c.Text(&e.key, maxTextSize)
		timeField(c, &e.expires)
		value(&e.value, c)
	}, func(e *expiringEntry[V]) {
		if m.len() > 0 && e.key <= last {
			c.Fail("key %q is not above %q", e.key, last)
			return
		}
		last = e.key
		m.set(e.key, e.value, e.expires)
	})
}

// earliest returns the parts of the lowest dueKey in an index. Both are zero if the index is empty.
func earliest(index *btree.Map[string, struct{}]) (at int64, key string) {
	k, _, _ := index.Min()
	return splitDue(k)
}

// earlier returns the earlier of two times, where zero means never.
func earlier(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
