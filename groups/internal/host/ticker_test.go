package host

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// An overloaded node runs its groups less often. Leaders still receive every tick, so that their heartbeats are on time.
func TestTicksOfAnOverloadedNode(t *testing.T) {
	t.Parallel()
	const turns = 30
	for _, c := range []struct {
		name             string
		role             core.Role
		online           bool
		heartbeat, every int // in ticks; every is the interval at which the node is overloaded
		steps, ticks     int
	}{
		{"leader", core.RoleLeader, true, 5, 1, turns / 3, turns},
		{"leader after an overload", core.RoleLeader, true, 5, throttleTicks, turns / 3, turns},
		{"leader with frequent heartbeats", core.RoleLeader, true, 1, 1, turns, turns},
		{"follower", core.RoleFollower, true, 5, throttleTicks, turns / 5, turns / 5},
		{"follower long after an overload", core.RoleFollower, true, 5, turns, 22, 22},
		{"candidate", core.RoleFollower, false, 5, 1, turns / 5, turns / 5},
		{"candidate after an overload", core.RoleFollower, false, 5, throttleTicks, turns - 3, turns - 3},
	} {
		e := &fakeEngine{}
		g := newTestGroup(t, e, &sumMachine{}, GroupConfig{})
		g.roles.wg.Wait()
		g.cfg.ID[0], g.cfg.Engine.Heartbeat = 0, time.Duration(c.heartbeat)*Tick
		k, steps := ticker{mesh: new(bond.Mesh), active: []*Group{g}}, 0
		for turn := 1; turn <= turns; turn++ {
			g.state.update(func(s *State) { s.Role, s.Online = c.role, c.online })
			before := e.ticks
			k.tick(0, turn, true, (turn-1)%c.every == 0)
			g.roles.wg.Wait()
			if e.ticks > before {
				steps++
			}
		}
		if steps != c.steps || e.ticks != c.ticks {
			t.Errorf("%s: %d ticks in %d steps, want %d in %d", c.name, e.ticks, steps, c.ticks, c.steps)
		}
	}
}
