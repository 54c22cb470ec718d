package codec

import "testing"

// MaxBytes limits the size of a merged value.
func TestMergerSizeLimit(t *testing.T) {
	type narrow struct{ Name string }
	type wide struct{ Name, Note string }
	from, to := Must(For[[]narrow]()), Must(For[[]wide]())
	old := must(to.Append(nil, &[]wide{{"first", "a note"}, {"second", "a note"}}))
	value := must(from.Append(nil, &[]narrow{{"first"}, {"second"}, {"third"}}))
	for _, tc := range []struct {
		maxBytes int
		fits     bool
	}{{0, true}, {4, false}, {1000, true}} {
		m := must(Merge(from.Name(), Description(from), Description(to)))
		m.MaxBytes = tc.maxBytes
		if _, err := m.Append(nil, value, old); (err == nil) != tc.fits {
			t.Errorf("%+v: got error %v", tc, err)
		}
	}
}
