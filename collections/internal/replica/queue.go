package replica

import (
	"encoding/binary"
	"iter"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Queue holds rows with a key and a priority. Rows of equal priority are in FIFO order.
type Queue struct {
	keys  btree.Map[string, place]
	order btree.Map[string, string] // maps queueItem.orderKey to the row's key
	jobs  jobs
}

// queueItem is the value of a row and its position in the queue.
type place struct {
	Value
	rank string
	seq  uint64 // Replica.sequence of the operation that set the priority
	job  *Job   // nil if the row is ready and was never claimed
}

func (p place) text() string { return p.rank + string(binary.BigEndian.AppendUint64(nil, p.seq)) }

// priorityOf returns the priority in a queueItem.orderKey.
func rankOf(text string) string { return text[:len(text)-8] }

func (q *Queue) len() int { return q.keys.Len() }

// Len returns the number of rows.
func (q *Queue) Len() int { return q.keys.Len() }

// Get returns the row with a key.
func (q *Queue) Get(key string) (Row, bool) {
	p, ok := q.keys.Get(key)
	return Row{Key: key, Rank: p.rank, Value: p.Value}, ok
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
		order.Ascend(rankOf(top), func(_, k string) bool {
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
		for key := range takeOrder(&q.order) {
			if row, _ := q.Get(key); !yield(row) {
				return
			}
		}
	}
}

// claimOrder returns the keys in order from the highest priority to the lowest, and in FIFO order within a priority.
func takeOrder(order *btree.Map[string, string]) iter.Seq[string] {
	return func(yield func(string) bool) {
		top, _, ok := order.Max()
		for ok {
			rank, more := rankOf(top), true
			order.Ascend(rank, func(text, key string) bool {
				if rankOf(text) != rank {
					return false
				}
				more = yield(key)
				return more
			})
			if !more {
				return
			}
			ok = false
			order.Descend(rank, func(text, _ string) bool { // the last row of the next lower priority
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

func (q *Queue) do(r *Replica, op *operation, typ uint16, a *Answer) {
	switch op.act {
	case Push, Schedule:
		q.push(r, op, Value{op.value, typ}, a)
	case PopMin, PopMax:
		_, key, ok := q.available().Min()
		if op.act == PopMax {
			key, ok = highest(q.available())
		}
		if row, _ := q.Get(key); ok && r.schema.fits(row.Value, typ, a) {
			q.take(r, row.Key, WasDeleted, a)
			a.Key, a.Rank = row.Key, row.Rank
		}
	case Delete:
		q.take(r, op.key, WasDeleted, a)
	case Rank, Revalue:
		p, ok := q.keys.Get(op.key)
		if !ok {
			break
		}
		now, old := p, p.Value
		if op.act == Rank {
			now.rank, now.seq = op.priority(), r.sequence()
		} else {
			now.Value = r.over(op.key, old, Value{op.value, typ})
		}
		q.unlink(op.key, p)
		q.put(op.key, now)
		a.OK, a.Value = true, old
		a.Count++
		r.emit(Change{What: WasPut, Key: op.key, Rank: now.rank, OldRank: p.rank, New: now.Value, Old: old})
	case DeleteRange:
		var keys []string
		q.order.Ascend(op.key, func(text, key string) bool {
			if op.to != "" && rankOf(text) >= op.to {
				return false
			}
			keys = append(keys, key)
			return true
		})
		for _, k := range keys {
			q.take(r, k, WasDeleted, a)
		}
	case Clear:
		if q.keys.Len() > 0 {
			a.Count += q.keys.Len()
			*q = Queue{}
			r.emit(Change{What: WasCleared})
		}
	case Take, Finish, Extend, Return, Retry:
		q.doJob(r, op, typ, a)
	}
}

func (q *Queue) put(key string, p place) {
	q.keys.Set(key, p)
	q.link(key, p)
}

// push adds a row or replaces the row with the same key. It then evicts rows beyond the capacity, starting with the
// newest row of the lowest priority.
func (q *Queue) push(r *Replica, op *operation, v Value, a *Answer) {
	old, had := q.keys.Get(op.key)
	v = r.over(op.key, old.Value, v)
	now := place{Value: v, rank: op.priority(), seq: r.sequence()}
	if op.act == Schedule && op.ttl > 0 {
		now.job = &Job{State: JobDelayed, Until: r.after(op.ttl)}
	}
	if had {
		q.unlink(op.key, old)
		if old.rank == now.rank {
			now.seq = old.seq // the row keeps its position
		}
	} else {
		a.Added++
	}
	q.put(op.key, now)
	a.OK, a.Value = had, old.Value
	a.Count++
	r.emit(Change{What: WasPut, Key: op.key, Rank: op.priority(), OldRank: old.rank, New: v, Old: old.Value})
	for r.schema.Bound > 0 && uint64(q.keys.Len()) > r.schema.Bound {
		var ignored Answer
		least := q.least()
		a.Evicted = a.Evicted || least == op.key
		q.take(r, least, WasEvicted, &ignored)
	}
}

// evictionCandidate returns the key of the newest row of the lowest priority.
func (q *Queue) least() string {
	first, key, _ := q.order.Min()
	rank := rankOf(first)
	q.order.Descend(rank+"\xff\xff\xff\xff\xff\xff\xff\xff", func(text, k string) bool {
		key = k
		return false
	})
	return key
}

// remove removes the row with a key if it exists.
func (q *Queue) take(r *Replica, key string, what What, a *Answer) {
	p, ok := q.keys.Delete(key)
	if !ok {
		return
	}
	q.unlink(key, p)
	a.OK, a.Value = true, p.Value
	a.Count++
	r.emit(Change{What: what, Key: key, OldRank: p.rank, Old: p.Value})
}

func (q *Queue) frozen() rows {
	f := &Queue{*q.keys.Copy(), *q.order.Copy(), jobs{count: q.jobs.count, in: q.jobs.in, due: *q.jobs.due.Copy()}}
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
		c.Text(&r.place, textMost)
		c.Text(&r.key, textMost)
		r.Value.fields(c)
	}, func(r *row) {
		if len(r.place) < 8 || r.place <= last {
			c.Fail("order key %q is invalid or not above %q", r.place, last)
			return
		}
		last = r.place
		p := place{Value: r.Value, rank: rankOf(r.place), seq: binary.BigEndian.Uint64([]byte(r.place[len(r.place)-8:]))}
		if _, twice := q.keys.Set(r.key, p); twice {
			c.Fail("duplicate key %q", r.key)
		}
		q.order.Load(r.place, r.key)
	})
}
