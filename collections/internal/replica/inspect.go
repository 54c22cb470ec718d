package replica

import (
	"iter"
	"strings"
)

// The functions in this file only read the state. A node uses them to choose commands that every released replica
// applies in the same way.

// TopPriority is higher than every encoded priority. A command assigns it to a row so that the following Claim selects
// that row, and then sets the real priority. This imports a failed job; a managed queue recognizes the priority and
// marks the row as failed directly. No row has this priority between commands.
var TopPriority = Text(strings.Repeat("\xff", 16))

// Overfull reports whether a list exceeds its capacity. Only commands without [Command.V3] cause that, and an Insert
// with V3 would remove all excess elements.
func (r *Replica) Overfull() bool {
	return r.kind == KindList && r.schema.Capacity > 0 && uint64(r.Len()) > r.schema.Capacity
}

// Readable reports whether a program whose types have the given digest can decode a stored value.
func (r *Replica) Readable(v Value, digest uint64) bool {
	var ignored Result
	return r.schema.canDecode(v, r.schema.find(digest), &ignored)
}

// Claimable is like [Queue.Available], but counts only the rows that the types with the given digest can decode, up to
// limit. It calls skip for the other rows that it finds. A paused queue has no claimable rows.
func (r *Replica) Claimable(now int64, digest uint64, limit int, skip func(key string, cause error)) (n int, next int64) {
	q := r.Queue()
	if q.Paused() {
		return 0, 0
	}
	now -= now % millisecond // the time of a Claim has this resolution, so it would not find a job that became due since
	n, next = q.Available(now)
	if len(r.schema.Types) < 2 {
		return min(n, limit), next
	}
	n = 0
	count := func(p queueItem) bool {
		if err := r.schema.decodeError(p.Value, r.schema.find(digest)); err != nil {
			skip(p.key, err)
		} else {
			n++
		}
		return n < limit
	}
	for row := range q.ready().ascend("") {
		if !count(row.queueItem()) {
			break
		}
	}
	for p := range q.overdue(now) {
		if n >= limit || (p.job.nextState() == JobReady && !count(p)) {
			break
		}
	}
	return min(n, limit), next
}

// Blocking returns the number of ready rows that Claim would select before the first row that the given types can
// decode.
func (r *Replica) Blocking(digest uint64) (n int) {
	q := r.Queue()
	for row := range q.ready().claimOrder() {
		if r.Readable(row.queueItem().Value, digest) {
			break
		}
		n++
	}
	return n
}

// ClaimedSince returns the token and key of each job whose latest claim was made by worker after a log position.
func (q *Queue) ClaimedSince(worker string, since LogPosition) iter.Seq2[uint64, string] {
	return func(yield func(uint64, string) bool) {
		q.jobs.Scan(func(key string, j *Job) bool {
			return j.Token == 0 || j.Worker != worker || !tokenAfter(j.Token, since) || yield(j.Token, key)
		})
	}
}

// protected reports whether a row must not be evicted at the given time, because it is a taken or failed job.
func (it *queueItem) protected(now int64) bool {
	if it.job == nil {
		return false
	}
	state := it.job.AsOf(now).State
	return state == JobTaken || state == JobFailed
}

// Admission describes how to add a row to a queue without evicting a taken or failed job.
type Admission uint8

// The admission decisions. A waiting row is a ready or delayed row.
const (
	Admit     Admission = iota // there is room, or the Push evicts a waiting row
	SelfEvict                  // the Push evicts the new row
	Displace                   // a waiting row must be deleted before the Push
	Drop                       // the new row is the lowest waiting row, but the Push would evict a protected row
	Full                       // the queue is full and no row is waiting
)

// Admission decides how to add a row to the queue at the given time. For [Displace], victim is the key of the row to
// delete.
func (r *Replica) Admission(key, priority string, now int64) (a Admission, victim string) {
	q := r.Queue()
	if q.Managed() || q.keys.get(key) != "" || r.schema.Capacity == 0 || uint64(q.Len()) < r.schema.Capacity {
		return Admit, ""
	}
	first, lowest := true, false
	for row := range q.all().evictionOrder() {
		p, _ := q.unpack(row)
		if first {
			lowest = priority <= p.priority()
		}
		switch {
		case p.protected(now):
			first = false
		case lowest:
			return SelfEvict, ""
		case first:
			return Admit, ""
		case priority <= p.priority():
			return Drop, ""
		default:
			return Displace, p.key
		}
	}
	return Full, ""
}

// NeedsAdmission reports whether n new rows with priorities up to priority need [Replica.Admission], because pushing
// them could evict a protected job or find no waiting row. margin is the number of other pushes that may be applied
// first.
func (r *Replica) NeedsAdmission(priority string, n, margin int) bool {
	q, bound := r.Queue(), r.schema.Capacity
	protected := q.byState[JobTaken].len + q.byState[JobFailed].len
	room := bound - min(bound, uint64(q.Len()))
	switch {
	case bound == 0, q.Managed(): // a managed queue protects its jobs itself
		return false
	case protected == 0: // a worker may be claiming the first row, which is evicted last
		return bound <= uint64(n)
	case protected == q.Len() && room < uint64(n):
		return true
	}
	for row := range q.all().evictionOrder() {
		p, _ := q.unpack(row)
		if room >= uint64(n+margin) || priority <= p.priority() {
			break
		}
		if p.protected(0) {
			return true
		}
		room++
	}
	return false
}
