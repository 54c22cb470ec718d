package replica

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"strings"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// From Format5 on, a source has two sets of numbers. A number in dedupTable.accepted was applied. Any other number in
// dedupTable.forgotten may have been applied, and is rejected. All other numbers are new. A source with too many gaps moves
// numbers from the first set to the second:
//
//   - A plain source forgets its lowest numbers.
//   - The source of a worker group forgets only offsets that the group has finished, which each write carries.

// DeleteSource removes sources from a collection of any kind; see [DeleteSourceOp]. The number is stored in logs and must not
// change.
const DeleteSource Action = 82

// DeleteSourceOp returns an operation that removes all sources with a name, and the source with an id unless that is empty. The
// result counts the removed sources.
func DeleteSourceOp(name string, id []byte) Op {
	return Op{Act: DeleteSource, Key: Text(name), To: Text(id)}
}

const (
	// MaxSourceName limits [Identity.Name] in bytes. It leaves room for the escaped names of a log, a worker group and a step.
	MaxSourceName = 8 << 10
	// MaxFinished limits [ItemMark.Finished].
	MaxFinished = 16
)

// Range is an inclusive range of offsets.
type Range struct{ First, Last uint64 }

// ItemMark makes the sequence number of an [Identity] the offset of an item in a worker group.
//
// A log gives an offset to a second item if it has lost the first, so one name has a source for each generation of offsets.
// Items belong to the same generation if their log has the same Created, and if no change of its History lies between their times.
type ItemMark struct {
	// Created is [Replica.Created] of the log, and History is the [History.Number] in which the item was claimed.
	Created int64
	History uint64
	// Time is the time of the item in Unix nanoseconds.
	Time int64
	// Finished holds some of the offsets that the group will not deliver again; see [Workers.Finished].
	Finished []Range
}

// Fields implements [wirefmt.Message].
func (m *ItemMark) Fields(c *wirefmt.Cursor) {
	timeField(c, &m.Created)
	c.Fixed64(&m.History)
	timeField(c, &m.Time)
	wirefmt.List(c, &m.Finished, MaxFinished, 2, func(r *Range, c *wirefmt.Cursor) {
		wirefmt.Uint(c, &r.First)
		wirefmt.Uint(c, &r.Last)
		if r.Last < r.First {
			c.Fail("invalid range of finished offsets")
		}
	})
}

// sourceInfo is what Format5 stores for a source in addition to its record.
type sourceInfo struct {
	name string
	// history and latest are set for a generation of items: the history of its first write, and the latest time of an item.
	history uint64
	latest  int64
}

// The id of a generation consists of a hash of its name, ItemMark.Created in milliseconds, and a 16-bit counter.
const (
	nameHashSize = 8
	familySize   = nameHashSize + 6
)

func generationPrefix(name string) RecordID { return NewRecordID(byItem, name, 0) }

// sourcesWithPrefix returns the named sources whose id starts with prefix, in the order of their ids.
func (t *dedupTable) sourcesWithPrefix(prefix []byte) iter.Seq2[RecordID, sourceInfo] {
	return func(yield func(RecordID, sourceInfo) bool) {
		t.sources.Ascend(string(prefix), func(id string, s sourceInfo) bool {
			return strings.HasPrefix(id, string(prefix)) && yield(RecordID([]byte(id)), s)
		})
	}
}

// resolve returns o with the id of its item's generation, which may be new. It returns any other Identity unchanged.
func (t *dedupTable) resolve(o *Identity) (*Identity, Problem) {
	m := o.Item
	if m == nil {
		return o, None
	}
	resolved := *o
	resolved.ID = generationPrefix(o.Name)
	binary.BigEndian.PutUint64(resolved.ID[nameHashSize:], uint64(m.Created/millisecond)<<16)
	var last RecordID
	exists, isLast, isKnown := false, false, false
	for id, s := range t.sourcesWithPrefix(resolved.ID[:familySize]) {
		if m.Time <= s.latest {
			resolved.ID = id
			return &resolved, None
		}
		last, exists, isLast = id, true, s.history == m.History
		isKnown = isKnown || isLast
	}
	switch counter := binary.BigEndian.Uint16(last[familySize:]); {
	case isLast:
		resolved.ID = last
	case isKnown: // the item was claimed before the log changed its history, and may have been lost then
		return o, Forgotten
	case counter == math.MaxUint16:
		return o, TooManySources
	case exists:
		binary.BigEndian.PutUint16(resolved.ID[familySize:], counter+1)
	}
	return &resolved, None
}

// noteSource stores the name of a source that has accepted a number.
func (t *dedupTable) noteSource(o *Identity) {
	s, known := t.sources.Get(string(o.ID[:]))
	if known && (o.Item == nil || o.Item.Time <= s.latest) {
		return
	}
	if !known {
		s.name = strings.Clone(o.Name)
	}
	if o.Item != nil {
		s.latest = o.Item.Time
		if !known {
			s.history = o.Item.History
		}
	}
	t.sources.Set(string(o.ID[:]), s)
}

// isForgotten reports whether a source cannot tell if it has accepted a number.
func (t *dedupTable) isForgotten(id RecordID, n uint64) bool {
	if t.forgets {
		return t.forgotten.contains(id, n) && !t.accepted.contains(id, n)
	}
	merged, ok := t.accepted.maybeMerged(id)
	return ok && merged.first <= n && n <= merged.last
}

// startForgetting converts the table to Format5.
func (t *dedupTable) startForgetting() {
	t.forgets = true
	var merged []sequenceRange
	for rec := range t.sourceRecords("") {
		if r, ok := t.accepted.maybeMerged(rec.id); ok {
			merged = append(merged, r)
		}
	}
	for _, r := range merged {
		t.forget(r)
	}
}

// forget moves a range of numbers to the forgotten set. Accepted ranges that extend beyond that set are kept.
func (t *dedupTable) forget(r sequenceRange) { t.accepted.removeWithin(t.forgotten.addRange(r)) }

// limitGaps removes a gap from a set that has too many.
func (t *dedupTable) limitGaps(o *Identity) {
	if o.Item != nil {
		return
	}
	lowest, _ := t.accepted.atOrAbove(o.ID, 0)
	second, _ := t.accepted.atOrAbove(o.ID, lowest.last+1)
	if o.Mode == BySource && t.forgets {
		t.forget(sequenceRange{o.ID, 0, second.first - 1})
		return
	}
	t.accepted.addRange(sequenceRange{o.ID, lowest.first, second.last})
}

// forgetFinished frees the memory of finished offsets if a generation has too many gaps.
func (t *dedupTable) forgetFinished(o *Identity) {
	_, known := t.sources.Get(string(o.ID[:]))
	if known && (t.accepted.gapsOf(o.ID)+t.forgotten.gapsOf(o.ID) >= MaxGaps || t.rangeCount() >= maxRanges) {
		for _, r := range o.Item.Finished {
			if whole, ok := t.accepted.atOrBelow(o.ID, r.First); !ok || whole.last < r.Last {
				t.forget(sequenceRange{o.ID, r.First, r.Last})
			}
		}
	}
}

func (t *dedupTable) rangeCount() int { return t.accepted.len() + t.forgotten.len() }

// deleteSources executes a DeleteSource.
func (t *dedupTable) deleteSources(op *operation, res *Result) {
	ids, prefix := []RecordID{NewRecordID(BySource, op.key, 0)}, generationPrefix(op.key)
	for id := range t.sourcesWithPrefix(prefix[:nameHashSize]) {
		ids = append(ids, id)
	}
	if len(op.to) == len(RecordID{}) {
		ids = append(ids, RecordID([]byte(op.to)))
	}
	for _, id := range ids {
		rec, ok := t.get(id)
		if !ok || rec.mode != BySource || id == ConfigurationSource {
			continue
		}
		t.unlink(&rec)
		t.records.Delete(string(id[:]))
		t.sources.Delete(string(id[:]))
		t.accepted.remove(id)
		t.forgotten.remove(id)
		res.OK, res.Count = true, res.Count+1
	}
}

// sourceRecords returns the records of the sources from an id on.
func (t *dedupTable) sourceRecords(from string) iter.Seq[record] {
	return func(yield func(record) bool) {
		t.records.Ascend(from, func(_, encoded string) bool {
			if IdentityMode(encoded[len(RecordID{})]) != BySource {
				return true
			}
			var rec record
			rec.decode(packed(encoded))
			return yield(rec)
		})
	}
}

// Source describes a source.
type Source struct {
	ID RecordID
	// Name is empty if the source has had no write with a name in Format5.
	Name string
	// Last is the highest accepted number, and Time is the time of the latest write in Unix nanoseconds.
	Last uint64
	Time int64
}

// Fields implements [wirefmt.Message].
func (s *Source) Fields(c *wirefmt.Cursor) {
	c.Array(s.ID[:])
	c.Text(&s.Name, MaxSourceName)
	wirefmt.Uint(c, &s.Last)
	timeField(c, &s.Time)
}

// Sources returns the sources whose id is above after, in the order of their ids.
func (r *Replica) Sources(after []byte) iter.Seq[Source] {
	return func(yield func(Source) bool) {
		if r.dedup == nil {
			return
		}
		for rec := range r.dedup.sourceRecords(string(after)) {
			if rec.id == ConfigurationSource || bytes.Equal(rec.id[:], after) {
				continue
			}
			s, _ := r.dedup.sources.Get(string(rec.id[:]))
			if !yield(Source{rec.id, s.name, rec.sequence, rec.at.Time}) {
				return
			}
		}
	}
}

// SourceCount returns the number of sources, which [MaxSources] limits.
func (r *Replica) SourceCount() int {
	if r.dedup == nil {
		return 0
	}
	return r.dedup.sourceCount()
}

func (t *dedupTable) sourceCount() int { return t.records.Len() - t.expiring.Len() }

// sourceFields reads or writes what Format5 adds to the table.
func (t *dedupTable) sourceFields(c *wirefmt.Cursor) {
	type entry struct {
		id RecordID
		sourceInfo
	}
	all := func(yield func(entry) bool) {
		t.sources.Scan(func(id string, s sourceInfo) bool { return yield(entry{RecordID([]byte(id)), s}) })
	}
	wirefmt.Each(c, t.sources.Len(), all, func(e *entry, c *wirefmt.Cursor) {
		c.Array(e.id[:])
		c.Text(&e.name, MaxSourceName)
		wirefmt.Uint(c, &e.history)
		timeField(c, &e.latest)
	}, func(e *entry) { t.sources.Set(string(e.id[:]), e.sourceInfo) })
	t.forgotten.fields(c)
	if !c.Writes() {
		t.forgets = true
	}
}
