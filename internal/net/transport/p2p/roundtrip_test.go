package p2p

import (
	"testing"
	"time"
)

func TestRoundTripIgnoresPauses(t *testing.T) {
	for name, c := range map[string]struct {
		samples []time.Duration // in milliseconds
		want    time.Duration
	}{
		"distant peer":  {[]time.Duration{800}, 800},
		"growing queue": {[]time.Duration{60, 1000, 1000}, 1000},
		"pause":         {[]time.Duration{1, 3000, 1000}, 66},
		"after a pause": {[]time.Duration{1, 3000, 1}, 1},
	} {
		var rtt time.Duration
		for _, sample := range c.samples {
			rtt = nextRoundTrip(rtt, sample*time.Millisecond)
		}
		if rtt != c.want*time.Millisecond {
			t.Errorf("%s: got %v, want %d ms", name, rtt, c.want)
		}
	}
}
