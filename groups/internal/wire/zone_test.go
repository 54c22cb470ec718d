package wire

import (
	"bytes"
	"testing"
)

func TestEarlierLevelsReceiveNoZone(t *testing.T) {
	t.Parallel()
	plain := &Hello{Condition: ConditionPresent | HasWall, Wall: 1}
	zoned := &Hello{Condition: plain.Condition | HasZone, Wall: 1, Zone: "a"}
	for level := range Level + 1 {
		if same := bytes.Equal(Append(nil, ForLevel(level, zoned)), Append(nil, ForLevel(level, plain))); same != (level < 4) {
			t.Errorf("level %d: the zone is omitted: %v", level, same)
		}
	}
}
