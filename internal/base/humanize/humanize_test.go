package humanize

import (
	"math"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCount(t *testing.T) {
	t.Parallel()
	for want, got := range map[string]string{
		"0 members":                          Count(0, "member"),
		"1 member":                           Count(1, "member"),
		"2 members":                          Count(uint64(2), "member"),
		"999 commands":                       Count(999, "command"),
		"1,000 commands":                     Count(1000, "command"),
		"18,446,744,073,709,551,615 items":   Count(uint64(math.MaxUint64), "item"),
		"-1,234 items":                       Count(-1234, "item"),
		"-9,223,372,036,854,775,808 seconds": Count(int64(math.MinInt64), "second"),
		"1 history":                          Count(1, "history"),
		"2 histories":                        Count(2, "history"),
		"2 keys":                             Count(2, "key"),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDuration(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		-time.Second:                   "0s",
		0:                              "0s",
		400 * time.Microsecond:         "0s",
		168*time.Millisecond + 400_000: "168ms",
		999*time.Millisecond + 700_000: "1s",
		15280 * time.Millisecond:       "15s",
		time.Minute:                    "1m",
		61203 * time.Millisecond:       "1m 1s",
		59*time.Minute + 59700_000_000: "1h",
		2*time.Hour + 5*time.Second:    "2h",
		2*time.Hour + 5*time.Minute:    "2h 5m",
		50*time.Hour + 59*time.Minute:  "2d 2h",
	} {
		if got := Duration(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}
