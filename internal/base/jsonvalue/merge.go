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
// Merge fails if an element of an array could lose such members or get those of another element. It returns next if an
// argument is not an acceptable value.
func Merge(stored, seen, next string) (string, error) {
	canonical, err := Canonical(nil, []byte(seen))
	var values [3]any
	for i, text := range []string{stored, string(canonical), next} {
		if err == nil {
			values[i], err = Parse([]byte(text))
		}
	}
	if err != nil {
		return next, nil
	}
	merged, err := merge(part{values[0], values[1], Raw(seen)}, values[2])
	if err != nil {
		return "", err
	}
	return string(appendValue(nil, merged)), nil
}

// part is a part of the stored value.
type part struct {
	stored, seen any
	ordered      Raw // seen, in the order of the program's type
}

func merge(old part, next any) (any, error) {
	if equal(old.seen, next) {
		return old.stored, nil
	}
	switch next := next.(type) {
	case map[string]any:
		stored, isObject := old.stored.(map[string]any)
		if seen, ok := old.seen.(map[string]any); ok && isObject {
			return mergeObjects(maps.Clone(stored), seen, next, old.ordered)
		}
	case []any:
		if elems := old.elements(); len(elems) > 0 {
			return mergeArrays(elems, next)
		}
	}
	return next, nil
}

// mergeObjects modifies stored.
func mergeObjects(stored, seen, next map[string]any, ordered Raw) (_ map[string]any, err error) {
	for name, raw := range ordered.Members() {
		now, kept := next[name]
		at, exists := FindMember(stored, name, func(other string) bool { _, ok := seen[other]; return ok })
		switch {
		case !kept:
			delete(stored, at)
		case exists:
			if stored[at], err = merge(part{stored[at], seen[name], raw}, now); err != nil {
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
func mergeArrays(old []part, next []any) (merged []any, err error) {
	var before, after []slicematch.Element
	first := ""
	for _, p := range old {
		for name := range p.ordered.Members() {
			first = cmp.Or(first, name)
		}
	}
	for _, p := range old {
		before = append(before, elementOf(p.seen, first))
	}
	for _, v := range next {
		after = append(after, elementOf(v, first))
	}
	from, doubts := slicematch.Match(before, after)
	old = append([]part{{}}, old...) // slicematch.New has no stored element
	merged = make([]any, len(next))
	for i, k := range from {
		if merged[i], err = merge(old[k+1], next[i]); err != nil {
			return nil, err
		}
	}
	for _, d := range doubts {
		origin, likely := old[d.Origin+1], old[from[d.Index]+1]
		if name := cmp.Or(unknownMember(origin.stored, origin.seen), unknownMember(likely.stored, likely.seen)); name != "" {
			if other, err := merge(origin, next[d.Index]); err != nil || !equal(other, merged[d.Index]) {
				return nil, fmt.Errorf("an element of an array has the member %s; %s", name, slicematch.Advice)
			}
		}
	}
	return merged, nil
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

// unknownMember returns the quoted name of a member of stored that seen lacks, at any depth, or an empty string.
func unknownMember(stored, seen any) (unknown string) {
	switch stored := stored.(type) {
	case map[string]any:
		seen, _ := seen.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(stored)) {
			field, known := FindMember(seen, name, func(other string) bool { _, ok := stored[other]; return ok })
			if !known {
				return fmt.Sprintf("%.40q", name)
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
