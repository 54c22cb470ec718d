package replica

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// From Format5 on, a source has two sets of numbers. A number in dedupTable.accepted was applied. Any other number in
// dedupTable.forgotten may have been applied, and is rejected. All other numbers are new. A source with too many gaps moves
// numbers from the first set to the second:
//
//   - A plain source forgets its lowest numbers.
//   - The source of a worker group forgets only offsets that the group has finished, which each write carries.
//
// For example, a plain source that has accepted 2, 4, 6 and so on forgets 0 to 3 when it exceeds MaxGaps. It then rejects 2 and 3 as
// Forgotten, recognizes 4 as a repetition, and applies 5.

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

func (r *Range) fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &r.First)
	wirefmt.Uint(c, &r.Last)
	if r.Last < r.First {
		c.Fail("invalid range of offsets")
	}
}

// ItemMark makes the sequence number of an [Identity] the offset of an item in a worker group.
//
// An offset identifies an item only within one history of a log, so a name has a source for each history. An item of another
// history is the same item if it also has the same time. To tell, a source keeps the times of its unfinished and recent items.
type ItemMark struct {
	// History identifies the history of the log in which the item was claimed.
	History uint64
	// Time is the time of the item in Unix nanoseconds.
	Time int64
	// Finished holds some of the offsets that the group will not deliver again; see [Workers.Finished].
	Finished []Range
}

// Fields implements [wirefmt.Message].
func (m *ItemMark) Fields(c *wirefmt.Coder) {
	c.Fixed64(&m.History)
	timeField(c, &m.Time)
	wirefmt.List(c, &m.Finished, MaxFinished, 2, (*Range).fields)
}

// sourceInfo is what Format5 stores for a source in addition to its record.
type sourceInfo struct {
	name string
	// latest is the latest time of an item that the source has accepted; see also noteBatchTime.
	latest int64
}

// recentItems is the number of offsets below a source's highest whose times are kept although they are finished.
const recentItems = 1024

// nameHashSize is the size of the prefix that the ids of the sources for items with one name share.
const nameHashSize = 8

func itemSourceID(name string, history uint64) RecordID {
	id := NewRecordID(byItem, name, 0)
	binary.BigEndian.PutUint64(id[nameHashSize:], history)
	return id
}

// itemKey returns a key of dedupTable.itemTimes.
func itemKey(id RecordID, offset uint64) string {
	return string(binary.BigEndian.AppendUint64(id[:], offset))
}

// sourcesWithPrefix returns the named sources whose id starts with prefix, in the order of their ids.
func (t *dedupTable) sourcesWithPrefix(prefix []byte) iter.Seq2[RecordID, sourceInfo] {
	return func(yield func(RecordID, sourceInfo) bool) {
		t.sources.Ascend(string(prefix), func(id string, s sourceInfo) bool {
			return strings.HasPrefix(id, string(prefix)) && yield(RecordID([]byte(id)), s)
		})
	}
}

// resolve returns o with the id of the source that has accepted its item, or else of the source for the item's history. It returns
// any other Identity unchanged.
func (t *dedupTable) resolve(o *Identity) (*Identity, Problem) {
	if o.Item == nil {
		return o, None
	}
	resolved, problem := *o, None
	resolved.ID = itemSourceID(o.Name, o.Item.History)
	if t.accepted.contains(resolved.ID, o.Sequence) {
		return &resolved, None
	}
	for id, s := range t.sourcesWithPrefix(resolved.ID[:nameHashSize]) {
		if o.Item.Time > s.latest || id == resolved.ID {
			continue
		}
		switch time, known := t.itemTimes.Get(itemKey(id, o.Sequence)); {
		case known && time == o.Item.Time:
			resolved.ID = id
			return &resolved, None
		case !known && (t.accepted.contains(id, o.Sequence) || t.forgotten.contains(id, o.Sequence)):
			problem = Forgotten
		}
	}
	return &resolved, problem
}

// noteSource stores the name of a source that has accepted a number, and the time of its item.
func (t *dedupTable) noteSource(o *Identity) {
	s, known := t.sources.Get(string(o.ID[:]))
	if !known {
		s.name = strings.Clone(o.Name)
	}
	if o.Item != nil {
		s.latest = max(s.latest, o.Item.Time)
		t.itemTimes.Set(itemKey(o.ID, o.Sequence), o.Item.Time)
	}
	if !known || o.Item != nil {
		t.sources.Set(string(o.ID[:]), s)
	}
	if o.Item == nil && (o.Batch != nil || s.latest != 0) {
		t.noteBatchTime(o)
	}
}

// removeItemTimes removes the times of a range of offsets.
func (t *dedupTable) removeItemTimes(r sequenceRange) {
	var keys []string
	last := itemKey(r.id, r.last)
	t.itemTimes.Ascend(itemKey(r.id, r.first), func(key string, _ int64) bool {
		if key <= last {
			keys = append(keys, key)
		}
		return key < last
	})
	for _, key := range keys {
		t.itemTimes.Delete(key)
	}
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

// forgetFinished frees the memory of finished offsets: their times unless they are recent, and their ranges if the source has too
// many gaps.
func (t *dedupTable) forgetFinished(o *Identity) {
	rec, known := t.get(o.ID)
	if !known {
		return
	}
	tooMany := t.accepted.gapsOf(o.ID)+t.forgotten.gapsOf(o.ID) >= MaxGaps || t.entryCount() >= maxRanges
	for _, r := range o.Item.Finished {
		if rec.sequence >= recentItems {
			t.removeItemTimes(sequenceRange{o.ID, r.First, min(r.Last, rec.sequence-recentItems)})
		}
		if !tooMany {
			continue
		}
		if whole, ok := t.accepted.atOrBelow(o.ID, r.First); !ok || whole.last < r.Last {
			t.forget(sequenceRange{o.ID, r.First, r.Last})
		}
	}
}

// entryCount returns the number of ranges and times of all sources.
func (t *dedupTable) entryCount() int {
	return t.accepted.len() + t.forgotten.len() + t.itemTimes.Len()
}

// deleteSources executes a DeleteSource.
func (t *dedupTable) deleteSources(op *operation, res *Result) {
	ids, prefix := []RecordID{NewRecordID(BySource, op.key, 0)}, itemSourceID(op.key, 0)
	for id := range t.sourcesWithPrefix(prefix[:nameHashSize]) {
		ids = append(ids, id)
	}
	if len(op.to) == len(RecordID{}) {
		ids = append(ids, RecordID([]byte(op.to)))
	}
	for _, id := range ids {
		rec, ok := t.get(id)
		if !ok || rec.mode != BySource || isInternalSource(id) {
			continue
		}
		t.remove(&rec)
		t.sources.Delete(string(id[:]))
		t.accepted.remove(id)
		t.forgotten.remove(id)
		t.steps.removeConsumer(id)
		t.removeItemTimes(sequenceRange{id, 0, math.MaxUint64})
		res.OK, res.Count = true, res.Count+1
	}
}

// isInternalSource reports whether a source belongs to the settings of the collection. Users can neither list nor delete it.
func isInternalSource(id RecordID) bool {
	return id == ConfigurationSource || slices.Contains(optionSources[:], id)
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
func (s *Source) Fields(c *wirefmt.Coder) {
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
			if isInternalSource(rec.id) || bytes.Equal(rec.id[:], after) {
				continue
			}
			s, _ := r.dedup.sources.Get(string(rec.id[:]))
			if history := binary.BigEndian.Uint64(rec.id[nameHashSize:]); rec.sequence == companionSequence && rec.id == itemSourceID(s.name, history) {
				if _, listed := r.dedup.get(itemSourceID(s.name, ^history)); listed {
					continue
				}
				rec.sequence = 0 // all writes were declined
			}
			if !yield(Source{rec.id, s.name, rec.sequence, rec.at.Time}) {
				return
			}
		}
	}
}

// SourceCount returns the number of sources that users have created, which [MaxSources] limits.
func (r *Replica) SourceCount() int {
	if r.dedup == nil {
		return 0
	}
	return r.dedup.sourceCount()
}

func (t *dedupTable) sourceCount() int { return t.records.Len() - t.expiring.Len() - t.internalSources }

// hasRoomForSource reports whether a collection of a format can add a source.
func (t *dedupTable) hasRoomForSource(id RecordID, f Format) bool {
	if f < Format10 {
		return t.sourceCount()+t.internalSources < MaxSources
	}
	return t.sourceCount() < MaxSources || isInternalSource(id)
}

// sourceFields reads or writes what Format5 adds to the table.
func (t *dedupTable) sourceFields(c *wirefmt.Coder) {
	type entry struct {
		id RecordID
		sourceInfo
	}
	all := func(yield func(entry) bool) {
		t.sources.Scan(func(id string, s sourceInfo) bool { return yield(entry{RecordID([]byte(id)), s}) })
	}
	wirefmt.Each(c, t.sources.Len(), all, func(e *entry, c *wirefmt.Coder) {
		c.Array(e.id[:])
		c.Text(&e.name, MaxSourceName)
		timeField(c, &e.latest)
	}, func(e *entry) { t.sources.Set(string(e.id[:]), e.sourceInfo) })
	t.forgotten.fields(c)
	type item struct {
		key  string
		time int64
	}
	items := func(yield func(item) bool) {
		t.itemTimes.Scan(func(key string, time int64) bool { return yield(item{key, time}) })
	}
	wirefmt.Each(c, t.itemTimes.Len(), items, func(x *item, c *wirefmt.Coder) {
		c.Text(&x.key, len(RecordID{})+8)
		timeField(c, &x.time)
	}, func(x *item) { t.itemTimes.Set(x.key, x.time) })
	if !c.Writes() {
		t.forgets = true
	}
}
