package replica

import (
	"iter"
	"math"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

const (
	// MaxResultSize limits CompletedJob.Result, in bytes. It leaves room for the rest of the command.
	MaxResultSize = sizelimit.Max - 4096
	// completedJobOverhead is what a completed job counts toward ResultPolicy.MaxBytes in addition to its strings.
	completedJobOverhead = 128
	// maxOverflowBytes limits the size of resultStore.overflow.
	maxOverflowBytes = 16 << 20
)

// ResultPolicy determines how a queue keeps completed jobs. The zero value keeps none, and other values need Format6.
type ResultPolicy struct {
	// TTL is how long a job is kept after its completion.
	TTL time.Duration
	// MaxBytes limits the total size of the completed jobs. Those that expire first are dropped.
	MaxBytes int64
}

// Fields implements [wirefmt.Message].
func (p *ResultPolicy) Fields(c *wirefmt.Coder) {
	wirefmt.Int(c, &p.TTL, math.MaxInt64)
	wirefmt.Int(c, &p.MaxBytes, math.MaxInt64)
}

// CompletedJob is what a queue keeps of a completed job.
type CompletedJob struct {
	Key string
	// Result is the Value of the Complete operation. It may be empty.
	Result    string
	Attempts  uint64
	LastError string
	// At is the time of the completion, in Unix nanoseconds.
	At int64
}

func (j *CompletedJob) size() int64 {
	return int64(len(j.Key) + len(j.Result) + len(j.LastError) + completedJobOverhead)
}

// resultStore holds the completed jobs of a queue. A key is never both in the store and a row of the queue.
type resultStore struct {
	// jobs holds the jobs without their Key.
	jobs expiringMap[CompletedJob]
	// size is the total size of the jobs, and dropped counts those that were removed because of ResultPolicy.MaxBytes.
	size    int64
	dropped uint64
	// overflow holds the latest jobs that were dropped in favor of older jobs, which happens after the TTL was shortened. It
	// is a local cache for reads: snapshots omit it, and no command may depend on it. It is nil while it is empty.
	overflow *resultStore
}

func (s *resultStore) copy() resultStore {
	out := resultStore{jobs: s.jobs.copy(), size: s.size, dropped: s.dropped}
	if s.overflow != nil {
		out.overflow = new(s.overflow.copy())
	}
	return out
}

func (s *resultStore) get(key string) (CompletedJob, bool) {
	e, ok := s.jobs.get(key)
	e.value.Key = e.key
	return e.value, ok
}

func (s *resultStore) add(j CompletedJob, expires int64) {
	key := j.Key
	s.size += j.size()
	j.Key, j.Result = "", strings.Clone(j.Result)
	s.jobs.set(key, j, expires)
}

func (s *resultStore) remove(key string) {
	if j, ok := s.get(key); ok {
		s.size -= j.size()
		s.jobs.remove(key)
	} else if s.overflow != nil {
		s.overflow.remove(key)
	}
}

// trim removes the jobs that have expired at now, and those beyond the policy's size limit.
func (s *resultStore) trim(now int64, p ResultPolicy) {
	limit := p.MaxBytes
	if p.TTL == 0 {
		limit = math.MaxInt64
	}
	for at, key := earliest(&s.jobs.due); at != 0 && (at <= now || (s.size > limit && !s.isOnlyLargeResult(key))); at, key = earliest(&s.jobs.due) {
		if at > now {
			s.dropped++
			s.addToOverflow(key, at)
		}
		s.remove(key)
	}
	for s.overflow != nil {
		switch at, key := earliest(&s.overflow.jobs.due); {
		case at == 0:
			s.overflow = nil
		case at <= now || s.overflow.size > min(limit, maxOverflowBytes):
			s.overflow.remove(key)
		default:
			return
		}
	}
}

// isOnlyLargeResult reports whether the store has only the job with a key, and that job's result needs Format9. Such a result may
// exceed ResultPolicy.MaxBytes on its own, and must not be dropped before anybody can read it.
func (s *resultStore) isOnlyLargeResult(key string) bool {
	j, _ := s.get(key)
	return s.jobs.len() == 1 && len(j.Result) > maxResultBeforeFormat9
}

// addToOverflow copies a job to the overflow if it is newer than the job that expires last.
func (s *resultStore) addToOverflow(key string, expires int64) {
	cursor, _, _ := s.jobs.due.Max()
	_, lastKey := splitDue(cursor)
	last, _ := s.get(lastKey)
	if j, _ := s.get(key); j.At > last.At {
		if s.overflow == nil {
			s.overflow = new(resultStore)
		}
		s.overflow.add(j, expires)
	}
}

func (s *resultStore) fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &s.dropped)
	s.jobs.fields(c, func(j *CompletedJob, c *wirefmt.Coder) {
		c.Text(&j.Result, MaxResultSize)
		wirefmt.Uint(c, &j.Attempts)
		c.Text(&j.LastError, MaxErrorSize)
		timeField(c, &j.At)
	})
	if c.Writes() {
		return
	}
	for e := range s.jobs.all() {
		s.size += e.value.size() + int64(len(e.key))
	}
}

// keepResult records a completed job if the policy asks for that.
func (m *managedState) keepResult(r *Replica, p *queueItem, result string) {
	policy := m.policy.Results
	if policy.TTL == 0 {
		return
	}
	if len(result) > MaxResultSize { // writers reject such a result
		result = ""
	}
	job := CompletedJob{Key: p.key, Result: result, Attempts: p.job.Attempts, LastError: p.job.LastError, At: max(r.applied.Time, 0)}
	m.results.add(job, r.deadline(int64(policy.TTL)))
}

// Completed returns the completed job with a key, unless it has expired at now.
func (q *Queue) Completed(key string, now int64) (CompletedJob, bool) {
	if q.managed == nil {
		return CompletedJob{}, false
	}
	for s := &q.managed.results; s != nil; s = s.overflow {
		if e, ok := s.jobs.get(key); ok && e.expires > now {
			return s.get(key)
		}
	}
	return CompletedJob{}, false
}

// CompletedAfter returns the completed jobs that have not expired at now, each with its cursor. It continues after a
// cursor, or starts with the job that expires last if after is empty.
func (q *Queue) CompletedAfter(after string, now int64) iter.Seq2[string, CompletedJob] {
	return func(yield func(string, CompletedJob) bool) {
		if q.managed == nil {
			return
		}
		store, from := &q.managed.results, after
		if from == "" {
			from = dueKey(math.MaxInt64, "")
		}
		store.jobs.due.Descend(from, func(cursor string, _ struct{}) bool {
			expires, key := splitDue(cursor)
			j, _ := store.get(key)
			return expires > now && (cursor == after || yield(cursor, j))
		})
	}
}

// Results returns the number of completed jobs that the queue keeps, and the number that it has dropped before their
// expiry because of [ResultPolicy].MaxBytes.
func (q *Queue) Results() (kept int, dropped uint64) {
	if q.managed == nil {
		return 0, 0
	}
	return q.managed.results.jobs.len(), q.managed.results.dropped
}

// KeepsResult reports that the queue of a successful Claim keeps the results of its jobs.
func (r *Result) KeepsResult() bool { return r.flag }

func (r *Result) setKeepsResult(keeps bool) { r.flag = keeps }
