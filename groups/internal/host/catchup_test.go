package host

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// A failed fetch makes a member stuck only while the member lacks the entries that the snapshot covers. If the log has
// delivered them, calls succeed even without further progress.
func TestObsoleteFetchFailureIsCleared(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		has   uint64
		stuck bool
	}{"entries missing": {has: 49, stuck: true}, "entries present": {has: 50}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				e := &fakeEngine{}
				e.status = &core.Status{Online: true, Role: core.RoleFollower, Leader: id.PeerID{1}, RaftIndex: x.has}
				var g *Group
				failed := false
				broken := errors.New("broken")
				e.before = func(*core.Output) {
					if !failed {
						failed = true
						g.loop.catchUp.FetchFailed(broken, 50)
					}
				}
				g = newTestGroup(t, e, &sumMachine{}, GroupConfig{})
				tick := func() {
					g.tickOrPark(0, false, new(bond.PulseBatch))
					synctest.Wait()
				}
				tick()
				tick()
				if stuck := g.State().Stuck != nil; stuck != x.stuck {
					t.Fatalf("stuck: %v", g.State().Stuck)
				}
				c := newTestCall("x")
				done := make(chan struct{})
				go func() { g.Do(t.Context(), c); close(done) }()
				start := time.Now()
				for !chans.Ready(done) && time.Since(start) < time.Minute {
					time.Sleep(Tick)
					tick()
				}
				took := time.Since(start)
				switch {
				case !x.stuck && (c.Failure != 0 || took > Tick):
					t.Errorf("the call failed with %d, %v after %v", c.Failure, c.Cause, took)
				case x.stuck && (c.Failure != FailedStuck || !errors.Is(c.Cause, transfer.ErrStuck) || !errors.Is(c.Cause, broken)):
					t.Errorf("the call failed with %d, %v", c.Failure, c.Cause)
				case x.stuck && (took < 10*time.Second || took > 10*time.Second+2*Tick):
					t.Errorf("the call took %v", took)
				}
				if note := g.Note(g.State()); strings.Contains(note, "broken") != x.stuck {
					t.Errorf("note: %s", note)
				}
			})
		})
	}
}
