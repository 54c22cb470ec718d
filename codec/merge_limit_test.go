package codec

import (
	"math"
	"testing"
)

// MaxBytes limits the size of a merged value. The deprecated Most applies only while MaxBytes is zero.
func TestMergerSizeLimit(t *testing.T) {
	type narrow struct{ Name string }
	type wide struct{ Name, Note string }
	from, to := Must(For[[]narrow]()), Must(For[[]wide]())
	old := must(to.Append(nil, &[]wide{{"first", "a note"}, {"second", "a note"}}))
	value := must(from.Append(nil, &[]narrow{{"first"}, {"second"}, {"third"}}))
	for _, tc := range []struct {
		maxBytes, most int
		fits           bool
	}{{0, math.MaxInt32, true}, {0, 4, false}, {4, math.MaxInt32, false}, {1000, 4, true}} {
		m := must(Merge(from.Name(), Description(from), Description(to)))
		m.MaxBytes, m.Most = tc.maxBytes, tc.most
		if _, err := m.Append(nil, value, old); (err == nil) != tc.fits {
			t.Errorf("%+v: got error %v", tc, err)
		}
	}
}
