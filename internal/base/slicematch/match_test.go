package slicematch

import (
	"slices"
	"strings"
	"testing"
)

// Each letter is an element. Replicas merge binary values by the results of Pair, so these must never change.
func TestPairAndUncertain(t *testing.T) {
	for _, c := range []struct {
		name, stored, written string
		pair, uncertain       []int
	}{
		{"append", "ab", "abc", []int{0, 1, New}, nil},
		{"append an equal element", "aa", "aaa", []int{0, 1, New}, nil},
		{"insert and move", "ab", "cba", []int{New, 1, 0}, nil},
		{"remove and move", "abc", "ca", []int{2, 0}, nil},
		{"remove all equal elements", "aba", "b", []int{1}, nil},

		{"modify or replace", "ab", "ax", []int{0, 1}, []int{1}},
		{"modify all", "ab", "xy", []int{0, 1}, []int{0, 1}},
		{"modify and append", "ab", "axy", []int{0, New, New}, []int{1}},
		{"modify and move", "abc", "xca", []int{New, 2, 0}, []int{0, 1, 2}},
		{"modify to equal another", "ab", "aa", []int{0, 1}, []int{0, 1}},
		{"modify beside an equal element", "abbc", "xybz", []int{New, New, 1, New}, []int{0, 1, 2, 3}},
		{"slide a window, or increment all", "abc", "bcd", []int{1, 2, New}, []int{0, 1, 2}},
		{"slide a window backward", "abc", "dab", []int{New, 0, 1}, []int{0, 1, 2}},
		{"remove one of two equal", "aa", "a", []int{0}, []int{0, 1}},
		{"sort equal elements", "bba", "abb", []int{2, 0, 1}, []int{0, 1}},
		{"move and add an equal element", "ab", "baa", []int{1, 0, New}, []int{0}},
	} {
		old, next := strings.Split(c.stored, ""), strings.Split(c.written, "")
		if got := Pair(next, old); !slices.Equal(got, c.pair) {
			t.Errorf("%s: Pair returns %v, want %v", c.name, got, c.pair)
		}
		if got := Uncertain(old, next); !slices.Equal(got, c.uncertain) {
			t.Errorf("%s: Uncertain returns %v, want %v", c.name, got, c.uncertain)
		}
	}
}
