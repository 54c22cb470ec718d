package wire

import (
	"reflect"
	"testing"
	"time"
)

func TestUptimeRoundTrip(t *testing.T) {
	t.Parallel()
	served := &Hello{Condition: ConditionPresent | HasUptime, Uptime: Uptime{[]Period{{time.Hour, time.Second}}, Standing{true, false}}}
	if got, err := Decode(Append(nil, served)); err != nil || !reflect.DeepEqual(got.(*Hello).Uptime, served.Uptime) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}
