package jsonvalue

import (
	"maps"
	"slices"
	"strings"
)

// Merge applies the changes of a program to a stored value of which it sees only a part. seen is the stored value after
// a round trip through the program's type, and next is what the program writes. The result keeps the members that seen
// lacks, and the stored form of everything that the program has not changed. Merge returns next if an argument is not
// an acceptable value.
func Merge(stored, seen, next string) string {
	var values [3]any
	for i, text := range []string{stored, seen, next} {
		var err error
		if values[i], err = Parse([]byte(text)); err != nil {
			return next
		}
	}
	return string(appendValue(nil, merge(values[0], values[1], values[2])))
}

// merge may modify stored and next.
func merge(stored, seen, next any) any {
	if equal(seen, next) {
		return stored
	}
	switch next := next.(type) {
	case map[string]any:
		stored, isObject := stored.(map[string]any)
		if seen, ok := seen.(map[string]any); ok && isObject {
			return mergeObjects(stored, seen, next)
		}
	case []any:
		stored, _ := stored.([]any)
		if seen, ok := seen.([]any); ok && len(seen) == len(stored) {
			return mergeArrays(stored, seen, next)
		}
	}
	return next
}

func mergeObjects(stored, seen, next map[string]any) map[string]any {
	for name, was := range seen {
		now, kept := next[name]
		at, exists := FindMember(stored, name, func(other string) bool { _, ok := seen[other]; return ok })
		switch {
		case !kept:
			delete(stored, at)
		case exists:
			stored[at] = merge(stored[at], was, now)
		case !equal(was, now):
			stored[name] = now
		}
	}
	for name, now := range next {
		if _, ok := seen[name]; !ok {
			stored[name] = now
		}
	}
	return stored
}

// mergeArrays keeps the stored form of the elements that are unchanged, wherever they have moved, and merges the
// elements that were modified in place.
func mergeArrays(stored, seen, next []any) []any {
	positions := make(map[string][]int)
	for i, v := range seen {
		text := string(appendValue(nil, v))
		positions[text] = append(positions[text], i)
	}
	used := make([]bool, len(seen))
	var changed []int
	for i, v := range next {
		text := string(appendValue(nil, v))
		if at := positions[text]; len(at) > 0 {
			next[i], used[at[0]], positions[text] = stored[at[0]], true, at[1:]
		} else {
			changed = append(changed, i)
		}
	}
	for _, i := range changed {
		if i < len(seen) && !used[i] && len(next) >= len(seen) {
			next[i] = merge(stored[i], seen[i], next[i])
		}
	}
	return next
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
