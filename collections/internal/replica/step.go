package replica

import (
	"encoding/binary"
	"math"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// This file holds what the target of a step stores; delivery.go holds what the queue or the log contributes.
//
// A unit is a job, an item of a worker group, or a batch of a cursor. The target keeps the outcome of each step until a later step
// reports that the unit is finished. It then moves the unit's numbers to the forgotten set of the source, and rejects them.
//
// For example, the handler of job 5 writes the step "charge" to a map, and crashes. Its retry gets the stored outcome. After job 5 is
// completed, a step of job 6 reports that. The map then removes the outcome, and rejects a delayed step of job 5 as UnitFinished.
//
// A restored queue or log gives the numbers that it has lost to new units, which have later times. Each history therefore has its
// own source, whose forgotten set applies only up to the source's latest time. The outcomes are shared by all histories.

// Limits on the outcomes of steps in one collection. Replicas must agree on them, so they must not change.
const (
	MaxStepOutcomes = 1_000_000
	MaxStepBytes    = 256 << 20
)

// Unit identifies a job, an item or a batch within all histories of its queue or log.
type Unit struct {
	// Range holds the number of a job, or the offsets of items.
	Range
	// FirstTime and LastTime are when the first and the last element were added, in Unix nanoseconds.
	FirstTime, LastTime int64
}

// Fields implements [wirefmt.Message].
func (u *Unit) Fields(c *wirefmt.Coder) {
	u.Range.fields(c)
	timeField(c, &u.FirstTime)
	timeField(c, &u.LastTime)
}

// StepMark makes an [Identity] a step of a unit. The identity's Name then names the consumer, and its ID the step.
type StepMark struct {
	Unit Unit
	// Batch is set for the unit of a cursor, which can overlap other units.
	Batch bool
	// Created, History and Time describe the queue or the log when the mark was read: its [Replica.Created], its [History.Number]
	// and the time of its latest command.
	Created, Time int64
	History       uint64
	// Finished holds some of the numbers that the consumer will not deliver again unless it is moved.
	Finished []Range
}

// Fields implements [wirefmt.Message].
func (m *StepMark) Fields(c *wirefmt.Coder) {
	m.Unit.Fields(c)
	c.Bool(&m.Batch)
	timeField(c, &m.Created)
	timeField(c, &m.Time)
	c.Fixed64(&m.History)
	wirefmt.List(c, &m.Finished, MaxFinished, 2, (*Range).fields)
}

// UnitID returns an id that all deliveries of the unit by the consumer with a name share, and that no other unit has.
func (m *StepMark) UnitID(consumer string) RecordID {
	return NewRecordID(byStep, string(wirefmt.Append([]byte(consumer), &m.Unit)), uint64(m.Created))
}

const (
	// consumerSize is the size of the prefix that the ids of a consumer's sources share across the histories of one queue or log.
	consumerSize = nameHashSize + 4
	// The key of an outcome consists of that prefix, the unit's Last, First and LastTime, and the id of the step.
	unitKeySize    = consumerSize + 3*8
	outcomeKeySize = unitKeySize + len(RecordID{})
)

// stepSource returns the id of the source of a step.
func stepSource(o *Identity) RecordID {
	const mixer = 0x9e3779b97f4a7c15 // spreads similar times over the high bits
	return itemSourceID(o.Name, uint64(o.Step.Created)*mixer>>32<<32|o.Step.History>>32)
}

// unitKey returns the prefix of the keys of a unit's outcomes.
func unitKey(source RecordID, u Unit) string {
	key := append(make([]byte, 0, unitKeySize), source[:consumerSize]...)
	for _, n := range [...]uint64{u.Last, u.First, uint64(u.LastTime)} {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return string(key)
}

// unitOfKey reverses unitKey, except for FirstTime.
func unitOfKey(key string) Unit {
	number := func(i int) uint64 { return binary.BigEndian.Uint64([]byte(key[consumerSize+8*i:][:8])) }
	return Unit{First: number(1), Last: number(0), LastTime: int64(number(2))}
}

// stepOutcomes holds the outcomes of steps. The zero value is empty.
type stepOutcomes struct {
	// The keys of byKey are prefixes of the texts.
	byKey boxedMap[stepOutcome]
	bytes int
}

// stepOutcome is the outcome of one step.
type stepOutcome struct {
	// text is the unitKey followed by an encoded record.
	text string
	// shape is the Identity.Digest of the step. It survives a snapshot only as the digest of the record; see Identity.SetStrict.
	shape uint64
}

func (s *stepOutcomes) put(text string, shape uint64) {
	s.byKey.Set(text[:outcomeKeySize], stepOutcome{text, shape})
	s.bytes += len(text)
}

// ascend calls f with the keys of a consumer from a key on, until f returns false.
func (s *stepOutcomes) ascend(from string, f func(key string) bool) {
	s.byKey.Ascend(from, func(key string, _ stepOutcome) bool { return strings.HasPrefix(key, from[:consumerSize]) && f(key) })
}

// remove removes the outcomes of the units that end within a range and by a time. It returns their lowest number, or false
// if there were none.
func (s *stepOutcomes) remove(source RecordID, r Range, time int64) (lowest uint64, ok bool) {
	lowest = math.MaxUint64
	var keys []string
	s.ascend(unitKey(source, Unit{Last: r.First}), func(key string) bool {
		u := unitOfKey(key)
		if u.Last <= r.Last && u.LastTime <= time {
			keys, lowest = append(keys, key), min(lowest, u.First)
		}
		return u.Last <= r.Last
	})
	for _, key := range keys {
		outcome, _ := s.byKey.Delete(key)
		s.bytes -= len(outcome.text)
	}
	return lowest, len(keys) > 0
}

func (s *stepOutcomes) removeConsumer(source RecordID) {
	s.remove(source, Range{0, math.MaxUint64}, math.MaxInt64)
}

// otherBatch returns a batch with outcomes that shares items with u, but is not u.
func (s *stepOutcomes) otherBatch(source RecordID, u Unit) (Unit, bool) {
	own := unitKey(source, u)
	for from := unitKey(source, Unit{Last: u.First}); ; {
		var next string
		s.ascend(from, func(key string) bool {
			next = key[:unitKeySize]
			return false
		})
		if next == "" {
			return Unit{}, false
		}
		other := unitOfKey(next)
		if next != own && other.First <= u.Last && u.FirstTime <= other.LastTime {
			return other, true
		}
		other.LastTime++ // skips the further steps of that batch
		from = unitKey(source, other)
	}
}

func (s *stepOutcomes) copy() stepOutcomes { return stepOutcomes{*s.byKey.Copy(), s.bytes} }

// fields reads or writes the outcomes in a snapshot.
func (s *stepOutcomes) fields(c *wirefmt.Coder) {
	all := func(yield func(string) bool) {
		s.byKey.Scan(func(_ string, outcome stepOutcome) bool { return yield(outcome.text) })
	}
	wirefmt.Each(c, s.byKey.Len(), all, func(outcome *string, c *wirefmt.Coder) { c.Text(outcome, 4*maxTextSize) }, func(outcome *string) {
		last, _, _ := s.byKey.tree.Max()
		var rec record
		if len(*outcome) < outcomeKeySize || (*outcome)[:outcomeKeySize] <= last || wirefmt.Decode([]byte((*outcome)[unitKeySize:]), &rec) != nil {
			c.Fail("invalid outcome of a step")
			return
		}
		s.put(*outcome, rec.digest)
	})
}

// judgeStep returns the result of a step that must not be executed. It returns false if the step is new.
func (t *dedupTable) judgeStep(source RecordID, o *Identity) (Result, bool) {
	u := o.Step.Unit
	if outcome, ok := t.steps.byKey.Get(unitKey(source, u) + string(o.ID[:])); ok {
		var rec record
		rec.decode(packed(outcome.text[unitKeySize:]))
		rec.result.Replayed, rec.result.FirstVersion = true, rec.at.Version
		rec.result.StepChange = compareShapes(outcome.shape, o.Digest)
		return rec.result, true
	}
	for id, s := range t.sourcesWithPrefix(source[:consumerSize]) {
		if r, ok := t.forgotten.atOrBelow(id, u.Last); ok && r.last >= u.First && u.FirstTime <= s.latest {
			return rejectStep(o, Unit{Range: Range{r.first, r.last}, LastTime: s.latest}), true
		}
	}
	if !o.Step.Batch {
		return Result{}, false
	}
	if other, ok := t.steps.otherBatch(source, u); ok { // a cursor cuts only finished batches differently
		return rejectStep(o, other), true
	}
	return Result{}, false
}

// rejectStep returns the result of a step whose unit shares elements with finished ones.
func rejectStep(o *Identity, finished Unit) Result {
	if u := o.Step.Unit; u.First < finished.First || u.Last > finished.Last || u.LastTime > finished.LastTime {
		return Result{Problem: Overlap}
	}
	return Result{Problem: UnitFinished, Key: o.Name}
}

// applyStep is applyIdentified for a step.
func (t *dedupTable) applyStep(r *Replica, c *Command) Result {
	o, at := c.Identity, LogPosition{r.applied.Version, max(r.applied.Time, 0)}
	source := stepSource(o)
	if res, decided := t.judgeStep(source, o); decided {
		r.leaveWaitQueue(c)
		return res
	}
	hasRoom := t.noteStep(source, o, at, r.format)
	if !hasRoom {
		return Result{Problem: TooManySources}
	}
	t.forgetUnits(source, o.Step)
	if t.steps.byKey.Len() >= MaxStepOutcomes || t.steps.bytes >= MaxStepBytes {
		return Result{Problem: TooManySteps}
	}
	res := r.executeIdentified(c)
	if c.IsFinal(&res) {
		rec := record{id: o.ID, mode: BySource, at: at, result: res}
		if r.format >= Format8 {
			rec.digest = o.Digest
		}
		t.steps.put(unitKey(source, o.Step.Unit)+t.encode(&rec), o.Digest)
	}
	return res
}

// noteStep creates or updates the source of a step. It returns false if there is no room for a new source.
func (t *dedupTable) noteStep(source RecordID, o *Identity, at LogPosition, f Format) bool {
	old, known := t.get(source)
	if !known && !t.hasRoomForSource(source, f) {
		return false
	}
	id := string(source[:])
	s, _ := t.sources.Get(id)
	if !known {
		s.name = strings.Clone(o.Name)
	}
	s.latest = max(s.latest, o.Step.Time)
	t.sources.Set(id, s)
	t.records.Set(id, t.encode(&record{id: source, mode: BySource, sequence: max(old.sequence, o.Step.Unit.Last), at: at}))
	return true
}

// forgetUnits removes the outcomes of finished units. It stores a range only from the first outcome or range that it replaces,
// because a consumer that has started in the middle of a log may be moved to the earlier items.
func (t *dedupTable) forgetUnits(source RecordID, m *StepMark) {
	for _, r := range m.Finished {
		first, removed := t.steps.remove(source, r, m.Time)
		known, ok := t.forgotten.atOrBelow(source, r.First)
		if !ok || known.last < r.First {
			known, ok = t.forgotten.atOrAbove(source, r.First)
		}
		if ok {
			first = min(first, known.first)
		}
		if removed || (ok && known.last < r.Last) {
			t.forgotten.addRange(sequenceRange{source, first, r.Last})
		}
	}
}
