package discovery

import (
	"strings"
	"testing"
	"time"
)

// A heartbeat that is queued after the loop has read the clock is sent with age zero, not with a negative age.
func TestBeatNewerThanTheLoop(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node()
		b := w.node(a)
		meet(t, 10*time.Second, a, b)
		a.beat()
		a.neighbours.mu.Lock()
		a.neighbours.sendBeats(time.Now().Add(-time.Second))
		a.neighbours.mu.Unlock()
		time.Sleep(time.Second)
		if all := a.log.warnings() + b.log.warnings(); strings.Contains(all, "malformed") || strings.Contains(all, "violation") {
			t.Error(all)
		}
	})
}
