package wire

import (
	"bytes"
	"reflect"
	"testing"
)

// Only peers of level 7 and above receive the number of dropped writes.
func TestDropsForLevel(t *testing.T) {
	plain := &Hello{Condition: ConditionPresent, Gone: []Gone{{From: HistoryID{1}}}}
	counted := &Hello{Condition: ConditionPresent | CountsDrops, Gone: []Gone{{From: HistoryID{1}, Dropped: Drops{3, AtMost}}}}
	for level := range Level + 1 {
		if same := bytes.Equal(Append(nil, ForLevel(level, counted)), Append(nil, ForLevel(level, plain))); same != (level < 7) {
			t.Errorf("level %d: the hellos are equal: %v", level, same)
		}
	}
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
