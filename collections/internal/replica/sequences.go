package replica

import (
	"bytes"
	"cmp"
	"math"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// A set of sequence numbers is stored as disjoint ranges. A source that skips numbers adds a range with each command, so
// the number of ranges is limited; see dedupTable.limitGaps. Replicas must agree on the limits, so they must not change.
const (
	// MaxGaps limits the gaps between the accepted numbers of one source.
	MaxGaps = 4096
	// maxRanges limits the ranges of all sets. Each set can have one range regardless.
	maxRanges = 1 << 20
	// maxItemEntries limits the ranges and times of the unfinished items of worker groups, which are never forgotten.
	maxItemEntries = 2 * maxRanges
)

// sequenceSets holds the accepted sequence numbers of each slot and source. The zero value is empty.
type sequenceSets struct {
	// ranges is nil until the first range is added.
	ranges *btree.BTreeG[sequenceRange]
	// gaps holds the number of gaps of each set that has any.
	gaps btree.Map[string, int64]
}

// sequenceRange is an inclusive range of accepted numbers. Ranges of one set neither overlap nor touch.
type sequenceRange struct {
	id          RecordID
	first, last uint64
}

func (a sequenceRange) less(b sequenceRange) bool {
	return cmp.Or(bytes.Compare(a.id[:], b.id[:]), cmp.Compare(a.first, b.first)) < 0
}

// atOrBelow returns the highest range of a set that starts at or below n.
func (s *sequenceSets) atOrBelow(id RecordID, n uint64) (found sequenceRange, ok bool) {
	if s.ranges != nil {
		s.ranges.Descend(sequenceRange{id: id, first: n}, func(r sequenceRange) bool {
			found, ok = r, r.id == id
			return false
		})
	}
	return found, ok
}

// atOrAbove returns the lowest range of a set that starts at or above n.
func (s *sequenceSets) atOrAbove(id RecordID, n uint64) (found sequenceRange, ok bool) {
	if s.ranges != nil {
		s.ranges.Ascend(sequenceRange{id: id, first: n}, func(r sequenceRange) bool {
			found, ok = r, r.id == id
			return false
		})
	}
	return found, ok
}

func (s *sequenceSets) contains(id RecordID, n uint64) bool {
	r, ok := s.atOrBelow(id, n)
	return ok && n <= r.last
}

// add adds a number that the set does not contain. It reports whether that has added a gap beyond a limit.
func (s *sequenceSets) add(id RecordID, n uint64) (overLimit bool) {
	below, hasBelow := s.atOrBelow(id, n)
	above, hasAbove := s.atOrAbove(id, n)
	next, newGaps := sequenceRange{id, n, n}, 0
	if hasBelow || hasAbove {
		newGaps = 1
	}
	if hasBelow && below.last+1 == n {
		next.first, newGaps = below.first, newGaps-1
	}
	if hasAbove && above.first-1 == n {
		s.ranges.Delete(above)
		next.last, newGaps = above.last, newGaps-1
	}
	s.set(next)
	if newGaps == 0 {
		return false
	}
	gaps := s.addGaps(id, newGaps)
	return newGaps > 0 && (gaps > MaxGaps || s.len() > maxRanges)
}

// addRange adds a range of numbers, and returns the range of the set that then contains it.
func (s *sequenceSets) addRange(r sequenceRange) sequenceRange {
	if below, ok := s.atOrBelow(r.id, r.first); ok && below.last >= max(r.first, 1)-1 {
		r.first, r.last = below.first, max(r.last, below.last)
	}
	if above, ok := s.atOrBelow(r.id, min(r.last, math.MaxUint64-1)+1); ok {
		r.last = max(r.last, above.last)
	}
	s.removeWithin(r)
	if _, others := s.atOrAbove(r.id, 0); others {
		s.addGaps(r.id, 1)
	}
	s.set(r)
	return r
}

// removeWithin removes the ranges of a set that lie entirely within r.
func (s *sequenceSets) removeWithin(r sequenceRange) {
	for inner, ok := s.atOrAbove(r.id, r.first); ok && inner.last <= r.last; inner, ok = s.atOrAbove(r.id, r.first) {
		s.ranges.Delete(inner)
		if s.gapsOf(r.id) > 0 {
			s.addGaps(r.id, -1)
		}
	}
}

// maybeMerged returns the lowest range of a set that is at a limit. Before Format5, that range may include numbers that were
// never accepted.
func (s *sequenceSets) maybeMerged(id RecordID) (sequenceRange, bool) {
	if s.gapsOf(id) < MaxGaps && s.len() < maxRanges {
		return sequenceRange{}, false
	}
	return s.atOrAbove(id, 0)
}

// len returns the number of ranges in all sets.
func (s *sequenceSets) len() int {
	if s.ranges == nil {
		return 0
	}
	return s.ranges.Len()
}

func (s *sequenceSets) gapsOf(id RecordID) int {
	n, _ := s.gaps.Get(string(id[:]))
	return int(n)
}

func (s *sequenceSets) set(r sequenceRange) {
	if s.ranges == nil {
		s.ranges = btree.NewBTreeGOptions(sequenceRange.less, btree.Options{NoLocks: true})
	}
	s.ranges.Set(r)
}

// addGaps changes the number of gaps of a set and returns the new number.
func (s *sequenceSets) addGaps(id RecordID, delta int) int {
	key := string(id[:])
	n, _ := s.gaps.Get(key)
	n += int64(delta)
	if n == 0 {
		s.gaps.Delete(key)
	} else {
		s.gaps.Set(key, n)
	}
	return int(n)
}

// remove removes a whole set.
func (s *sequenceSets) remove(id RecordID) { s.removeWithin(sequenceRange{id, 0, math.MaxUint64}) }

func (s *sequenceSets) copy() sequenceSets {
	if s.ranges == nil {
		return sequenceSets{}
	}
	return sequenceSets{s.ranges.Copy(), *s.gaps.Copy()}
}

// fields reads or writes the sets in a snapshot.
func (s *sequenceSets) fields(c *wirefmt.Coder) {
	n, all := 0, func(func(sequenceRange) bool) {}
	if s.ranges != nil {
		n, all = s.ranges.Len(), s.ranges.Scan
	}
	var previous *sequenceRange
	wirefmt.Each(c, n, all, func(r *sequenceRange, c *wirefmt.Coder) {
		c.Array(r.id[:])
		wirefmt.Uint(c, &r.first)
		wirefmt.Uint(c, &r.last)
	}, func(r *sequenceRange) {
		sameSet := previous != nil && previous.id == r.id
		if r.last < r.first || (previous != nil && !previous.less(*r)) || (sameSet && (previous.last == math.MaxUint64 || previous.last+1 >= r.first)) {
			c.Fail("invalid range of sequence numbers")
			return
		}
		s.set(*r)
		if sameSet {
			s.addGaps(r.id, 1)
		}
		previous = new(*r)
	})
}
