package coding

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// Selection selects the keys with From <= key < To and After < key. The bounds point to keys, or are nil.
type Selection struct {
	From, After, To any
	// Limit, unless it is zero, selects only that many of the smallest keys.
	Limit int
}

// Sorter selects and sorts rows whose stored order is wrong; see keyorder.go. Its caller must add all rows of the table, or all rows with
// a prefix. It is not safe for concurrent use.
type Sorter struct {
	types     *Types
	order     *keyOrder
	selection Selection
	after     *sortedRow // nil for the first page
	rows      []sortedRow
}

type sortedRow struct {
	key     any // nil if the handle cannot decode it
	encoded string
	row     any
}

// NewSorter returns nil if the stored order of the keys is right.
func (t *Types) NewSorter(s Selection) *Sorter {
	c := t.Current.Load()
	if c == nil || c.keyOrder() == nil {
		return nil
	}
	sorter := &Sorter{types: t, order: c.keyOrder(), selection: s}
	if s.After != nil {
		sorter.after = &sortedRow{key: s.After}
		_ = errorOrPanic(func() (err error) { // the encoding only breaks ties
			sorter.after.encoded, err = t.EncodeBound(s.After)
			return err
		})
	}
	if s.To != nil && t.HasStringKeys() {
		if to, _ := t.EncodeBound(s.To); to == EncodedEmptyString {
			sorter.selection.To = nil
		}
	}
	return sorter
}

// Add adds the row with an encoded key, if it is selected. A key that the handle cannot decode sorts first. It is selected except after
// a previous page, so that the read reports it.
func (s *Sorter) Add(encoded string, row any) {
	r, q := sortedRow{s.types.key.NewValue(), encoded, row}, &s.selection
	if s.types.DecodeKey(encoded, r.key) != nil {
		r.key = nil
	}
	switch {
	case s.after != nil && r.compare(*s.after, s.compareToBound) <= 0:
	case r.key != nil && q.From != nil && s.compareToBound(r.key, q.From) < 0:
	case r.key != nil && q.To != nil && s.compareToBound(r.key, q.To) >= 0:
	default:
		s.rows = append(s.rows, r)
		if len(s.rows) == 2*q.Limit { // sorting after each row would be slow
			s.sort()
		}
	}
}

// compareToBound compares a key with a bound, which need not be a valid key. A part of the bound sorts first if its methods panic, as
// they do for a nil *big.Int.
func (s *Sorter) compareToBound(key, bound any) (n int) {
	if panics.Catch(func() { n = s.order.compare(key, bound) }) != nil {
		return 1
	}
	return n
}

// sort sorts the rows, and drops those beyond the limit.
func (s *Sorter) sort() {
	slices.SortFunc(s.rows, func(a, b sortedRow) int { return a.compare(b, s.order.compare) })
	if limit := s.selection.Limit; limit > 0 && len(s.rows) > limit {
		s.rows = slices.Delete(s.rows, limit, len(s.rows))
	}
}

// Advance selects the rows after those of Rows, which the caller must add again. It returns false if Rows did not reach the limit.
func (s *Sorter) Advance() bool {
	n := len(s.rows)
	if n == 0 || n != s.selection.Limit {
		return false
	}
	s.after, s.rows = new(s.rows[n-1]), nil
	return true
}

// Rows returns the selected rows in order.
func (s *Sorter) Rows() iter.Seq[any] {
	s.sort()
	return func(yield func(any) bool) {
		for _, r := range s.rows {
			if !yield(r.row) {
				return
			}
		}
	}
}

func (a sortedRow) compare(b sortedRow, compareKeys func(a, b any) int) (n int) {
	switch {
	case a.key != nil && b.key != nil:
		n = compareKeys(a.key, b.key)
	case a.key != nil:
		n = 1
	case b.key != nil:
		n = -1
	}
	return cmp.Or(n, strings.Compare(a.encoded, b.encoded))
}
