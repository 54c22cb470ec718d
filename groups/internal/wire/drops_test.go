package wire

import (
	"reflect"
	"testing"
)

func TestDropsRoundTrip(t *testing.T) {
	counted := &Hello{Condition: ConditionPresent | CountsDrops, Gone: []Gone{{From: HistoryID{1}, Dropped: Drops{3, AtMost}}}}
	for _, m := range []Message{
		counted,
		&Audit{HistoryID: HistoryID{1}, From: HistoryID{2}, Attempt: 3, Calls: []CallRange{{4, 5, 6}}},
		&Audited{HistoryID: HistoryID{1}, Of: HistoryID{2}, Attempt: 3, Failed: []byte{4}},
	} {
		if got, err := Decode(Append(nil, m)); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("%+v was decoded as %+v: %v", m, got, err)
		}
	}
}
