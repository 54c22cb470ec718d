package replica

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Limits and defaults of worker groups. They must not change, because replicas of all releases must agree on them.
const (
	// MaxOpen is the number of open items from which a group admits no further items.
	MaxOpen = 100_000
	// DefaultMaxAttempts is finite, because an item that keeps failing blocks its key.
	DefaultMaxAttempts = 20
	// DefaultMaxFailed is the number of dead letters that a group keeps unless its policy sets a number, up to MaxOpen.
	// See also KeepFailedItems.
	DefaultMaxFailed = 10_000
)

// Workers is a worker group of a log. It admits the log's items in order. An admitted item is open until it is completed,
// becomes a dead letter or is trimmed.
//
// An open item is a job in a managed queue, without its value. If the group is ordered, only one item of each key is a job,
// and the others wait outside the queue.
type Workers struct {
	Name string
	// OrderBy is the field that holds an item's key. It is empty if the group is not ordered.
	OrderBy string
	// Next is the offset of the first item that has not been admitted.
	Next uint64
	// Lost is the number of items that were trimmed before a worker completed them. Unreported is the share of Lost that no
	// claim has reported yet.
	Lost, Unreported uint64
	// Estimated reports that Lost is only an upper bound; see SeekOp.
	Estimated bool
	// StopsKeys makes a dead letter remain the job of its key, so that the later items wait. Such a group drops no dead letters,
	// and counts them toward MaxOpen.
	StopsKeys bool

	// convertedAt is the value of Next when the log got Format5, or zero if the group is newer.
	convertedAt uint64
	// jobs holds the queue. The key of a row is its JobKey, and the value is the hash of its item's key.
	jobs *Replica
	// active maps the hash of each key that has open items to the offset of its job.
	active boxedMap[uint64]
	// waiting holds the other open items, each as the hash of its key followed by its offset.
	waiting btree.Map[string, struct{}]
	// unfinished holds the offsets of the open items and the dead letters. It is derived from jobs and waiting, and is empty in a
	// copy.
	unfinished btree.Set[uint64]
}

const keyHashSize = 8

func newWorkers(name, orderBy string, next uint64) *Workers {
	w := &Workers{Name: strings.Clone(name), OrderBy: strings.Clone(orderBy), Next: next, jobs: New(KindQueue)}
	w.jobs.changes.disabled = true
	w.jobs.onRemove = func(key string) {
		_, offset := SplitJobKey(key)
		w.unfinished.Delete(offset)
	}
	w.Queue().managed = &managedState{policy: DefaultPolicy}
	w.Queue().managed.policy.MaxFailed = DefaultMaxFailed
	return w
}

func (w *Workers) copy() *Workers {
	return &Workers{
		Name: w.Name, OrderBy: w.OrderBy, Next: w.Next, Lost: w.Lost, Unreported: w.Unreported, Estimated: w.Estimated, convertedAt: w.convertedAt,
		StopsKeys: w.StopsKeys, jobs: &Replica{kind: KindQueue, rows: w.Queue().frozen()}, active: *w.active.Copy(), waiting: *w.waiting.Copy(),
	}
}

// Workers returns the worker group with a name, or nil if there is none.
func (l *Log) Workers(name string) *Workers {
	w, _ := l.workers.Get(name)
	return w
}

// AllWorkers returns the worker groups in the order of their names.
func (l *Log) AllWorkers() iter.Seq[*Workers] {
	return func(yield func(*Workers) bool) {
		l.workers.Scan(func(_ string, w *Workers) bool { return yield(w) })
	}
}

// QueueOf returns the queue that holds the job with a key: the rows of a queue, or the queue of a log's worker group. It is
// empty if that group does not exist.
func (r *Replica) QueueOf(key string) *Queue {
	if r.kind != KindLog {
		return r.Queue()
	}
	name, _ := SplitJobKey(key)
	if w := r.Log().Workers(name); w != nil {
		return w.Queue()
	}
	return &Queue{queueRows: newQueueRows()}
}

// Queue returns the group's jobs. The caller must not modify them.
func (w *Workers) Queue() *Queue { return w.jobs.Queue() }

// Open returns the number of open items.
func (w *Workers) Open() int { return w.Queue().live() + w.waiting.Len() }

// Room returns the number of items that the group may still admit.
func (w *Workers) Room() int { return max(MaxOpen-w.Open()-w.Stopped(), 0) }

// Stopped returns the number of keys that are stopped at a dead letter.
func (w *Workers) Stopped() int {
	if !w.StopsKeys {
		return 0
	}
	return w.Queue().byState[JobFailed].len
}

// Unfinished returns the offset of the oldest job, or Next if there is none. It skips the dead letters whose keys have continued.
func (w *Workers) Unfinished() uint64 {
	if w.StopsKeys {
		return w.oldestJob(w.Queue().byState[:])
	}
	return w.oldestJob(w.Queue().byState[:JobFailed])
}

// OldestFailed returns the offset of the oldest dead letter, or Next if there is none.
func (w *Workers) OldestFailed() uint64 { return w.oldestJob(w.Queue().byState[JobFailed:]) }

func (w *Workers) oldestJob(states order) uint64 {
	if row := states.highest(); row != "" {
		_, offset := SplitJobKey(row.key())
		return offset
	}
	return w.Next
}

// Needed returns the lowest offset, from an offset on, that the group may still deliver. That includes its dead letters.
func (w *Workers) Needed(from uint64) uint64 {
	needed := max(w.Next, from)
	w.unfinished.Ascend(from, func(offset uint64) bool {
		needed = offset
		return false
	})
	return needed
}

// maxFinishedScan limits the unfinished offsets that one call of Finished visits.
const maxFinishedScan = 256

// Finished returns up to [MaxFinished] ranges of offsets that the group will not deliver again unless it is moved. There can be
// as many such ranges as unfinished items, so choice selects where the sample starts. Random choices soon cover all of them.
func (w *Workers) Finished(choice uint64) (ranges []Range) {
	n := w.unfinished.Len()
	start := int(choice % uint64(n+1))
	for k := 0; k <= min(n, maxFinishedScan) && len(ranges) < MaxFinished; k++ {
		i := (start + k) % (n + 1)
		below, _ := w.unfinished.GetAt(i - 1) // zero for the first range
		above, ok := w.unfinished.GetAt(i)
		if !ok {
			above = w.Next
		}
		if below+1 < above {
			ranges = append(ranges, Range{below + 1, above - 1})
		}
	}
	return ranges
}

// HasWaiting reports whether items wait for the job of the key with a hash.
func (w *Workers) HasWaiting(hash uint64) bool {
	_, ok := w.firstWaiting(string(binary.BigEndian.AppendUint64(nil, hash)))
	return ok
}

// HasOpenFromEarlierFormat reports whether the key with a hash has open items that were admitted before Format5.
func (w *Workers) HasOpenFromEarlierFormat(hash uint64) bool {
	offset, ok := w.active.Get(string(binary.BigEndian.AppendUint64(nil, hash)))
	return ok && offset < w.convertedAt
}

// Claimable returns the number of jobs that a claim at now may find without admitting items, and the next time at which a
// delay or lease expires. It counts a job that is about to become a dead letter, because that frees its key.
func (w *Workers) Claimable(now int64) (n int, next int64) {
	q := w.Queue()
	for range q.overdue(now) {
		n++
	}
	return n + q.byState[JobReady].len, q.nextDueAfter(now)
}

func (l *Log) applyWorkersOp(r *Replica, op *operation, res *Result) {
	name, offset := op.key, uint64(0)
	if op.act < Append {
		name, offset = SplitJobKey(op.key)
	}
	w := l.Workers(name)
	if w == nil && op.act == OpenWorkers {
		if l.workers.Len() >= MaxConsumers || len(name) > MaxNameSize || len(op.to) > MaxNameSize {
			res.Problem = TooManyConsumers
			return
		}
		w = newWorkers(name, op.to, min(max(op.offset(), l.floor), l.Next()))
		l.workers.Set(w.Name, w)
		res.Added = 1
	}
	if w == nil {
		if op.act == ClaimItems {
			res.Problem = CheckFailed
		}
		return
	}
	w.advance(r, l)
	switch op.act {
	case OpenWorkers:
		res.OK, res.Key = true, w.OrderBy
		if op.stopsKeys() && r.format >= Format6 && op.to != "" && op.to == w.OrderBy {
			res.Problem = w.stopKeys()
		}
	case ClaimItems:
		l.claim(r, w, op, res)
	case SeekWorkers:
		moved := newWorkers(name, w.OrderBy, min(max(op.offset(), 1), l.Next()))
		moved.Queue().managed, moved.Estimated = w.Queue().managed, op.estimated() && r.format >= Format5
		moved.Queue().managed.totals.Dropped, moved.StopsKeys = 0, w.StopsKeys
		l.workers.Set(moved.Name, moved)
		res.OK = true
	case DeleteWorkers:
		_, res.OK = l.workers.Delete(name)
	case Complete, Extend, Release, Fail, Detach:
		w.settle(op, offset, res)
	case Retry, RetryFailed:
		w.retry(op, res)
	case SetPolicy, PurgeFailed:
		w.administer(op, res)
	}
	w.Queue().enforceRetention(w.jobs)
}

// stopKeys sets StopsKeys, unless the keys of dead letters have already continued.
func (w *Workers) stopKeys() Problem {
	if !w.StopsKeys && w.Queue().failed.Len() > 0 {
		return CheckFailed
	}
	w.StopsKeys = true
	w.limitFailed()
	return None
}

// advance moves the group's clock, and counts the items that the log has trimmed as lost.
func (w *Workers) advance(r *Replica, l *Log) {
	q, now := w.Queue(), r.applied.Time
	w.jobs.applied, w.jobs.format = LogPosition{Version: l.steps, Time: now}, r.format
	var failing []string
	for p := range q.overdue(now) {
		if p.job.nextState() == JobFailed && !w.StopsKeys {
			failing = append(failing, p.Data)
		}
	}
	q.expire(w.jobs, now)
	for _, hash := range failing {
		w.activateNext(hash)
	}
	if w.Next < l.floor {
		w.lose(l.floor - w.Next)
		w.Next = l.floor
	}
	// A taken job is not lost, because its worker has the value. A delayed job is counted when it becomes ready.
	for row := q.ready().highest(); row != ""; row = q.ready().highest() {
		p := row.queueItem()
		if _, offset := SplitJobKey(p.key); offset >= l.floor {
			break
		}
		q.remove(w.jobs, p.key, ChangeDeleted, new(Result))
		w.lose(1)
		w.activateNext(p.Data)
	}
}

func (w *Workers) lose(n uint64) { w.Lost, w.Unreported = w.Lost+n, w.Unreported+n }

// open makes an item a job, or lets it wait if its key has a job. hash is empty if the group is not ordered.
func (w *Workers) open(hash string, offset uint64) {
	w.unfinished.Insert(offset)
	if hash != "" {
		if _, busy := w.active.Get(hash); busy {
			w.waiting.Set(string(binary.BigEndian.AppendUint64([]byte(hash), offset)), struct{}{})
			return
		}
		w.active.Set(hash, offset)
	}
	priority := string(binary.BigEndian.AppendUint64(nil, ^offset)) // the oldest item is claimed first
	w.Queue().push(w.jobs, &operation{act: Push, key: JobKey(w.Name, offset), to: priority}, Value{hash, 1}, new(Result))
}

// activateNext must be called when the job of a key has ended. It makes the key's oldest waiting item a job.
func (w *Workers) activateNext(hash string) {
	if hash == "" {
		return
	}
	w.active.Delete(hash)
	if next, ok := w.firstWaiting(hash); ok {
		w.waiting.Delete(next)
		w.open(next[:keyHashSize], binary.BigEndian.Uint64([]byte(next[keyHashSize:])))
	}
}

// firstWaiting returns the element of waiting for the oldest waiting item of a key.
func (w *Workers) firstWaiting(hash string) (first string, ok bool) {
	w.waiting.Ascend(hash, func(k string, _ struct{}) bool {
		first = k
		return false
	})
	return first, strings.HasPrefix(first, hash)
}

// claim executes a ClaimItems.
func (l *Log) claim(r *Replica, w *Workers, op *operation, res *Result) {
	var req ClaimRequest
	if wirefmt.Decode([]byte(op.value), &req) != nil || !r.inHistory(req.History) {
		req = ClaimRequest{}
	}
	if req.Floor > l.floor {
		l.floor = min(req.Floor, l.Next())
		w.advance(r, l)
	}
	if req.Fresh && w.Queue().Len() == 0 && w.Queue().Totals() == (Totals{}) {
		w.Lost, w.Unreported = 0, 0
	}
	var out Claims
	if w.Unreported > 0 && len(req.Leases) > 0 {
		out.Lost = w.Unreported
		out.Oldest = l.floor
		w.Unreported = 0
		req.Leases = nil
		res.setEstimated(w.Estimated)
	}
	w.admit(l, &req)
	q, claim := w.Queue(), operation{act: Claim, to: op.worker(), at: req.MaxAttempts}
	if claim.at == 0 {
		claim.at = DefaultMaxAttempts
	}
	for _, lease := range req.Leases {
		var job Result
		l.steps++
		w.jobs.applied.Version, claim.ttl = l.steps, int64(lease)
		q.claim(w.jobs, &claim, 0, &job)
		if !job.OK {
			break
		}
		_, offset := SplitJobKey(job.Key)
		out.Jobs, res.Token = append(out.Jobs, ItemClaim{offset, job.Token, uint64(job.Count)}), job.Token
	}
	out.More = q.byState[JobReady].len > 0 || (w.OrderBy == "" && w.Next < l.Next() && w.Room() > 0)
	res.OK, res.Key = true, string(wirefmt.Append(nil, &out))
}

// admit opens further items: in an ordered group those whose keys the request holds, and otherwise as many as it can claim.
func (w *Workers) admit(l *Log, req *ClaimRequest) {
	for ; w.Next < l.Next() && w.Room() > 0; w.Next++ {
		switch {
		case w.OrderBy == "" && w.Queue().byState[JobReady].len < len(req.Leases):
			w.open("", w.Next)
		case w.OrderBy != "" && w.OrderBy == req.OrderBy && w.Next >= req.From && w.Next-req.From < uint64(len(req.Keys)):
			w.open(string(binary.BigEndian.AppendUint64(nil, req.Keys[w.Next-req.From])), w.Next)
		default:
			return
		}
	}
}

// settle executes a worker's operation on its job.
func (w *Workers) settle(op *operation, offset uint64, res *Result) {
	q := w.Queue()
	p, ok := q.item(op.key)
	if !ok || (p.state() == JobFailed && op.act != Complete) { // the key may have moved on, so the job must not run again
		return
	}
	var inner Result
	q.applyClaimOp(w.jobs, op, &inner)
	settled, exists := q.item(op.key)
	ended := !exists || (settled.state() == JobFailed && !w.StopsKeys)
	if active, _ := w.active.Get(p.Data); active == offset && ended {
		w.activateNext(p.Data)
	}
	res.OK = inner.OK
}

// retry executes a Retry or a RetryFailed. The dead letters of a key run in the order of their offsets, after its current job.
// A dead letter that has stopped its key runs first.
func (w *Workers) retry(op *operation, res *Result) {
	q := w.Queue()
	var failed []queueItem
	if op.act == RetryFailed {
		for row := range order(q.byState[JobFailed:]).claimOrder() {
			failed = append(failed, row.queueItem())
		}
	} else if p, ok := q.item(op.key); ok && p.state() == JobFailed {
		failed = append(failed, p)
	} else {
		q.retry(w.jobs, op.key, res)
	}
	for _, p := range failed {
		q.remove(w.jobs, p.key, ChangeDeleted, new(Result))
		_, offset := SplitJobKey(p.key)
		if w.StopsKeys {
			w.active.Delete(p.Data)
		}
		w.open(p.Data, offset)
		res.OK, res.Count = true, res.Count+1
	}
}

// administer executes a SetPolicy or a PurgeFailed.
func (w *Workers) administer(op *operation, res *Result) {
	q := w.Queue()
	if op.act == PurgeFailed {
		for res.Count = q.failed.Len(); q.failed.Len() > 0; {
			_, key := earliest(&q.failed)
			p, _ := q.item(key)
			q.remove(w.jobs, key, ChangeDeleted, new(Result))
			if w.StopsKeys {
				w.activateNext(p.Data)
			}
		}
		return
	}
	q.applyManagedOp(w.jobs, op, 0, res)
	w.limitFailed()
}

// limitFailed adjusts the policy's limits on dead letters to the group's limits.
func (w *Workers) limitFailed() {
	switch p := &w.Queue().managed.policy; {
	case w.StopsKeys:
		p.MaxFailed, p.FailedTTL = 0, 0
	case p.MaxFailed == 0:
		p.MaxFailed = DefaultMaxFailed
	default:
		p.MaxFailed = min(p.MaxFailed, MaxOpen)
	}
}
