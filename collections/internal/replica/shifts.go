package replica

import (
	"fmt"
	"math"
	"sort"
)

// The elements of a list have no keys, so a listing continues at an index. This file moves that index by the insertions and
// removals that precede it. For example, if 10 elements were listed and 3 of them were then removed, the listing continues at 7.
// The end of the listing moves in the same way, so that a loop which appends elements still ends.

// maxShifts is the number of shifts that a list keeps at least, after it has dropped their changes.
const maxShifts = 16 << 10

// shift is a change without its values.
type shift struct {
	version uint64
	index   int32 // a list in memory has far fewer than 2^31 elements
	kind    ChangeKind
}

func (c *Change) shift() shift { return shift{c.Version, int32(c.Index), c.Kind} }

// apply returns the index after the shift.
func (s shift) apply(index int) int {
	switch {
	case s.kind == ChangeInserted && int(s.index) < index:
		return index + 1
	case s.kind == ChangeRemoved && int(s.index) < index:
		return index - 1
	}
	return index
}

// shiftLog holds the shifts of the changes that a changeLog has dropped. Without it, a loop that removes the elements of one page
// would displace the changes that the next page needs.
type shiftLog struct {
	floor  uint64 // all dropped shifts after this version are available
	shifts []shift
}

// add keeps the shifts of dropped changes.
func (l *shiftLog) add(dropped []Change) {
	for i := range dropped {
		if c := &dropped[i]; c.Kind == ChangeInserted || c.Kind == ChangeRemoved || c.Kind == ChangeCleared {
			l.shifts = append(l.shifts, c.shift())
		}
	}
	if excess := len(l.shifts) - maxShifts; excess >= maxShifts/2 { // Trimming in steps amortizes the copy.
		l.floor = l.shifts[excess-1].version
		l.shifts = append(l.shifts[:0], l.shifts[excess:]...)
	}
}

// Unlisted is the range of a list's indexes that a listing has yet to yield.
type Unlisted struct {
	From, To int
	Token    string // describes To and the current version, for the next page
}

// Unlisted returns the rest of a listing, given the index after the previous page and that page's token. If there is no token, the
// range reaches from that index to the end of the list. ok is false if the elements cannot be followed since that page.
func (r *Replica) Unlisted(index int, token string) (_ Unlisted, ok bool) {
	rest := Unlisted{From: index, To: r.Len()}
	if token != "" {
		var resume uint64
		var end int
		_, err := fmt.Sscanf(token, "%x-%x", &resume, &end)
		isValid := err == nil && index <= end && end <= math.MaxInt32/2 // A shift cannot overflow such indexes.
		from, to, ok := r.shiftRange(index, end, resume)
		if !isValid || !ok {
			return Unlisted{}, false
		}
		rest.From, rest.To = from, min(to, rest.To)
	}
	rest.Token = fmt.Sprintf("%x-%x", r.history.Position(r.applied.Version), rest.To)
	return rest, true
}

// shiftRange applies the shifts after a position in the history to two indexes. It returns false if the replica lacks some of them,
// or if the list was cleared, because the listing of a list that a program reloads would otherwise end early.
func (r *Replica) shiftRange(from, to int, resume uint64) (_, _ int, ok bool) {
	since, ok := r.VersionAt(resume)
	if ok && since >= r.changed { // holds even if the replica has started from a later snapshot
		return from, to, true
	}
	dropped := &r.changes.dropped
	if !ok || since < dropped.floor {
		return 0, 0, false
	}
	apply := func(s shift) {
		if s.version > since {
			from, to = s.apply(from), s.apply(to)
			ok = ok && s.kind != ChangeCleared
		}
	}
	first := sort.Search(len(dropped.shifts), func(i int) bool { return dropped.shifts[i].version > since })
	for _, s := range dropped.shifts[first:] {
		apply(s)
	}
	for _, b := range r.changes.blocks[r.changes.firstBlockAfter(since):] {
		for i := range b.list {
			apply(b.list[i].shift())
		}
	}
	return from, to, ok
}
