package wire

import (
	"testing"
	"time"
)

func TestDelaysAreRoundedDown(t *testing.T) {
	for in, want := range map[time.Duration]time.Duration{
		0: 0, MinDelay - 1: 0, MinDelay: MinDelay, time.Second: 4 * MinDelay, MaxDelay: MaxDelay, 100 * time.Hour: MaxDelay,
	} {
		if got := (Delays{Sync: in}.Condition() | Blocked).Delays(); got != (Delays{Sync: want}) {
			t.Errorf("a sync of %v gives %+v, want %v", in, got, want)
		}
		if got := (Delays{Lag: in}).Condition().Delays(); got != (Delays{Lag: want}) {
			t.Errorf("a lag of %v gives %+v, want %v", in, got, want)
		}
	}
}
