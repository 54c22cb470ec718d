package replica

import (
	"encoding/binary"
	"iter"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Queue holds rows with a key and a priority. Rows of equal priority are in FIFO order.
type Queue struct {
	keys  btree.Map[string, queueItem]
	order btree.Map[string, string] // maps queueItem.orderKey to the row's key
	jobs  jobIndex
}

// queueItem is the value of a row and its position in the queue.
type queueItem struct {
	Value
	priority string
	seq      uint64 // Replica.sequence of the operation that set the priority
	job      *Job   // nil if the row is ready and was never claimed
}

func (p queueItem) orderKey() string {
	return p.priority + string(binary.BigEndian.AppendUint64(nil, p.seq))
}

// priorityOf returns the priority in a queueItem.orderKey.
func priorityOf(orderKey string) string { return orderKey[:len(orderKey)-8] }

func (q *Queue) len() int { return q.keys.Len() }

// Len returns the number of rows.
func (q *Queue) Len() int { return q.keys.Len() }

// Get returns the row with a key.
func (q *Queue) Get(key string) (Row, bool) {
	p, ok := q.keys.Get(key)
	return Row{Key: key, Priority: p.priority, Value: p.Value}, ok
}

// Min returns the oldest row of the lowest priority.
func (q *Queue) Min() (Row, bool) {
	_, key, ok := q.order.Min()
	if !ok {
		return Row{}, false
	}
	return q.Get(key)
}

// Max returns the oldest row of the highest priority.
func (q *Queue) Max() (Row, bool) {
	key, ok := highest(&q.order)
	if !ok {
		return Row{}, false
	}
	return q.Get(key)
}

// highest returns the key of the oldest row of the highest priority.
func highest(order *btree.Map[string, string]) (key string, ok bool) {
	top, _, ok := order.Max()
	if ok {
		order.Ascend(priorityOf(top), func(_, k string) bool {
			key = k
			return false
		})
	}
	return key, ok
}

// Ascend returns the rows from the lowest priority to the highest.
func (q *Queue) Ascend() iter.Seq[Row] {
	return func(yield func(Row) bool) {
		q.order.Scan(func(_, key string) bool {
			row, _ := q.Get(key)
			return yield(row)
		})
	}
}

// Descend returns the rows from the highest priority to the lowest. Rows of equal priority are in FIFO order.
func (q *Queue) Descend() iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for key := range claimOrder(&q.order) {
			if row, _ := q.Get(key); !yield(row) {
				return
			}
		}
	}
}

// claimOrder returns the keys in order from the highest priority to the lowest, and in FIFO order within a priority.
func claimOrder(order *btree.Map[string, string]) iter.Seq[string] {
	return func(yield func(string) bool) {
		top, _, ok := order.Max()
		for ok {
			priority, more := priorityOf(top), true
			order.Ascend(priority, func(text, key string) bool {
				if priorityOf(text) != priority {
					return false
				}
				more = yield(key)
				return more
			})
			if !more {
				return
			}
			ok = false
			order.Descend(priority, func(text, _ string) bool { // the last row of the next lower priority
				top, ok = text, true
				return false
			})
		}
	}
}

func (q *Queue) has(key string) (Value, bool) {
	p, ok := q.keys.Get(key)
	return p.Value, ok
}

func (q *Queue) apply(r *Replica, op *operation, typ uint16, a *Result) {
	switch op.act {
	case Push, Schedule:
		q.push(r, op, Value{op.value, typ}, a)
	case PopMin, PopMax:
		_, key, ok := q.available().Min()
		if op.act == PopMax {
			key, ok = highest(q.available())
		}
		if row, _ := q.Get(key); ok && r.schema.canDecode(row.Value, typ, a) {
			q.remove(r, row.Key, ChangeDeleted, a)
			a.Key, a.Priority = row.Key, row.Priority
		}
	case Delete:
		q.remove(r, op.key, ChangeDeleted, a)
	case SetPriority, SetValue:
		p, ok := q.keys.Get(op.key)
		if !ok {
			break
		}
		item, old := p, p.Value
		if op.act == SetPriority {
			item.priority, item.seq = op.priority(), r.sequence()
		} else {
			item.Value = r.preserveFields(op.key, old, Value{op.value, typ})
		}
		q.unlink(op.key, p)
		q.put(op.key, item)
		a.OK, a.Value = true, old
		a.Count++
		r.emit(Change{Kind: ChangePut, Key: op.key, Priority: item.priority, OldPriority: p.priority, New: item.Value, Old: old})
	case DeleteRange:
		var keys []string
		q.order.Ascend(op.key, func(text, key string) bool {
			if op.to != "" && priorityOf(text) >= op.to {
				return false
			}
			keys = append(keys, key)
			return true
		})
		for _, k := range keys {
			q.remove(r, k, ChangeDeleted, a)
		}
	case Clear:
		if q.keys.Len() > 0 {
			a.Count += q.keys.Len()
			*q = Queue{}
			r.emit(Change{Kind: ChangeCleared})
		}
	case Claim, Complete, Extend, Release, Retry:
		q.applyJobOp(r, op, typ, a)
	}
}

func (q *Queue) put(key string, p queueItem) {
	q.keys.Set(key, p)
	q.link(key, p)
}

// push adds a row or replaces the row with the same key. It then evicts rows beyond the capacity, starting with the
// newest row of the lowest priority.
func (q *Queue) push(r *Replica, op *operation, v Value, a *Result) {
	old, had := q.keys.Get(op.key)
	v = r.preserveFields(op.key, old.Value, v)
	item := queueItem{Value: v, priority: op.priority(), seq: r.sequence()}
	if op.act == Schedule && op.ttl > 0 {
		item.job = &Job{State: JobDelayed, Until: r.deadline(op.ttl)}
	}
	if had {
		q.unlink(op.key, old)
		if old.priority == item.priority {
			item.seq = old.seq // the row keeps its position
		}
	} else {
		a.Added++
	}
	q.put(op.key, item)
	a.OK, a.Value = had, old.Value
	a.Count++
	r.emit(Change{Kind: ChangePut, Key: op.key, Priority: op.priority(), OldPriority: old.priority, New: v, Old: old.Value})
	for r.schema.Capacity > 0 && uint64(q.keys.Len()) > r.schema.Capacity {
		var ignored Result
		victim := q.evictionCandidate()
		a.Evicted = a.Evicted || victim == op.key
		q.remove(r, victim, ChangeEvicted, &ignored)
	}
}

// evictionCandidate returns the key of the newest row of the lowest priority.
func (q *Queue) evictionCandidate() string {
	first, key, _ := q.order.Min()
	priority := priorityOf(first)
	q.order.Descend(priority+"\xff\xff\xff\xff\xff\xff\xff\xff", func(text, k string) bool {
		key = k
		return false
	})
	return key
}

// remove removes the row with a key if it exists.
func (q *Queue) remove(r *Replica, key string, kind ChangeKind, a *Result) {
	p, ok := q.keys.Delete(key)
	if !ok {
		return
	}
	q.unlink(key, p)
	a.OK, a.Value = true, p.Value
	a.Count++
	r.emit(Change{Kind: kind, Key: key, OldPriority: p.priority, Old: p.Value})
}

func (q *Queue) frozen() rows {
	f := &Queue{*q.keys.Copy(), *q.order.Copy(), jobIndex{count: q.jobs.count, byState: q.jobs.byState, due: *q.jobs.due.Copy()}}
	if q.jobs.ready != nil {
		f.jobs.ready = q.jobs.ready.Copy()
	}
	return f
}

func (q *Queue) fields(c *wirefmt.Cursor) {
	type row struct {
		place, key string
		Value
	}
	all := func(yield func(row) bool) {
		q.order.Scan(func(place, key string) bool {
			p, _ := q.keys.Get(key)
			return yield(row{place, key, p.Value})
		})
	}
	last := ""
	wirefmt.Each(c, q.order.Len(), all, func(r *row, c *wirefmt.Cursor) {
		c.Text(&r.place, maxTextSize)
		c.Text(&r.key, maxTextSize)
		r.Value.fields(c)
	}, func(r *row) {
		if len(r.place) < 8 || r.place <= last {
			c.Fail("order key %q is invalid or not above %q", r.place, last)
			return
		}
		last = r.place
		p := queueItem{Value: r.Value, priority: priorityOf(r.place), seq: binary.BigEndian.Uint64([]byte(r.place[len(r.place)-8:]))}
		if _, twice := q.keys.Set(r.key, p); twice {
			c.Fail("duplicate key %q", r.key)
		}
		q.order.Load(r.place, r.key)
	})
}
