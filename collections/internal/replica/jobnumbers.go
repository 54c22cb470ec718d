package replica

import (
	"encoding/binary"
	"strings"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// jobNumbers identifies the jobs of a queue for steps. The number of a job is the Replica.sequence of its push, so it is never
// used again within a history. A queue has no jobNumbers until it executes a NumberJobs.
type jobNumbers struct {
	// moved holds the numbers that differ from the sequence in the job's order key, by the job's key.
	moved expiringMap[uint64]
	// unfinished holds the numbers of all jobs. It is derived from the rows.
	unfinished btree.Set[uint64]
	// gaps holds each unfinished number, or zero, after which a job was finished before the next unfinished number.
	gaps btree.Set[uint64]
	// highest is the highest number that a job has had.
	highest uint64
	// released holds the unfinished numbers of the jobs that a worker has released, because that can erase the attempt from the
	// job's state. It serves only for warnings, and is in neither copies nor snapshots.
	released btree.Set[uint64]
}

func (it *queueItem) orderSequence() uint64 {
	return binary.BigEndian.Uint64([]byte(it.orderKey[len(it.priority()):]))
}

// numberJobs executes a NumberJobs.
func (q *Queue) numberJobs(r *Replica) {
	if q.numbers == nil && r.format >= Format7 {
		q.numbers = new(jobNumbers)
		q.numbers.index(q)
	}
}

// index adds all jobs of a queue to the unfinished numbers.
func (s *jobNumbers) index(q *Queue) {
	for row := range q.all().ascend("") {
		p := row.queueItem()
		s.add(&p, s.of(&p))
	}
}

// of returns the number of a job.
func (s *jobNumbers) of(p *queueItem) uint64 {
	if e, ok := s.moved.get(p.key); ok {
		return e.value
	}
	return p.orderSequence()
}

// add gives a number to a job.
func (s *jobNumbers) add(p *queueItem, n uint64) {
	s.unfinished.Insert(n)
	s.highest = max(s.highest, n)
	if n != p.orderSequence() {
		s.moved.set(strings.Clone(p.key), n, 0)
	}
}

// finish records that a job was removed or replaced.
func (s *jobNumbers) finish(p *queueItem) {
	n, below := s.of(p), uint64(0)
	s.moved.remove(p.key)
	s.unfinished.Delete(n)
	s.released.Delete(n)
	s.unfinished.Descend(n, func(m uint64) bool {
		below = m
		return false
	})
	s.gaps.Delete(n)
	s.gaps.Insert(below)
}

// clear finishes all jobs.
func (s *jobNumbers) clear() {
	*s = jobNumbers{highest: s.highest}
	s.gaps.Insert(0)
}

// finished is like [Workers.Finished].
func (s *jobNumbers) finished(choice uint64) (ranges []Range) {
	n := s.gaps.Len()
	for i := range min(n, MaxFinished) {
		below, _ := s.gaps.GetAt((int(choice%uint64(n)) + i) % n)
		r := Range{below + 1, s.highest}
		s.unfinished.Ascend(r.First, func(above uint64) bool {
			r.Last = above - 1
			return false
		})
		ranges = append(ranges, r)
	}
	return ranges
}

func (s *jobNumbers) copy() *jobNumbers {
	return &jobNumbers{moved: s.moved.copy(), unfinished: *s.unfinished.Copy(), gaps: *s.gaps.Copy(), highest: s.highest}
}

// numberFields reads or writes the numbers of a queue whose rows are known.
func (q *Queue) numberFields(c *wirefmt.Coder) {
	numbered := q.numbers != nil
	c.Bool(&numbered)
	if !numbered {
		return
	}
	if !c.Writes() {
		q.numbers = new(jobNumbers)
		defer q.numbers.index(q)
	}
	s, number := q.numbers, func(n *uint64, c *wirefmt.Coder) { wirefmt.Uint(c, n) }
	wirefmt.Uint(c, &s.highest)
	s.moved.fields(c, number)
	wirefmt.Each(c, s.gaps.Len(), s.gaps.Scan, number, func(n *uint64) { s.gaps.Insert(*n) })
}
