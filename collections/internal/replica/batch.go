package replica

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

// BatchMark makes an [Identity] cover all numbers from First to its Sequence, which are the offsets of a batch of items. The
// command is executed only if the source has accepted none of them, and is a repetition only if it has accepted all of them.
type BatchMark struct {
	First uint64
	// Time is the time of the last item in Unix nanoseconds, or zero if it is unknown. The times of a log never decrease, so an
	// item that is later than the item with the source's highest number cannot be a repetition.
	Time int64
}

// batchFields reads or writes the Batch of an Identity whose Sequence is known.
func (o *Identity) batchFields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &o.Batch.First)
	timeField(c, &o.Batch.Time)
	if o.Batch.First > o.Sequence {
		c.Fail("invalid range of sequence numbers")
	}
}

// checkBatch returns None if the numbers of a batch are either all new or all repetitions.
func (t *dedupTable) checkBatch(o *Identity) Problem {
	numbers := sequenceRange{o.ID, o.Batch.First, o.Sequence}
	accepted, ok := t.accepted.highestIn(numbers)
	_, forgotten := t.forgotten.highestIn(numbers)
	s, _ := t.sources.Get(string(o.ID[:]))
	switch repeated := ok && accepted == numbers; {
	case !ok && !forgotten, repeated && (s.latest == 0 || o.Batch.Time <= s.latest):
		return None
	case numbers.first < numbers.last:
		return Overlap
	case repeated:
		return Reused
	default:
		return Forgotten
	}
}

// highestIn returns the highest run of a set's numbers within r. It returns false if r has none of them.
func (s *sequenceSets) highestIn(r sequenceRange) (sequenceRange, bool) {
	found, ok := s.atOrBelow(r.id, r.last)
	return sequenceRange{r.id, max(found.first, r.first), min(found.last, r.last)}, ok && found.last >= r.first
}

// accept adds the numbers of a new command. It reports whether that has added a gap beyond a limit.
func (t *dedupTable) accept(o *Identity) (overLimit bool) {
	if o.Batch == nil {
		return t.accepted.add(o.ID, o.Sequence)
	}
	before := t.accepted.gapsOf(o.ID)
	t.accepted.addRange(sequenceRange{o.ID, o.Batch.First, o.Sequence})
	gaps := t.accepted.gapsOf(o.ID)
	return gaps > before && (gaps > MaxGaps || t.accepted.len() > maxRanges)
}

// noteBatchTime stores the time of the item with the highest number of a plain source, which has just accepted o. The time is
// zero unless a batch has brought that number.
func (t *dedupTable) noteBatchTime(o *Identity) {
	var time int64
	if o.Batch != nil {
		time = o.Batch.Time
	}
	s, _ := t.sources.Get(string(o.ID[:]))
	if s.latest == time {
		return
	}
	if rec, _ := t.get(o.ID); rec.sequence == o.Sequence {
		s.latest = time
		t.sources.Set(string(o.ID[:]), s)
	}
}
