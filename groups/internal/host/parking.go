package host

import (
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Visiting thousands of quiescent groups for each tick and each pulse would be most of the work of an idle node. A node
// with more than manyGroups groups therefore parks its quiescent groups: they get no ticks, and the mesh handles their
// pulses; see [bond.Parking]. A group is unparked by any event, by an unexpected pulse, by the silence of a peer, or by a
// timer of its engine. It notices silence and timers up to bond.ParkedTicks-1 ticks late.

// parkLocked parks a quiescent group at the tick number turn, and reports whether that was possible. Only the ticker calls it.
func (g *Group) parkLocked(turn int) bool {
	x := g.quiescence
	if x.HeartbeatTicks%bond.ParkedTicks != 0 {
		return false
	}
	g.parked, g.parkedAt = true, turn
	for i, b := range g.pulseBonds {
		b.Park(bond.Parking{
			Pulse: wire.Pulse{Member: x.Leader, Term: x.Term}, Sends: x.IsLeader,
			Interval: x.HeartbeatTicks, MaxSilence: x.MaxSilence(), LastHeard: turn - x.Silence(i),
		})
	}
	if ticks, ok := x.Deadline(); ok {
		g.svc.ticker.deadlines[g] = turn + ticks
	}
	return true
}

// unparkLocked makes a parked group receive ticks and pulses again, and counts the ticks that it has missed.
func (g *Group) unparkLocked() {
	if !g.parked {
		return
	}
	g.parked = false
	turn := g.svc.ticker.add(g) // before the bonds are unparked, so that no pulse is skipped
	g.quiescence.Skip(turn-g.parkedAt, func(i int) int { return max(turn-g.pulseBonds[i].Unpark(), 0) })
}

func (g *Group) unpark() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unparkLocked()
}
