package replica

import (
	"iter"
	"strings"
)

// TopPriority is higher than every encoded priority. A Push with it creates a failed job, whose real priority the
// command then sets. In a queue that is not managed, it makes the following Claim select the row.
// No row has this priority between commands.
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
	if r.schema.Versions() == nil {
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

// NextSizes returns the sizes in bytes of the jobs that the next claims may get: up to limit ready jobs in the order of their
// claims, followed by up to limit jobs whose delay or lease has expired.
func (q *Queue) NextSizes(now int64, limit int) (sizes []int) {
	for row := range q.ready().claimOrder() {
		if len(sizes) == limit {
			break
		}
		sizes = append(sizes, len(row))
	}
	limit += len(sizes)
	for p := range q.overdue(now) {
		if len(sizes) == limit {
			break
		}
		sizes = append(sizes, len(p.key)+len(p.Data))
	}
	return sizes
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
