package replica

import (
	"iter"

	"github.com/tidwall/btree"
)

// Queue holds rows with a key and a priority. Rows of equal priority are in FIFO order.
type Queue struct {
	queueRows
	// managed is nil until the first command that has Command.Managed.
	managed *managedState
	// numbers is nil until the first NumberJobs.
	numbers *jobNumbers
	// restoredAt is the time of the snapshot that is being restored. It stands in for enqueue times that it lacks.
	restoredAt int64
}

// queueRows holds the rows of a queue and their indexes.
type queueRows struct {
	// keys holds all rows in key order.
	keys tree
	// byState holds each row in the tree of its job state, sorted by order key.
	byState [numJobStates]tree
	// jobs holds queueItem.job by key, for the rows that have one.
	jobs boxedMap[*Job]
	// due holds the dueKey of each delayed or taken row.
	due btree.Map[string, struct{}]
	// failed holds a dueKey with Job.Since for each failed row.
	failed btree.Map[string, struct{}]
	// readySince counts the ready rows by the Unix second in which they became ready.
	readySince btree.Map[int64, int]
}

func newQueueRows() (rows queueRows) {
	for i := range rows.byState {
		rows.byState[i].byOrderKey = true
	}
	return rows
}

// all, ready and waiting return all rows, the ready rows, and the ready or delayed rows.
func (q *queueRows) all() order     { return q.byState[:] }
func (q *queueRows) ready() order   { return q.byState[:JobReady+1] }
func (q *queueRows) waiting() order { return q.byState[:JobDelayed+1] }

// item returns the row with a key.
func (q *queueRows) item(key string) (queueItem, bool) { return q.unpack(q.keys.get(key)) }

// unpack returns a row with its job state. It returns false if row is empty.
func (q *queueRows) unpack(row packed) (queueItem, bool) {
	if row == "" {
		return queueItem{}, false
	}
	p := row.queueItem()
	p.job, _ = q.jobs.Get(p.key)
	return p, true
}

// link adds a row to the indexes other than keys.
func (q *queueRows) link(p *queueItem) {
	q.byState[p.state()].set(p.orderKey, p.row)
	switch p.state() {
	case JobReady:
		q.countReady(p, 1)
	case JobFailed:
		q.failed.Set(dueKey(p.job.Since, p.key), struct{}{})
	default:
		q.due.Set(dueKey(p.job.Until, p.key), struct{}{})
	}
	if p.job != nil {
		q.jobs.Set(p.key, p.job)
	}
}

// unlink removes a row from the indexes other than keys.
func (q *queueRows) unlink(p *queueItem) {
	q.byState[p.state()].remove(p.orderKey)
	switch p.state() {
	case JobReady:
		q.countReady(p, -1)
	case JobFailed:
		q.failed.Delete(dueKey(p.job.Since, p.key))
	default:
		q.due.Delete(dueKey(p.job.Until, p.key))
	}
	if p.job != nil {
		q.jobs.Delete(p.key)
	}
}

func (q *queueRows) countReady(p *queueItem, delta int) {
	second := p.since() / 1e9
	if n, _ := q.readySince.Get(second); n+delta == 0 {
		q.readySince.Delete(second)
	} else {
		q.readySince.Set(second, n+delta)
	}
}

// put packs a row and stores it. A previous row with the same key must have been unlinked.
func (q *queueRows) put(p *queueItem) {
	p.pack()
	q.keys.set(p.key, p.row)
	q.link(p)
}

func (q *Queue) len() int { return q.keys.len }

// Len returns the number of rows.
func (q *Queue) Len() int { return q.keys.len }

// unpackRow unpacks a row. It returns false if row is empty.
func unpackRow(row packed) (Row, bool) {
	if row == "" {
		return Row{}, false
	}
	p := row.queueItem()
	return p.asRow(), true
}

func unpackRows(rows iter.Seq[packed]) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for row := range rows {
			if r, _ := unpackRow(row); !yield(r) {
				return
			}
		}
	}
}

// Get returns the row with a key.
func (q *Queue) Get(key string) (Row, bool) { return unpackRow(q.keys.get(key)) }

// Min returns the oldest row of the lowest priority.
func (q *Queue) Min() (Row, bool) { return unpackRow(q.all().first("")) }

// Max returns the oldest row of the highest priority.
func (q *Queue) Max() (Row, bool) { return unpackRow(q.all().highest()) }

// NextReady returns the row that a PopMin or, if highest is set, a PopMax would remove.
func (q *Queue) NextReady(highest bool) (Row, bool) {
	if highest {
		return unpackRow(q.ready().highest())
	}
	return unpackRow(q.ready().first(""))
}

// Ascend returns the rows from the lowest priority to the highest.
func (q *Queue) Ascend() iter.Seq[Row] { return unpackRows(q.all().ascend("")) }

// Descend returns the rows from the highest priority to the lowest. Rows of equal priority are in FIFO order.
func (q *Queue) Descend() iter.Seq[Row] { return unpackRows(q.all().claimOrder()) }

func (q *Queue) has(key string) (Value, bool) {
	row, ok := q.Get(key)
	return row.Value, ok
}

func (q *Queue) apply(r *Replica, op *operation, typ uint16, res *Result) {
	switch op.act {
	case Push, Schedule:
		if grew := q.push(r, op, Value{op.value, typ}, res); grew {
			q.evict(r, op.key, res)
		}
	case PopMin, PopMax:
		if row, ok := q.NextReady(op.act == PopMax); ok && r.canRemove(row.Value, op, typ, res) {
			q.noteRemoval(row.Key, res)
			q.remove(r, row.Key, ChangeDeleted, res)
			res.Key, res.Priority = row.Key, row.Priority
		}
	case Delete:
		q.cancel(r, op.key, res)
	case SetPriority, SetValue:
		q.modify(r, op, typ, res)
	case DeleteRange:
		var keys []string
		for row := range q.all().ascend(op.key) {
			if op.to != "" && priorityOf(row.orderKey()) >= op.to {
				break
			}
			keys = append(keys, row.key())
		}
		for _, key := range keys {
			q.cancel(r, key, res)
		}
	case Clear:
		q.clear(r, res)
	case Claim:
		q.claim(r, op, typ, res)
	case NumberJobs:
		q.numberJobs(r)
	case Retry:
		q.retry(r, op.key, res)
	case Complete, Extend, Release:
		q.applyClaimOp(r, op, res)
	default:
		if q.managed != nil {
			q.applyManagedOp(r, op, typ, res)
		}
	}
}

// push adds a row or replaces the row with the same key. It reports whether more rows may now count toward the capacity.
func (q *Queue) push(r *Replica, op *operation, v Value, res *Result) (grew bool) {
	old, had := q.item(op.key)
	p := queueItem{
		key: op.key, orderKey: orderKeyOf(op.priority(), r.sequence()), Value: r.preserveFields(op.key, old.Value, v),
		EnqueuedAt: max(r.applied.Time, 0), Trace: r.trace,
	}
	if op.act == Enqueue {
		p.UniqueFor = op.uniqueFor()
	}
	oldPriority := ""
	if had {
		q.supersede(r, &old)
		q.unlink(&old)
		oldPriority = old.priority()
		if oldPriority == op.priority() {
			p.orderKey = old.orderKey // the row keeps its position
		}
	} else {
		res.Added++
		if q.managed != nil {
			q.managed.results.remove(op.key)
		}
	}
	var due int64
	if op.act != Push && op.ttl > 0 {
		due = r.deadline(op.ttl)
	}
	switch j := q.freshJob(r, op.key, due); {
	case q.managed != nil && op.priority() == string(TopPriority):
		p.job = &Job{State: JobFailed, Attempts: 1, MaxAttempts: 1, Since: p.EnqueuedAt}
	case j.State != JobReady:
		p.job = new(j)
	}
	q.put(&p)
	if q.numbers != nil {
		if had && q.wasAttempted(&old) {
			res.Discarded.Replaced++
			res.Discarded.LastKey = p.key
		}
		if had {
			q.numbers.finish(&old)
		}
		q.numbers.add(&p, r.sequence())
	}
	res.OK, res.Value = had, old.Value
	res.Count++
	r.emit(Change{Kind: ChangePut, Key: p.key, Priority: p.priority(), OldPriority: oldPriority, New: p.Value, Old: old.Value})
	return q.managed == nil || (p.state() != JobFailed && (!had || old.state() == JobFailed))
}

// evict enforces the capacity after a push, starting with the newest row of the lowest priority.
//
// A managed queue does not count failed rows and never evicts a taken row. Retry can fill it beyond its capacity, so it
// evicts only as many rows as the push has added.
func (q *Queue) evict(r *Replica, pushed string, res *Result) {
	evictFrom := func(rows order) {
		var ignored Result
		victim := rows.evictionCandidate().key()
		res.SetEvicted(res.Evicted() || victim == pushed)
		r.evicted = victim
		q.noteRemoval(victim, res)
		q.remove(r, victim, ChangeEvicted, &ignored)
	}
	switch capacity := r.schema.Capacity; {
	case capacity == 0:
	case q.managed == nil:
		for uint64(q.Len()) > capacity {
			evictFrom(q.all())
		}
	case uint64(q.live()) > capacity:
		evictFrom(q.waiting())
	}
}

// modify executes a SetPriority or a SetValue. The row keeps its job state.
func (q *Queue) modify(r *Replica, op *operation, typ uint16, res *Result) {
	old, ok := q.item(op.key)
	if !ok {
		return
	}
	p := old
	if op.act == SetPriority {
		p.orderKey = orderKeyOf(op.priority(), r.sequence())
	} else {
		p.Value = r.preserveFields(op.key, old.Value, Value{op.value, typ})
	}
	q.unlink(&old)
	q.put(&p)
	if q.numbers != nil {
		q.numbers.add(&p, q.numbers.of(&old))
	}
	res.OK, res.Value = true, old.Value
	res.Count++
	r.emit(Change{Kind: ChangePut, Key: p.key, Priority: p.priority(), OldPriority: old.priority(), New: p.Value, Old: old.Value})
}

// cancel removes a row on behalf of a caller that is not its worker.
func (q *Queue) cancel(r *Replica, key string, res *Result) {
	if p, ok := q.item(key); ok {
		q.supersede(r, &p)
		q.noteRemoval(key, res)
		q.remove(r, key, ChangeDeleted, res)
	}
}

// remove removes the row with a key if it exists.
func (q *Queue) remove(r *Replica, key string, kind ChangeKind, res *Result) {
	p, ok := q.unpack(q.keys.remove(key))
	if !ok {
		return
	}
	q.unlink(&p)
	res.OK, res.Value = true, p.Value
	res.Count++
	if q.numbers != nil {
		q.numbers.finish(&p)
	}
	if r.onRemove != nil {
		r.onRemove(key)
	}
	r.notifyFinished(key)
	r.emit(Change{Kind: kind, Key: key, OldPriority: p.priority(), Old: p.Value})
}

func (q *Queue) clear(r *Replica, res *Result) {
	if q.Len() == 0 {
		return
	}
	q.byState[JobTaken].ascend("", func(row packed) bool {
		p, _ := q.unpack(row)
		q.supersede(r, &p)
		return true
	})
	res.Count += q.Len()
	if q.numbers != nil {
		for key := range q.jobs.Scan {
			q.noteRemoval(key, res)
		}
		q.numbers.clear()
	}
	q.queueRows = newQueueRows()
	r.emit(Change{Kind: ChangeCleared})
}

func (q *Queue) frozen() rows {
	f := &Queue{
		keys: q.keys.copy(), jobs: *q.jobs.Copy(), due: *q.due.Copy(), failed: *q.failed.Copy(), readySince: *q.readySince.Copy()}
	for i := range q.byState {
		f.byState[i] = q.byState[i].copy()
	}
	if q.managed != nil {
		f.managed = q.managed.copy()
	}
	if q.numbers != nil {
		f.numbers = q.numbers.copy()
	}
	return f
}
