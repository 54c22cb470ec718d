package replica

import (
	"encoding/binary"
	"iter"
	"math"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Table holds rows in key order. A row may have an expiry.
type Table struct {
	tree tree
	due  btree.Map[string, struct{}] // dueKey of each row with an expiry
	// leases is nil until the first ephemeral row.
	leases *entryLeases
}

// Row is a row of a table or a queue.
type Row struct {
	Key      string
	Priority string // only for queues
	Value    Value
	Expires  int64 // on the group's clock, in Unix nanoseconds; zero means never
}

func (t *Table) len() int { return t.tree.len }

// Get returns the row with a key.
func (t *Table) Get(key string) (Row, bool) {
	c, ok := t.cell(key)
	return Row{Key: key, Value: c.Value, Expires: c.expires}, ok
}

// cell returns the value and expiry of the row with a key.
func (t *Table) cell(key string) (c cell, ok bool) {
	if row := t.tree.get(key); row != "" {
		_, c = row.parts()
		return c, true
	}
	return c, false
}

// Len returns the number of rows.
func (t *Table) Len() int { return t.tree.len }

// KeyBytes returns the total length of the keys.
func (t *Table) KeyBytes() int64 { return t.tree.keyBytes }

// Range returns the rows with from <= key < to in order. An empty to means no upper bound.
func (t *Table) Range(from, to string) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		t.tree.ascend(from, func(row packed) bool {
			key, c := row.parts()
			return (to == "" || key < to) && yield(Row{Key: key, Value: c.Value, Expires: c.expires})
		})
	}
}

// NextDue returns the earliest expiry of a row, or zero if there is none.
func (t *Table) NextDue() int64 {
	k, _, ok := t.due.Min()
	if !ok {
		return 0
	}
	return int64(binary.BigEndian.Uint64([]byte(k[:8])))
}

// Overdue returns the number of rows that have expired at now and are not removed yet.
func (t *Table) Overdue(now int64) (n int) {
	t.due.Scan(func(k string, _ struct{}) bool {
		if k >= dueKey(now+1, "") {
			return false
		}
		n++
		return true
	})
	return n
}

// dueKey returns a key for Table.due: the expiry as 8 big-endian bytes, followed by the row's key.
func dueKey(at int64, key string) string {
	return string(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(key)), uint64(at))) + key
}

// splitDue returns the parts of a dueKey.
func splitDue(k string) (at int64, key string) {
	if len(k) < 8 {
		return 0, ""
	}
	return int64(binary.BigEndian.Uint64([]byte(k[:8]))), k[8:]
}

func (t *Table) has(key string) (Value, bool) {
	c, ok := t.cell(key)
	return c.Value, ok
}

func (t *Table) apply(r *Replica, op *operation, typ uint16, res *Result) {
	switch op.act {
	case Put:
		t.put(r, op, Value{op.value, typ}, res)
	case Grant:
		if t.tree.get(op.key) != "" {
			break
		}
		r.token = max(r.token+1, uint64(r.applied.Time))
		res.Token = r.token
		t.put(r, op, Value{string(binary.BigEndian.AppendUint64(nil, r.token)) + op.value, typ}, res)
	case PutEphemeral, RenewEntries, ExtendEntry, UpdateEntry:
		t.applyEphemeral(r, op, typ, res)
	case Edit:
		old, _ := t.cell(op.key)
		t.set(r, op.key, cell{r.preserveFields(op.key, old.Value, Value{op.value, typ}), old.expires}, res)
	case Add:
		t.add(r, op, typ, res)
	case Delete:
		if old, ok := t.remove(op.key); ok {
			res.OK, res.Value = true, old
			res.Count++
			t.leases.revoke(r, op.key)
			r.emit(Change{Kind: ChangeDeleted, Key: op.key, Old: old})
		}
	case DeleteRange:
		var keys []string
		for row := range t.Range(op.key, op.to) {
			keys = append(keys, row.Key)
		}
		for _, k := range keys {
			old, _ := t.remove(k)
			t.leases.revoke(r, k)
			r.emit(Change{Kind: ChangeDeleted, Key: k, Old: old})
		}
		res.Count += len(keys)
	case Clear:
		if t.tree.len > 0 {
			res.Count += t.tree.len
			*t = Table{leases: t.leases}
			for _, e := range t.leases.all() {
				t.leases.revoke(r, e.key)
			}
			r.emit(Change{Kind: ChangeCleared})
		}
	}
}

func (t *Table) put(r *Replica, op *operation, v Value, res *Result) {
	if r.preservesFields() {
		old, _ := t.cell(op.key)
		v = r.preserveFields(op.key, old.Value, v)
	}
	t.set(r, op.key, cell{v, r.expiry(op.ttl)}, res)
}

// expiry returns the expiry of a row that is written now. It returns zero (never) if ttl is zero or too large, or if
// the time is unknown.
func (r *Replica) expiry(ttl int64) int64 {
	if ttl <= 0 || r.applied.Time <= 0 || ttl > math.MaxInt64-1-r.applied.Time {
		return 0
	}
	return r.applied.Time + ttl
}

// set writes a row, and revokes its lease.
func (t *Table) set(r *Replica, key string, c cell, res *Result) {
	if t.leases != nil {
		t.leases.revoke(r, key)
	}
	t.store(r, key, c, res)
}

func (t *Table) store(r *Replica, key string, c cell, res *Result) {
	if c.expires != 0 {
		t.due.Set(dueKey(c.expires, key), struct{}{})
	}
	row := pack(key, c)
	key, c.Data = row.key(), string(row[len(row)-len(c.Data):]) // share the row's memory, not the operation's
	var old cell
	was := t.tree.set(key, row)
	had := was != ""
	if had {
		_, old = was.parts()
	}
	if old.expires != 0 && old.expires != c.expires {
		t.due.Delete(dueKey(old.expires, key))
	}
	res.Count++
	if !had {
		res.Added++
	}
	res.OK, res.Value = had, old.Value
	r.emit(Change{Kind: ChangePut, Key: key, New: c.Value, Old: old.Value, Expires: c.expires})
}

func (t *Table) remove(key string) (Value, bool) {
	row := t.tree.remove(key)
	if row == "" {
		return Value{}, false
	}
	_, old := row.parts()
	if old.expires != 0 {
		t.due.Delete(dueKey(old.expires, key))
	}
	return old.Value, true
}

func (t *Table) expire(r *Replica, now int64) {
	if t.leases != nil {
		t.expireLeases(r, now)
	}
	for {
		at := t.NextDue()
		if at == 0 || at > now {
			return
		}
		k, _, _ := t.due.Min()
		old, _ := t.remove(k[8:])
		r.emit(Change{Kind: ChangeExpired, Key: k[8:], Old: old})
	}
}

// frozen returns an immutable copy. It marks shared nodes of the tree, so it must not be called concurrently.
func (t *Table) frozen() rows { return &Table{t.tree.copy(), *t.due.Copy(), t.leases.copy()} }

func (t *Table) fields(c *wirefmt.Coder) {
	last := ""
	wirefmt.Each(c, t.tree.len, t.Range("", ""), func(r *Row, c *wirefmt.Coder) {
		c.Text(&r.Key, maxTextSize)
		r.Value.fields(c)
		timeField(c, &r.Expires)
	}, func(r *Row) {
		if t.tree.len > 0 && r.Key <= last {
			c.Fail("the key %q after %q", r.Key, last)
			return
		}
		last = r.Key
		t.tree.set(r.Key, pack(r.Key, cell{r.Value, r.Expires}))
		if r.Expires != 0 {
			t.due.Set(dueKey(r.Expires, r.Key), struct{}{})
		}
	})
}
