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

// Pushes to a bounded queue need a transaction only if a taken or failed job is at risk.
func TestNeedsAdmission(t *testing.T) {
	t.Parallel()
	r, typ := newDeclared(KindQueue, 10)
	for v, op := range []Op{{Act: Push, Key: "taken", To: "2"}, {Act: Claim, TTL: 1e9}, {Act: Push, Key: "low", To: "1"}, {Act: Push, Key: "high", To: "3"}} {
		cmd := NewCommand(typ, op)
		r.Apply(LogPosition{uint64(v + 2), int64(v + 1)}, &cmd)
	}
	for _, c := range []struct {
		rank      string
		n, margin int
		want      bool
	}{
		{"3", 1, 7, false}, // seven free slots and one waiting row are used before the taken job
		{"3", 1, 8, true},
		{"3", 9, 0, true},
		{"2", 100, 100, false}, // the new rows are evicted first
	} {
		if got := r.NeedsAdmission(c.rank, c.n, c.margin); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}
