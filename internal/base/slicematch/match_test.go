package slicematch

import (
	"slices"
	"strings"
	"testing"
)

// parse converts a list such as "bread 1, tea 1" to elements. Words are fields, and those that start with a digit are not text.
func parse(list string) (elems []Element) {
	for content := range strings.SplitSeq(list, ", ") {
		e, fields := Element{Content: content}, strings.Fields(content)
		for n, value := range fields {
			isText := value[0] > '9'
			if len(fields) > 1 && (n == 0 || isText) {
				e.AddID(string(rune('a'+n)), value)
			}
		}
		elems = append(elems, e)
	}
	return elems
}

// TestMatch fixes the results of Match, also where a guess is wrong. Replicas merge binary values by the result of Pair, so such
// a write can also be rejected without a doubt, if the two results differ.
func TestMatch(t *testing.T) {
	for _, c := range []struct {
		name, stored, written string
		pair, from            []int
		doubts                []Doubt
	}{
		// docs/reference/types.md shows the first four cases.
		{"modify", "bread 1, tea 1", "bread 1, tea 2", []int{0, 1}, []int{0, 1}, nil},
		{"modify and append", "bread 1, tea 1", "bread 1, tea 2, cup 1", []int{0, New, New}, []int{0, 1, New}, nil},
		{"modify and insert before", "bread 1, tea 1", "bread 1, cup 1, tea 2", []int{0, New, New}, []int{0, New, New}, []Doubt{{2, 1}}},
		{"replace in place", "bread 1, tea 1", "bread 1, caviar 3", []int{0, 1}, []int{0, 1}, nil},

		{"append an equal element", "tea 1, tea 1", "tea 1, tea 1, tea 1", []int{0, 1, New}, []int{0, 1, New}, nil},
		{"insert and move", "bread 1, tea 1", "cup 1, tea 1, bread 1", []int{New, 1, 0}, []int{New, 1, 0}, nil},
		{"remove and move", "bread 1, tea 1, cup 1", "cup 1, bread 1", []int{2, 0}, []int{2, 0}, nil},
		{"modify and exchange", "bread 1, tea 1", "tea 2, bread 2", []int{0, 1}, []int{0, 1}, []Doubt{{0, 1}, {1, 0}}},
		{"modify beside an equal element", "a 1, b 1, b 1, c 1", "a 2, b 2, b 1, c 2", []int{New, New, 1, New}, []int{0, 1, 2, 3}, nil},
		{"sort equal elements", "tea 1, tea 1, bread 1", "bread 1, tea 1, tea 1", []int{2, 0, 1}, []int{2, 0, 1}, []Doubt{{0, 0}, {1, 1}, {2, 2}}},
		{"move and add an equal element", "bread 1, tea 1", "tea 1, bread 1, bread 1", []int{1, 0, New}, []int{1, 0, New}, []Doubt{{1, New}}},

		{"slide a window whose text returns", "1 ann, 2 bob, 3 eve", "2 bob, 3 eve, 4 ann", []int{1, 2, New}, []int{1, 2, New}, nil},
		{"slide a window backward", "3 eve, 2 bob, 1 ann", "4 ann, 3 eve, 2 bob", []int{New, 0, 1}, []int{New, 0, 1}, nil},
		{"slide a window whose first field returns", "a 1, b 2, c 3", "b 2, c 3, a 4", []int{1, 2, New}, []int{1, 2, New}, []Doubt{{2, 0}}},
		{"slide a window of categories", "warn 1, info 2, info 3", "info 2, info 3, warn 4", []int{1, 2, New}, []int{1, 2, New}, nil},
		{"slide a window of two", "1 ann, 2 bob", "2 bob, 3 ann", []int{1, New}, []int{1, New}, []Doubt{{1, 0}}},

		{"modify and append without identifiers", "1, 2", "1, 3, 4", []int{0, New, New}, []int{0, New, New}, []Doubt{{1, 1}}},
		{"modify and move without identifiers", "1, 2, 3", "4, 3, 1", []int{New, 2, 0}, []int{New, 2, 0}, []Doubt{{0, 1}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			old, next := parse(c.stored), parse(c.written)
			if pair := Pair(contents(next), contents(old)); !slices.Equal(pair, c.pair) {
				t.Errorf("Pair from %q to %q = %v, want %v", c.stored, c.written, pair, c.pair)
			}
			if from, doubts := Match(old, next); !slices.Equal(from, c.from) || !slices.Equal(doubts, c.doubts) {
				t.Errorf("Match from %q to %q = %v with the doubts %v, want %v with %v", c.stored, c.written, from, doubts, c.from, c.doubts)
			}
		})
	}
}
