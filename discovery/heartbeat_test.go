package discovery

import (
	"strings"
	"testing"
	"time"
)

// A heartbeat that is queued after the loop has read the clock is sent with age zero, not with a negative age.
func TestHeartbeatAgeIsNeverNegative(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.node()
		b := w.node(a)
		waitConverged(t, 10*time.Second, a, b)
		a.local.sendHeartbeat()
		a.neighbors.mu.Lock()
		a.neighbors.flushHeartbeats(time.Now().Add(-time.Second))
		a.neighbors.mu.Unlock()
		time.Sleep(time.Second)
		if all := a.log.warnings() + b.log.warnings(); strings.Contains(all, "malformed") || strings.Contains(all, "violation") {
			t.Error(all)
		}
	})
}
