package pebble

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// job is one queued write. Fields with a zero value are ignored, and fill applies the others.
type job struct {
	// log is the log to which the remaining fields apply. It is nil if the job writes only kv or layout.
	log *log
	// kv is a key that does not belong to a log.
	kv *keyValue
	// layout is the minimum layout version of the store.
	layout byte

	// base replaces the position before the first entry.
	base *raftpb.SnapshotMetadata
	// clear deletes all entries.
	clear bool
	// wasEmpty is true if clear finds no entries. A needless range deletion would slow down the reads of all groups.
	wasEmpty bool
	// deleted is a range of entries to delete, after clear and before entries are written.
	deleted span
	// replacedFrom, if not zero, is the index from which all previous entries are deleted or replaced.
	replacedFrom uint64
	state        *raftpb.HardState
	record       []byte
	schema       []byte
	entries      []*raftpb.Entry
	// sealFile makes later entries start a new entry file.
	sealFile bool
	// purgeEnd requests a purge of the deleted entries below this key, once the job is synced.
	purgeEnd []byte

	// seq, if not zero, is reported to the log once the job is synced.
	seq uint64
	// done receives the result. It has capacity one, and is nil if no caller waits.
	done chan error
	// size is the approximate size of the job in bytes.
	size int
}

// keyValue is a key to write. An empty value deletes the key.
type keyValue struct{ key, value []byte }

// span is the range of entry indices [from, to).
type span struct{ from, to uint64 }

// jobOverhead is the number of bytes that each job counts in addition to its data.
const jobOverhead = 256

func (j *job) computeSize() {
	j.size = jobOverhead + len(j.record) + len(j.schema)
	if j.kv != nil {
		j.size += len(j.kv.value)
	}
	for _, e := range j.entries {
		j.size += len(e.Data) + entryHeaderSize + entryKeySize
	}
}

// queue holds the jobs of all groups in order, until the writer takes them. It applies backpressure: put blocks while
// the queue holds more than maxBytes.
type queue struct {
	maxBytes int
	// mu guards jobs, bytes and stopped.
	mu sync.Mutex
	// changed is signaled when the queue becomes non-empty, has room again, or is stopped.
	changed sync.Cond
	jobs    []*job
	bytes   int
	// stopped is true once put rejects new jobs.
	stopped bool
	// writerDone is closed when the writer has returned.
	writerDone chan struct{}
}

func (q *queue) init(maxBytes int) {
	q.maxBytes = maxBytes
	q.changed.L = &q.mu
	q.writerDone = make(chan struct{})
}

// put adds a job. It blocks while the queue is full, and returns false if the queue is stopped.
func (q *queue) put(j *job) bool {
	j.computeSize()
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.bytes > q.maxBytes && !q.stopped {
		q.changed.Wait()
	}
	if q.stopped {
		return false
	}
	q.jobs = append(q.jobs, j)
	q.bytes += j.size
	if len(q.jobs) == 1 {
		q.changed.Broadcast()
	}
	return true
}

// dequeue moves jobs from the queue to out: at least one, and otherwise up to maxBatchBytes. It blocks while the queue
// is empty. Once the queue is stopped and empty, it returns out unchanged.
func (q *queue) dequeue(out []*job) []*job {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.jobs) == 0 && !q.stopped {
		q.changed.Wait()
	}
	n, bytes := 0, 0
	for n < len(q.jobs) && (n == 0 || bytes+q.jobs[n].size <= min(maxBatchBytes, q.maxBytes/4)) {
		bytes += q.jobs[n].size
		n++
	}
	out = append(out, q.jobs[:n]...)
	rest := copy(q.jobs, q.jobs[n:])
	clear(q.jobs[rest:])
	q.jobs = q.jobs[:rest]
	if q.bytes > q.maxBytes {
		q.changed.Broadcast()
	}
	q.bytes -= bytes
	return out
}

func (q *queue) stop() {
	q.mu.Lock()
	q.stopped = true
	q.changed.Broadcast()
	q.mu.Unlock()
}

// queuedBytes returns the total size of the queued jobs.
func (q *queue) queuedBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// runWriter is the writer goroutine. It repeatedly dequeues the jobs of all groups, commits them as one synced batch,
// and notifies their logs and callers.
func (s *store) runWriter() {
	defer close(s.queue.writerDone)
	defer s.reclaimer.stop()
	// Pebble's own disk health check is active only with its default file system.
	slow := time.AfterFunc(s.slowThreshold, func() {
		if s.failure.Load() == nil {
			s.log.Warn("the disk is slow: a write is still in progress", "for", s.slowThreshold)
		}
	})
	slow.Stop()
	var jobs []*job
	for {
		jobs = s.queue.dequeue(jobs[:0])
		if len(jobs) == 0 {
			return
		}
		start := time.Now()
		slow.Reset(s.slowThreshold)
		bytes, err := s.commit(jobs)
		if !slow.Stop() && err == nil {
			s.log.Info("the slow write has finished", "took", time.Since(start).Round(time.Millisecond))
		}
		if p := s.failure.Load(); p != nil {
			err = *p
		}
		if err == nil {
			s.metrics.observeBatch(len(jobs), bytes, time.Since(start))
		}
		for _, j := range jobs {
			if j.seq != 0 {
				j.log.writtenSeq = j.seq
			}
		}
		for _, j := range jobs {
			if j.done != nil {
				j.done <- err
			}
			if j.seq != 0 && j.seq == j.log.writtenSeq && err == nil {
				j.log.report(j.seq, nil)
			}
		}
		clear(jobs)
		if err != nil {
			return
		}
	}
}

// commit writes jobs as one batch and blocks until the batch is synced.
func (s *store) commit(jobs []*job) (bytes int, err error) {
	if p := panics.Catch(func() { bytes, err = s.writeBatch(jobs) }); p != nil {
		err = fmt.Errorf("database: %v", p.Value)
	}
	if err != nil {
		s.fail(err)
	}
	return bytes, err
}

// writeBatch implements commit. Pebble reports some disk errors with a panic.
func (s *store) writeBatch(jobs []*job) (bytes int, err error) {
	b := s.db.NewBatch()
	for _, j := range jobs {
		if err := s.fill(b, j); err != nil {
			return 0, err
		}
	}
	if s.files.inUse() {
		if err := s.raiseLayout(b, filesLayout); err != nil {
			return 0, err
		}
	}
	if bytes, err = s.files.sync(); err != nil {
		return 0, err
	}
	bytes += b.Len()
	if err := b.Commit(pebble.Sync); err != nil {
		return 0, err
	}
	s.reclaimer.add(s.files.takeObsolete())
	s.space.countWritten(bytes)
	for _, j := range jobs {
		if j.purgeEnd != nil {
			chans.Signal(s.purgeRequested)
		}
	}
	return bytes, b.Close()
}

func (s *store) fill(b *pebble.Batch, j *job) error {
	if p := j.kv; p != nil && len(p.value) == 0 {
		if err := b.Delete(p.key, nil); err != nil {
			return err
		}
	} else if p != nil {
		if err := b.Set(p.key, p.value, nil); err != nil {
			return err
		}
	}
	if err := s.raiseLayout(b, j.layout); err != nil {
		return err
	}
	if j.log == nil {
		return nil
	}
	group := j.log.group
	if j.sealFile {
		s.files.seal(group)
	}
	if j.purgeEnd != nil {
		if err := b.Set(newPurgeKey(), j.purgeEnd, nil); err != nil {
			return err
		}
	}
	if j.clear && !j.wasEmpty {
		if err := b.DeleteRange(entryKey(group, 0), entriesEnd(group), nil); err != nil {
			return err
		}
	}
	if j.clear {
		if err := s.files.drop(b, group, math.MaxUint64); err != nil {
			return err
		}
	}
	if j.base != nil {
		v, err := encodeBase(j.base)
		if err != nil {
			return err
		}
		if err := b.Set(fieldKey(group, baseField), v, nil); err != nil {
			return err
		}
		if err := s.files.drop(b, group, j.base.GetIndex()); err != nil {
			return err
		}
	}
	if j.deleted.from < j.deleted.to {
		if err := b.DeleteRange(entryKey(group, j.deleted.from), entryKey(group, j.deleted.to), nil); err != nil {
			return err
		}
	}
	if j.replacedFrom != 0 {
		if err := s.files.truncate(b, group, j.replacedFrom); err != nil {
			return err
		}
	}
	if j.state != nil {
		op := b.SetDeferred(fieldKeySize, stateSize)
		copy(op.Key, fieldKey(group, stateField))
		putState(op.Value, j.state)
		if err := op.Finish(); err != nil {
			return err
		}
	}
	if j.record != nil {
		if err := b.Set(fieldKey(group, recordField), j.record, nil); err != nil {
			return err
		}
	}
	if j.schema != nil {
		if err := b.Set(fieldKey(group, schemaField), j.schema, nil); err != nil {
			return err
		}
	}
	for _, e := range j.entries {
		if err := s.putEntry(b, group, e); err != nil {
			return err
		}
	}
	return nil
}
