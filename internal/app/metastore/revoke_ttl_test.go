package metastore

import (
	"testing"
	"time"
)

// A wrong clock never makes a revocation end before its token expires.
func TestRevocationTTL(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name                  string
		expires, local, group time.Duration // relative to now
		want                  time.Duration
	}{
		{"right clocks", 30 * day, 0, 0, 31 * day},
		{"just expired", -time.Hour, 0, 0, day},
		{"local clock ahead", 30 * day, 365 * day, 0, 31 * day},
		{"group ahead", 30 * day, 0, 365 * day, 31 * day},
		{"group behind, and advanced later", 30 * day, 0, -100 * day, 131 * day},
		{"both ahead", 30 * day, 365 * day, 365 * day, 0},
	} {
		if got := revocationTTL(now.Add(c.expires), now.Add(c.local), now.Add(c.group)); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
	if got := revocationTTL(time.Time{}, now, time.Time{}); got != 0 {
		t.Errorf("without an expiry: %v", got)
	}
}
