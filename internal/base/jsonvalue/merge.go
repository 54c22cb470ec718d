package jsonvalue

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/slicematch"
)

// Merge applies the changes of a program to a stored value of which it sees only a part. seen is the stored value after
// a round trip through the program's type, with its members in the order of that type, and next is what the program writes.
// The result keeps the members that seen lacks, and the stored form of everything that the program has not changed.
//
// The elements of arrays are matched by content. Merge fails if it finds several origins for an element that give different results.
// If it has to guess for an element with members that seen lacks, guessed is the name of one of them. Merge returns next if an argument
// is not an acceptable value.
func Merge(stored, seen, next string) (merged, guessed string, err error) {
	canonical, err := Canonical(nil, []byte(seen))
	var values [3]any
	for i, text := range []string{stored, string(canonical), next} {
		if err == nil {
			values[i], err = Parse([]byte(text))
		}
	}
	if err != nil {
		return next, "", nil
	}
	var m merger
	value, err := m.merge(part{values[0], values[1], Raw(seen)}, values[2])
	if err != nil {
		return "", "", err
	}
	return string(appendValue(nil, value)), m.guessed, nil
}

// merger holds the state of one call of Merge.
type merger struct {
	guessed string // an unknown member of the first element whose match was a guess
}

// part is a part of the stored value.
type part struct {
	stored, seen any
	ordered      Raw // seen, in the order of the program's type
}

func (m *merger) merge(old part, next any) (any, error) {
	if equal(old.seen, next) {
		return old.stored, nil
	}
	switch next := next.(type) {
	case map[string]any:
		stored, isObject := old.stored.(map[string]any)
		if seen, ok := old.seen.(map[string]any); ok && isObject {
			return m.mergeObjects(maps.Clone(stored), seen, next, old.ordered)
		}
	case []any:
		if elems := old.elements(); len(elems) > 0 {
			return m.mergeArrays(elems, next)
		}
	}
	return next, nil
}

// mergeObjects modifies stored.
func (m *merger) mergeObjects(stored, seen, next map[string]any, ordered Raw) (_ map[string]any, err error) {
	for name, raw := range ordered.Members() {
		now, kept := next[name]
		at, exists := FindMember(stored, name, func(other string) bool { _, ok := seen[other]; return ok })
		switch {
		case !kept:
			delete(stored, at)
		case exists:
			if stored[at], err = m.merge(part{stored[at], seen[name], raw}, now); err != nil {
				return nil, err
			}
		case !equal(seen[name], now):
			stored[name] = now
		}
	}
	for name, now := range next {
		if _, ok := seen[name]; !ok {
			stored[name] = now
		}
	}
	return stored, nil
}

// elements returns the elements of an array, or nil if the program has not seen exactly those.
func (p part) elements() (elems []part) {
	stored, _ := p.stored.([]any)
	if seen, _ := p.seen.([]any); len(seen) > 0 && len(seen) == len(stored) {
		for i, raw := range p.ordered.Elements() {
			elems = append(elems, part{stored[i], seen[i], raw})
		}
	}
	return elems
}

// mergeArrays merges each element with the stored element that it replaces.
func (m *merger) mergeArrays(old []part, next []any) (merged []any, err error) {
	var before, after []slicematch.Element
	var seen []any
	first := ""
	for _, p := range old {
		for name := range p.ordered.Members() {
			first = cmp.Or(first, name)
		}
	}
	for _, p := range old {
		before, seen = append(before, elementOf(p.seen, first)), append(seen, p.seen)
	}
	for _, v := range next {
		after = append(after, elementOf(v, first))
	}
	from, doubts := slicematch.Match(before, after)
	// Replicas do not merge JSON values, so the writer is free to correct two results of slicematch.Pair.
	switch {
	case len(next) > len(old) && modifiesOneAndAppends(seen, next, first, doubts):
		from, doubts = slices.Repeat([]int{slicematch.New}, len(next)), nil
		for k := range old {
			from[k] = k
		}
	case len(next) < len(old):
		doubts = append(doubts, separateUnrelated(seen, next, first, from)...)
	}
	for _, k := range slicematch.Guesses(before, after, from) {
		if m.guessed == "" {
			m.guessed = unknownMember(old[k].stored, old[k].seen)
		}
	}
	old = append([]part{{}}, old...) // slicematch.New has no stored element
	merged = make([]any, len(next))
	for i, k := range from {
		if merged[i], err = m.merge(old[k+1], next[i]); err != nil {
			return nil, err
		}
	}
	for _, d := range doubts {
		origin, likely := old[d.Origin+1], old[from[d.Index]+1]
		if name := cmp.Or(unknownMember(origin.stored, origin.seen), unknownMember(likely.stored, likely.seen)); name != "" {
			if other, err := new(merger).merge(origin, next[d.Index]); err != nil || !equal(other, merged[d.Index]) {
				return nil, fmt.Errorf("an element of an array has the member %.40q; %s", name, slicematch.Advice)
			}
		}
	}
	return merged, nil
}

// modifiesOneAndAppends reports whether next, which is longer than old, has the stored elements in their places, and one of them is
// modified but still recognizable. first is the name of the first field, and doubts is the result of slicematch.Match.
func modifiesOneAndAppends(old, next []any, first string, doubts []slicematch.Doubt) bool {
	var changed []int
	for k, v := range old {
		if !equal(v, next[k]) {
			changed = append(changed, k)
		}
	}
	if len(changed) != 1 {
		return false
	}
	k := changed[0]
	// If another element has a kept value too, the program may have replaced the element, or inserted one before it. A shared value
	// therefore suffices only if Match has found no better origin than the place.
	suspected := slices.Contains(doubts, slicematch.Doubt{Index: k, Origin: k})
	// A member whose values repeat, such as a count, is often equal by chance. It does not outweigh a first field that is a key.
	firstIsKey := isKey(old, first) && isKey(next, first)
	for _, name := range equalMembers(old[k], next[k]) {
		if suspected || isUniqueMember(next, k, name) && (!firstIsKey || isKey(next, name)) {
			return true
		}
	}
	return false
}

// isUniqueMember reports whether only elems[k] has its value of a member.
func isUniqueMember(elems []any, k int, name string) bool {
	own, _ := elems[k].(map[string]any)
	for i, v := range elems {
		if other, _ := v.(map[string]any); i != k && equal(other[name], own[name]) {
			return false
		}
	}
	return true
}

// isKey reports whether all elements differ in a member.
func isKey(elems []any, name string) bool {
	values := make(map[string]bool, len(elems))
	for _, v := range elems {
		object, _ := v.(map[string]any)
		values[string(appendValue(nil, object[name]))] = true
	}
	return len(values) == len(elems)
}

// separateUnrelated corrects the origins in from for an array that shrinks, and returns further doubts. slicematch.Pair takes a new
// element for a modification of the removed one that had the same neighbors, even if they differ in all members.
func separateUnrelated(old, next []any, first string, from []int) (doubts []slicematch.Doubt) {
	var unrelated []int
	removed := slices.Clone(old)
	for i, k := range from {
		if k != slicematch.New {
			removed[k] = nil
			if areUnrelated(old[k], next[i]) {
				unrelated = append(unrelated, i)
			}
		}
	}
	if unrelated == nil {
		return nil
	}
	removedMembers := make(map[member]bool)
	for _, v := range removed {
		for _, m := range membersOf(v) {
			removedMembers[m] = true
		}
	}
	firstIsKey := isKey(old, first)
	for _, i := range unrelated {
		switch {
		case slices.ContainsFunc(membersOf(old[from[i]]), func(m member) bool { return removedMembers[m] }):
			from[i] = slicematch.New // the program has probably removed all elements with that value
		case firstIsKey: // the first field may be an ID, or a state that no other element has
			doubts = append(doubts, slicematch.Doubt{Index: i, Origin: slicematch.New})
		}
	}
	return doubts
}

// member is a member of an object, with the text of its value.
type member struct{ name, value string }

// membersOf returns the members of v, or nil if v is not an object.
func membersOf(v any) (members []member) {
	object, _ := v.(map[string]any)
	for name, value := range object {
		members = append(members, member{name, string(appendValue(nil, value))})
	}
	return members
}

// areUnrelated reports whether two objects differ in all members. An object with a single member does so after any modification, so
// it is never unrelated.
func areUnrelated(a, b any) bool {
	object, _ := a.(map[string]any)
	return len(object) > 1 && len(equalMembers(a, b)) == 0
}

// equalMembers returns the names of the members that have equal values in two objects.
func equalMembers(a, b any) (names []string) {
	x, _ := a.(map[string]any)
	y, _ := b.(map[string]any)
	for name, v := range x {
		if other, ok := y[name]; ok && equal(v, other) {
			names = append(names, name)
		}
	}
	return names
}

// elementOf describes an element of an array. first is the name of the first field of its type.
func elementOf(v any, first string) slicematch.Element {
	e := slicematch.Element{Content: string(appendValue(nil, v))}
	object, _ := v.(map[string]any)
	if len(object) < 2 {
		return e
	}
	id := ""
	if v := object[first]; v != nil && v != false && v != "" && v != json.Number("0") {
		id = string(appendValue(nil, v))
	}
	e.AddID(first, id)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if text, isText := object[name].(string); isText && name != first {
			e.AddID(name, text)
		}
	}
	return e
}

// unknownMember returns the name of a member of stored that seen lacks, at any depth, or an empty string.
func unknownMember(stored, seen any) (unknown string) {
	switch stored := stored.(type) {
	case map[string]any:
		seen, _ := seen.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(stored)) {
			field, known := FindMember(seen, name, func(other string) bool { _, ok := stored[other]; return ok })
			if !known {
				return cmp.Or(name, `""`) // an empty result would mean that all members are known
			}
			unknown = cmp.Or(unknown, unknownMember(stored[name], seen[field]))
		}
	case []any:
		seen, _ := seen.([]any)
		for i := range min(len(stored), len(seen)) {
			unknown = cmp.Or(unknown, unknownMember(stored[i], seen[i]))
		}
	}
	return unknown
}

// FindMember returns the name of the member of an object that holds a struct field. That is the field's own name or,
// failing that, the first name that differs only in case and for which isField returns false. If there is no such
// member, FindMember returns the field's name and false.
func FindMember[V any](object map[string]V, field string, isField func(string) bool) (string, bool) {
	if _, ok := object[field]; ok {
		return field, true
	}
	var similar []string
	for name := range maps.Keys(object) {
		if strings.EqualFold(name, field) && !isField(name) {
			similar = append(similar, name)
		}
	}
	if similar == nil {
		return field, false
	}
	return slices.Min(similar), true
}
