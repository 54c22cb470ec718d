package replica

import (
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/list"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// List holds values by position.
type List struct{ values list.List[Value] }

func (l *List) len() int { return l.values.Len() }

// Len returns the number of values.
func (l *List) Len() int { return l.values.Len() }

// Get returns the value at a position, which must be in range.
func (l *List) Get(i int) Value { return l.values.Get(i) }

// All returns the positions and values in order.
func (l *List) All() iter.Seq2[int, Value] { return l.values.All() }

func (*List) has(string) (Value, bool) { return Value{}, false }

func (l *List) apply(r *Replica, op *operation, typ uint16, res *Result) {
	n := uint64(l.values.Len())
	at := op.index()
	switch op.act {
	case Insert:
		if at == Last {
			at = n
		}
		if at > n {
			return
		}
		v := r.preserveFields("", Value{}, Value{op.value, typ})
		l.values.Insert(int(at), v)
		res.OK = true
		res.Count++
		res.Added++
		r.emit(Change{Kind: ChangeInserted, Index: int(at), New: v})
		l.evict(r, at == 0 && n > 0)
	case Remove:
		if at == Last {
			at = n - 1 // out of range if the list is empty
		}
		if at >= n || !r.canRemove(l.values.Get(int(at)), op, typ, res) {
			return
		}
		old := l.values.Remove(int(at))
		res.OK, res.Value = true, old
		res.Count++
		r.emit(Change{Kind: ChangeRemoved, Index: int(at), Old: old})
	case Replace:
		if at < n {
			l.replace(r, int(at), r.preserveFields("", l.values.Get(int(at)), Value{op.value, typ}), res)
		}
	case Peek:
		if at < n && r.format >= Format7 {
			res.Value = l.values.Get(int(at))
		}
	case Swap:
		if at >= n || op.otherIndex() >= n {
			return
		}
		i, j := int(at), int(op.otherIndex())
		res.OK = true
		if i != j {
			was := l.values.Get(i)
			l.replace(r, i, l.values.Get(j), res)
			l.replace(r, j, was, res)
			res.Value = Value{}
		}
	case Truncate:
		if at >= n {
			return
		}
		for i := int(n) - 1; i >= int(at); i-- {
			r.emit(Change{Kind: ChangeRemoved, Index: i, Old: l.values.Get(i)})
		}
		l.values.Truncate(int(at))
		res.OK = true
		res.Count += int(n - at)
	case Clear:
		if n > 0 {
			res.Count += int(n)
			*l = List{}
			r.emit(Change{Kind: ChangeCleared})
		}
	}
}

// evict removes elements beyond the capacity: from the front or, after an insertion at the front, from the back.
// Commands without V3 evict nothing, as in version 2.
func (l *List) evict(r *Replica, last bool) {
	for r.v3 && r.schema.Capacity > 0 && uint64(l.values.Len()) > r.schema.Capacity {
		at := 0
		if last {
			at = l.values.Len() - 1
		}
		r.emit(Change{Kind: ChangeRemoved, Index: at, Old: l.values.Remove(at)})
	}
}

func (l *List) replace(r *Replica, i int, v Value, res *Result) {
	old := l.values.Set(i, v)
	res.OK, res.Value = true, old
	res.Count++
	r.emit(Change{Kind: ChangeReplaced, Index: i, New: v, Old: old})
}

func (*List) expire(*Replica, int64) {}

func (l *List) frozen() rows { return &List{*l.values.Snapshot()} }

func (l *List) fields(c *wirefmt.Coder) {
	all := func(yield func(Value) bool) {
		for _, v := range l.values.All() {
			if !yield(v) {
				return
			}
		}
	}
	wirefmt.Each(c, l.values.Len(), all, (*Value).fields, func(v *Value) { l.values.Insert(l.values.Len(), *v) })
}
