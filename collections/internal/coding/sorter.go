package coding

import (
	"cmp"
	"iter"
	"slices"
	"strings"
)

// Selection selects the keys with From <= key < To and After < key. The bounds point to keys, or are nil.
type Selection struct{ From, After, To any }

// Sorter selects and sorts rows whose stored order is wrong; see keyorder.go. Its caller must add all rows of the table, or all rows with
// a prefix. It is not safe for concurrent use.
type Sorter struct {
	types     *Types
	order     *keyOrder
	selection Selection
	after     sortedRow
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
		sorter.after.key = s.After
		sorter.after.encoded, _ = t.EncodeBound(s.After) // it only breaks ties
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
	case q.After != nil && s.compare(r, s.after) <= 0:
	case r.key != nil && q.From != nil && s.order.compare(r.key, q.From) < 0:
	case r.key != nil && q.To != nil && s.order.compare(r.key, q.To) >= 0:
	default:
		s.rows = append(s.rows, r)
	}
}

// Rows returns the selected rows in order.
func (s *Sorter) Rows() iter.Seq[any] {
	slices.SortFunc(s.rows, s.compare)
	return func(yield func(any) bool) {
		for _, r := range s.rows {
			if !yield(r.row) {
				return
			}
		}
	}
}

func (s *Sorter) compare(a, b sortedRow) (n int) {
	switch {
	case a.key != nil && b.key != nil:
		n = s.order.compare(a.key, b.key)
	case a.key != nil:
		n = 1
	case b.key != nil:
		n = -1
	}
	return cmp.Or(n, strings.Compare(a.encoded, b.encoded))
}
