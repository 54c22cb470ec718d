// Package slicematch decides which stored element of a slice a written element replaces, when the writer knows only some fields of
// the elements. Content cannot always show that, so the result is a best effort. docs/reference/types.md lists the writes that are
// exact.
package slicematch

import "slices"

// New is the origin of an element that replaces no stored element.
const New = -1

// Advice names the writes that Match always accepts.
const Advice = "modify or remove only one slice element in one write, and add or move elements in other writes; " +
	"equal elements cannot move, so let this program's type have a field that distinguishes them"

// Element is the part of an element that the writer knows.
type Element struct {
	Content string // equal for equal elements
	ids     []string
}

// AddID adds a field that may identify the element: its first field, and then its text fields. value is empty for a zero field. An
// element with a single field has no such fields, because any modification changes that field.
func (e *Element) AddID(name, value string) {
	if value != "" {
		value = name + "\x00" + value
	}
	e.ids = append(e.ids, value)
}

// Doubt says that the written element at Index may also come from Origin, which is an index of a stored element or New.
type Doubt struct{ Index, Origin int }

// Match returns the most likely origin of each written element, and the other origins that the content allows. A write keeps the unknown
// fields only if each doubt leads to the same fields as the likely origin.
func Match(old, next []Element) (from []int, doubts []Doubt) {
	before, after := contents(old), contents(next)
	from = Pair(after, before)
	sameLength := len(old) == len(next)
	if sameLength && !anyMoved(before, after) {
		for i := range from {
			from[i] = i
		}
	}
	paired := slices.DeleteFunc(slices.Clone(from), func(k int) bool { return k == New })
	reordered := !slices.IsSorted(paired)
	oldCount, nextCount := counts(before), counts(after)
	repeats := func(content string) bool { return oldCount[content] > 1 || nextCount[content] > 1 }

	// A list that drops its oldest elements often gets a new one with the text of a dropped one, such as an address.
	window := slides(from, paired, len(old))
	oldIDs, nextIDs := identifiers(old, window), identifiers(next, window)
	for i, k := range from {
		switch origins := holders(next[i], oldIDs, nextIDs); {
		case sameLength && k != i && (repeats(before[i]) || repeats(after[i])): // modifications in place can look like moves
			doubts = append(doubts, Doubt{i, i})
		case !sameLength && k != New && reordered && repeats(after[i]):
			doubts = append(doubts, Doubt{i, New})
		case slices.Contains(origins, k):
		case k == New && slices.Equal(origins, []int{i}) && len(next) >= len(old): // the position and the identifier agree
			from[i] = i
		default:
			for _, origin := range origins {
				doubts = append(doubts, Doubt{i, origin})
			}
		}
	}
	// A dropped element without an identifier may have been modified, if a new element is in its place.
	i, anyNew, to := 0, slices.Index(from, New), uniqueIndexes(from)
	for k := range old {
		switch at, kept := to[k]; {
		case kept:
			i = at + 1
		case len(holders(old[k], oldIDs, oldIDs)) > 0:
		case i < len(next) && from[i] == New:
			doubts = append(doubts, Doubt{i, k})
		case reordered && anyNew >= 0:
			doubts = append(doubts, Doubt{anyNew, k})
		}
	}
	return from, doubts
}

// Guesses returns the indexes of the stored elements whose match is a guess, given the origins of the written elements. The result is
// empty for the writes that docs/reference/types.md calls exact.
func Guesses(old, next []Element, from []int) (indexes []int) {
	const removed = -1
	to := slices.Repeat([]int{removed}, len(old))
	for i, k := range from {
		if k != New {
			to[k] = i
		}
	}
	anyNew, keepsPlaces := slices.Contains(from, New), true
	for k, i := range to {
		keepsPlaces = keepsPlaces && i == k
	}
	// The most frequent writes, which append or modify in place, need at most one of these counts.
	var oldCount, nextCount, firstFields map[string]int
	if !keepsPlaces {
		oldCount, nextCount = counts(contents(old)), counts(contents(next))
	} else if !anyNew {
		firstFields = make(map[string]int, len(old))
		for _, e := range old {
			firstFields[e.firstField()]++
		}
	}
	for k, e := range old {
		var exact bool
		switch i := to[k]; {
		case i == removed: // a new element may be its modification, and an equal element may be the removed one
			exact = !anyNew && nextCount[e.Content] == 0
		case next[i].Content == e.Content: // equal elements may have exchanged places
			exact = keepsPlaces || oldCount[e.Content] == 1 && nextCount[e.Content] == 1
		default: // another element may have replaced it
			id := e.firstField()
			keepsID := id != "" && firstFields[id] == 1 && next[i].firstField() == id
			exact = keepsPlaces && !anyNew && keepsID
		}
		if !exact {
			indexes = append(indexes, k)
		}
	}
	return indexes
}

// firstField returns the first of the IDs. It is empty if that field is zero, or if the element has no IDs.
func (e *Element) firstField() string {
	if len(e.ids) == 0 {
		return ""
	}
	return e.ids[0]
}

func contents(elems []Element) (out []string) {
	for _, e := range elems {
		out = append(out, e.Content)
	}
	return out
}

// anyMoved reports whether content that has left one position appears at another. The slices have the same length.
func anyMoved(before, after []string) bool {
	left := make(map[string]bool)
	for i, content := range before {
		left[content] = left[content] || content != after[i]
	}
	for i, content := range after {
		if left[content] && content != before[i] {
			return true
		}
	}
	return false
}

// slides reports whether a write only drops elements at one end and adds others at the other end. paired is from without the new
// elements. If only one element remains, the write could as well modify an element and exchange it with that one.
func slides(from, paired []int, oldLen int) bool {
	n := len(paired)
	dropsAndAdds := n < oldLen && n < len(from)
	if n < 2 || !dropsAndAdds || !slices.IsSorted(paired) || paired[n-1]-paired[0] != n-1 {
		return false
	}
	appends := paired[n-1] == oldLen-1 && slices.Equal(from[:n], paired)
	prepends := paired[0] == 0 && slices.Equal(from[len(from)-n:], paired)
	return appends || prepends
}

// identifiers maps the IDs that only one element has to the index of that element. With onlyFirst, it considers only the first field,
// and not even that if it is a category, which most elements share with others.
func identifiers(elems []Element, onlyFirst bool) map[string]int {
	var ids []string
	var holder []int
	for i, e := range elems {
		for n, id := range e.ids {
			if id != "" && (n == 0 || !onlyFirst) {
				ids, holder = append(ids, id), append(holder, i)
			}
		}
	}
	unique := uniqueIndexes(ids)
	if onlyFirst && 2*len(unique) < len(elems) {
		return nil
	}
	for id, n := range unique {
		unique[id] = holder[n]
	}
	return unique
}

// holders returns the indexes of the stored elements that share an identifier with an element, whose slice has the identifiers own.
func holders(e Element, old, own map[string]int) (indexes []int) {
	for _, id := range e.ids {
		_, identifies := own[id]
		if k, shared := old[id]; identifies && shared && !slices.Contains(indexes, k) {
			indexes = append(indexes, k)
		}
	}
	return indexes
}

// uniqueIndexes maps the values that occur once to their indexes.
func uniqueIndexes[T comparable](values []T) map[T]int {
	indexes, count := make(map[T]int, len(values)), counts(values)
	for i, v := range values {
		if count[v] == 1 {
			indexes[v] = i
		}
	}
	return indexes
}

func counts[T comparable](values []T) map[T]int {
	count := make(map[T]int, len(values))
	for _, v := range values {
		count[v]++
	}
	return count
}
