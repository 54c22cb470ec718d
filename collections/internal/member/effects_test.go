package member

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// The log keeps the latest maxEffects effects, and none from before a gap.
func TestEffectLogIsBounded(t *testing.T) {
	var l effectLog
	check := func(first, last uint64) {
		t.Helper()
		for v := range last + 2 {
			want := grouphistory.EffectUnknown
			if v >= first && v <= last {
				want = grouphistory.Effect(v % 7 % 4)
			}
			if got := l.get(v); got != want {
				t.Fatalf("version %d has the effect %d, want %d", v, got, want)
			}
		}
	}
	const last = maxEffects + 100
	for v := uint64(1); v <= last; v++ {
		l.add(v, grouphistory.Effect(v%7%4))
	}
	check(101, last)
	if len(l.bits) != maxEffects/4 {
		t.Errorf("the log has %d bytes", len(l.bits))
	}
	l.add(last+5, (last+5)%7%4)
	check(last+5, last+5)
}
