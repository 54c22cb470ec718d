package replica

import "testing"

func TestTokenAfter(t *testing.T) {
	t.Parallel()
	const ms = 1e6
	for _, c := range []struct {
		token, since LogPosition
		want         bool
	}{
		{LogPosition{6, ms}, LogPosition{5, ms}, true},
		{LogPosition{5, ms}, LogPosition{5, ms}, false},
		{LogPosition{4, ms}, LogPosition{5, ms}, false},
		{LogPosition{versionMask + 1, ms}, LogPosition{versionMask, ms}, true},
		{LogPosition{versionMask, ms}, LogPosition{versionMask + 1, ms}, false},
		{LogPosition{versionMask + 1, 2 * ms}, LogPosition{5, ms}, true},
		{LogPosition{versionMask, ms}, LogPosition{versionMask + 1, 2 * ms}, false},
	} {
		if got := tokenAfter(tokenAt(c.token), c.since); got != c.want {
			t.Errorf("tokenAfter(%v, %v) = %t", c.token, c.since, got)
		}
	}
}
