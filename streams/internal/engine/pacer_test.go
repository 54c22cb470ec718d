package engine

import (
	"testing"
	"time"
)

// The link has an unlimited buffer, which a simulated network lacks, and its bandwidth falls and rises.
func TestPacerFillsLinkWithoutBacklog(t *testing.T) {
	t.Parallel()
	const baseRTT = 400 * time.Millisecond
	p, now, items := pacer{window: minPacedBytes}, time.Now(), uint64(0)
	for _, bytesPerSecond := range []time.Duration{1_000_000, 125_000, 2_000_000} {
		transmission := func() time.Duration { return time.Duration(p.window) * time.Second / bytesPerSecond }
		for range 10 {
			items++
			p.sent(now, items, p.window)
			now = now.Add(max(baseRTT, transmission()))
			p.acknowledged(now, items)
		}
		if got := transmission(); got < baseRTT || got > 2*baseRTT {
			t.Errorf("at %d bytes per second, the window takes %v, want one to two round trips", bytesPerSecond, got)
		}
	}
}
