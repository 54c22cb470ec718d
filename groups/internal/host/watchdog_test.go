package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Neither the wait for a worker nor a pause of the process counts as a blocked loop. A blocked loop does not hold up the
// reader of a link.
func TestWatchdogCountsTicksOfOneStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		defer close(gate)
		g := newTestGroup(t, &fakeEngine{before: func(*core.Output) { <-gate }}, &sumMachine{}, GroupConfig{})
		tick := func(n int, wantBlocked bool, when string) {
			t.Helper()
			for range n {
				g.tickOrPark(0, false, new(bond.PulseBatch))
				time.Sleep(Tick)
			}
			if blocked := g.State().Blocked != 0; blocked != wantBlocked {
				t.Errorf("%s: blocked is %v", when, blocked)
			}
		}
		g.mailbox.looping = true
		tick(2*blockedTicks, false, "waiting for a worker")
		g.mailbox.looping = false
		tick(1, false, "in a step")
		time.Sleep(time.Hour)
		tick(2, false, "after a pause")

		received := make(chan struct{})
		go func() {
			defer close(received)
			for range 3 {
				g.Receive(nil, nil, maxUnreadBytes)
			}
		}()
		tick(blockedTicks, true, "in a long step")
		<-received
	})
}
