package groups

import "testing"

// Zero fields of Retention select their defaults, and invalid limits are rejected.
func TestRetentionDefaults(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		given      Retention
		maxEntries int
		maxBytes   int64
	}{
		"defaults":   {Retention{}, 100_000, 128 << 20},
		"large Keep": {Retention{Keep: 200_000}, 200_000, 128 << 20},
		"explicit":   {Retention{Keep: 1, MaxEntries: 5, MaxBytes: 6}, 5, 6},
	} {
		o, err := applyOptions(RandomKey(), []Option{WithRetention(tc.given)})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		want := Retention{Keep: o.retention.Keep, MaxEntries: tc.maxEntries, MaxBytes: tc.maxBytes, Chunk: 1 << 20}
		if o.retention != want {
			t.Errorf("%s: got %+v, want %+v", name, o.retention, want)
		}
	}
	for _, r := range []Retention{{Keep: 10, MaxEntries: 5}, {MaxBytes: -1}} {
		if _, err := applyOptions(RandomKey(), []Option{WithRetention(r)}); err == nil {
			t.Errorf("%+v was accepted", r)
		}
	}
}
