package groups

import "testing"

// The deprecated fields of Retention configure the same limits as their replacements, which take precedence.
func TestRetentionDeprecatedFields(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		given      Retention
		maxEntries int
		maxBytes   int64
	}{
		"defaults":        {Retention{}, 100_000, 128 << 20},
		"large Keep":      {Retention{Keep: 200_000}, 200_000, 128 << 20},
		"current names":   {Retention{Keep: 1, MaxEntries: 5, MaxBytes: 6}, 5, 6},
		"deprecated":      {Retention{Keep: 1, Most: 5, MostBytes: 6}, 5, 6},
		"one of each":     {Retention{Keep: 1, Most: 5, MaxBytes: 6}, 5, 6},
		"both names used": {Retention{Keep: 1, MaxEntries: 5, MaxBytes: 6, Most: 7, MostBytes: 8}, 5, 6},
	} {
		o, err := applyOptions(RandomKey(), []Option{WithRetention(tc.given)})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		// A second Join compares Retention values, so the deprecated fields must be cleared.
		want := Retention{Keep: o.retention.Keep, MaxEntries: tc.maxEntries, MaxBytes: tc.maxBytes, Chunk: 1 << 20}
		if o.retention != want {
			t.Errorf("%s: got %+v, want %+v", name, o.retention, want)
		}
	}
	for _, r := range []Retention{{Keep: 10, Most: 5}, {MostBytes: -1}} {
		if _, err := applyOptions(RandomKey(), []Option{WithRetention(r)}); err == nil {
			t.Errorf("%+v was accepted", r)
		}
	}
}
