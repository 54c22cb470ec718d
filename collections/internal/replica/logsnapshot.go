package replica

import (
	"encoding/binary"
	"math"

	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// maxSegmentSize is an upper bound on the size of a part or a tail, in bytes.
const maxSegmentSize = 2 * max(maxPartSize, sizelimit.Max)

// fields reads or writes a log without the content of its parts.
func (l *Log) fields(c *wirefmt.Coder) {
	wirefmt.Int(c, &l.KeepBytes, math.MaxInt64)
	wirefmt.Int(c, &l.KeepFor, math.MaxInt64)
	c.Bool(&l.bytesSet)
	c.Bool(&l.ageSet)
	wirefmt.Uint(c, &l.floor)
	timeField(c, &l.droppedTime)
	wirefmt.Uint(c, &l.steps)
	timeField(c, &l.swept)
	l.itemFields(c)
	l.cursorFields(c)
	wirefmt.Each(c, l.workers.Len(), l.AllWorkers(), func(w **Workers, c *wirefmt.Coder) {
		if !c.Writes() {
			*w = newWorkers("", "", 0)
		}
		(*w).fields(c)
	}, func(w **Workers) {
		if _, duplicate := l.workers.Set((*w).Name, *w); duplicate || (*w).Next > l.Next() {
			c.Fail("invalid worker group %q", (*w).Name)
		}
	})
}

// extensionFields reads or writes what Format5 adds to a log.
func (l *Log) extensionFields(c *wirefmt.Coder) {
	timeField(c, &l.expiredBefore)
	for _, name := range l.cursors.Keys() {
		x, _ := l.cursors.Get(name)
		c.Bool(&x.Estimated)
		if !c.Writes() {
			l.cursors.Set(name, x)
		}
	}
	for w := range l.AllWorkers() {
		c.Bool(&w.Estimated)
		wirefmt.Uint(c, &w.convertedAt)
		wirefmt.Uint(c, &w.Queue().managed.totals.Dropped)
	}
}

// hasFormat6Fields reports whether any of the format6Fields is set.
func (l *Log) hasFormat6Fields() bool {
	set := l.unreadSet || l.rewriteAt != 0
	for w := range l.AllWorkers() {
		set = set || w.StopsKeys
	}
	return set
}

// format6Fields reads or writes what the operations of Format6 add to a log.
func (l *Log) format6Fields(c *wirefmt.Coder) {
	c.Bool(&l.KeepUnread)
	c.Bool(&l.unreadSet)
	timeField(c, &l.rewriteAt)
	for w := range l.AllWorkers() {
		c.Bool(&w.StopsKeys)
		if c.Writes() || !w.StopsKeys {
			continue
		}
		for j := range w.Queue().FailedJobs(0) {
			_, offset := SplitJobKey(j.Key)
			w.active.Set(j.Value.Data, offset)
		}
	}
}

// itemFields reads or writes the list of parts and the tail.
func (l *Log) itemFields(c *wirefmt.Coder) {
	first := l.segment(0).first
	wirefmt.Uint(c, &first)
	if !c.Writes() {
		l.tail = segment{first: first, next: first}
	}
	parts := func(yield func(segment) bool) {
		for i := 0; i < len(l.parts) && yield(l.parts[i]); i++ {
		}
	}
	wirefmt.Each(c, len(l.parts), parts, func(s *segment, c *wirefmt.Coder) {
		wirefmt.Uint(c, &s.next)
		timeField(c, &s.firstTime)
		timeField(c, &s.lastTime)
		wirefmt.Int(c, &s.size, maxSegmentSize)
		wirefmt.Int(c, &s.blocks, maxSegmentSize/blockSize)
	}, func(s *segment) {
		s.first, s.start = l.tail.first, l.tail.start
		if s.next <= s.first || s.size == 0 || s.blocks == 0 {
			c.Fail("invalid part at offset %d", s.first)
		}
		l.parts, l.tail = append(l.parts, *s), segment{first: s.next, next: s.next, start: s.start + int64(s.size)}
	})
	c.Bytes(&l.tailData, maxSegmentSize)
	if c.Writes() {
		return
	}
	if err := l.indexTail(); err != nil {
		c.Fail("invalid record at offset %d", l.Next())
		return
	}
	if first == 0 || l.floor < first || l.floor > l.Next() {
		c.Fail("invalid oldest offset %d", l.floor)
	}
}

func (l *Log) cursorFields(c *wirefmt.Coder) {
	type entry struct {
		name string
		Cursor
	}
	all := func(yield func(entry) bool) {
		l.cursors.Scan(func(name string, x Cursor) bool { return yield(entry{name, x}) })
	}
	wirefmt.Each(c, l.cursors.Len(), all, func(e *entry, c *wirefmt.Coder) {
		c.Text(&e.name, MaxNameSize)
		wirefmt.Uint(c, &e.Next)
		c.Text(&e.Reader, maxTextSize)
		timeField(c, &e.Until)
		c.Text(&e.proof, ProofSize)
		wirefmt.Int(c, &e.lease, math.MaxInt64)
		c.Bool(&e.fenced)
	}, func(e *entry) {
		if _, duplicate := l.cursors.Set(e.name, e.Cursor); duplicate || e.Next == 0 || e.Next > l.Next() {
			c.Fail("invalid cursor %q", e.name)
		}
	})
}

func (w *Workers) fields(c *wirefmt.Coder) {
	c.Text(&w.Name, MaxNameSize)
	c.Text(&w.OrderBy, MaxNameSize)
	wirefmt.Uint(c, &w.Next)
	wirefmt.Uint(c, &w.Lost)
	wirefmt.Uint(c, &w.Unreported)
	q := w.Queue()
	q.managed.fields(c)
	q.fields(c)
	q.jobFields(c)
	waiting := func(yield func(string) bool) {
		w.waiting.Scan(func(k string, _ struct{}) bool { return yield(k) })
	}
	const waitingSize = keyHashSize + 8
	wirefmt.Each(c, w.waiting.Len(), waiting, func(k *string, c *wirefmt.Coder) { c.Text(k, waitingSize) }, func(k *string) {
		w.waiting.Set(*k, struct{}{})
		if len(*k) != waitingSize {
			c.Fail("invalid waiting item in %q", w.Name)
			return
		}
		w.unfinished.Insert(binary.BigEndian.Uint64([]byte((*k)[keyHashSize:])))
	})
	if c.Writes() {
		return
	}
	for j := range q.Jobs() {
		_, offset := SplitJobKey(j.Key)
		w.unfinished.Insert(offset)
		switch {
		case j.Value.Data == "":
		case len(j.Value.Data) != keyHashSize:
			c.Fail("invalid job in %q", w.Name)
		case j.Job.State != JobFailed:
			w.active.Set(j.Value.Data, offset)
		}
	}
}
