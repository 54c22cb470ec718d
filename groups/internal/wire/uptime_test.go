package wire

import (
	"bytes"
	"reflect"
	"testing"
	"time"
)

func TestEarlierLevelsReceiveNoUptime(t *testing.T) {
	t.Parallel()
	plain := &Hello{Condition: ConditionPresent}
	served := &Hello{Condition: plain.Condition | HasUptime, Uptime: Uptime{[]Period{{time.Hour, time.Second}}, Standing{true, false, true}}}
	for level := range Level + 1 {
		if same := bytes.Equal(Append(nil, ForLevel(level, served)), Append(nil, ForLevel(level, plain))); same != (level < 6) {
			t.Errorf("level %d: the uptime is omitted: %v", level, same)
		}
	}
	if got, err := Decode(Append(nil, served)); err != nil || !reflect.DeepEqual(got.(*Hello).Uptime, served.Uptime) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}
