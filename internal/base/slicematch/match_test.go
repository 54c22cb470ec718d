package slicematch

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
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
		{"remove beside equal elements", "abac", "aac", []int{0, 2, 3}, nil},
		{"prepend to equal elements", "aab", "caab", []int{New, 0, 1, 2}, nil},

		{"modify or replace", "ab", "ax", []int{0, 1}, []int{1}},
		{"modify all", "ab", "xy", []int{0, 1}, []int{0, 1}},
		{"modify and append", "ab", "axy", []int{0, New, New}, []int{1}},
		{"modify and move", "abc", "xca", []int{New, 2, 0}, []int{0, 1, 2}},
		{"modify to equal another", "ab", "aa", []int{0, 1}, []int{0, 1}},
		{"modify beside an equal element", "abbc", "xybz", []int{New, New, 1, New}, []int{0, 1, 2, 3}},
		{"slide a window, or increment all", "abc", "bcd", []int{1, 2, New}, []int{0, 1, 2}},
		{"slide a window backward", "abc", "dab", []int{New, 0, 1}, []int{0, 1, 2}},
		{"remove one of two equal", "aa", "a", []int{0}, []int{0, 1}},
		{"remove and move beside equal elements", "aabc", "baa", []int{2, 0, 1}, []int{0, 1}},
		{"prepend a third equal element", "baa", "abaa", []int{New, 0, 1, 2}, []int{1, 2}},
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

// A write only inserts or only removes elements. It is accepted unless it changes the number of several equal elements, and Pair then
// finds the origin of each element.
func TestInsertionsAndRemovalsMoveNoData(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		long := rapid.SliceOfN(rapid.SampledFrom(strings.Split("abcd", "")), 0, 8).Draw(t, "elements")
		var short []string
		var indexInLong []int
		indexInShort, changed := slices.Repeat([]int{New}, len(long)), map[string]bool{}
		for i, e := range long {
			if rapid.IntRange(0, 3).Draw(t, "omitted") == 3 {
				changed[e] = true
				continue
			}
			indexInShort[i] = len(short)
			short, indexInLong = append(short, e), append(indexInLong, i)
		}
		check := func(old, next []string, origins []int) {
			uncertain, paired := Uncertain(old, next), Pair(next, old)
			for k, e := range old {
				isAmbiguous := changed[e] && slices.Contains(short, e)
				// The insertion of an element behind an equal one at the end cannot be told from an append.
				isAppend := len(next) >= len(old) && slices.Equal(old, next[:len(old)])
				if got := slices.Contains(uncertain, k); got != (isAmbiguous && !isAppend) {
					t.Fatalf("%q over %q: element %d is uncertain: %v", next, old, k, got)
				}
				if got, want := slices.Index(paired, k), slices.Index(origins, k); !isAmbiguous && got != want {
					t.Fatalf("%q over %q: element %d goes to %d, want %d", next, old, k, got, want)
				}
			}
		}
		check(long, short, indexInLong)
		check(short, long, indexInShort)
	})
}
