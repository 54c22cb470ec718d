package sim

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// InitialState is the state with which a seeded group starts.
type InitialState struct {
	ID    id.ID // identifies the state
	State StateMachine
	Log   []Entry
}

// time returns the group time of the last command, or zero.
func (s *InitialState) time() clock.Time {
	if len(s.Log) == 0 {
		return 0
	}
	return s.Log[len(s.Log)-1].Time
}

// writeSeed writes the snapshot from which the engine will start a history, as soon as the initial state is available.
func (n *Node) writeSeed(m *core.Marker) {
	w := n.w
	n.seeding = m.ID
	w.LoadInitialState(n, func(b *InitialState) {
		w.After(time.Duration(w.Rng.Int64N(int64(500*time.Millisecond))), func() {
			n.do(func() {
				if n.seeding != m.ID {
					return // the engine has dropped the marker
				}
				n.seeding = 0
				if b == nil || w.Rng.IntN(20) == 0 {
					n.eng.SeedWritten(n.clock(), m.ID, nil, core.Root{})
					return
				}
				last := core.Index(0)
				if len(b.Log) > 0 {
					e := b.Log[len(b.Log)-1]
					last = e.Index + core.Index(len(commands(e.Cmd))) - 1
				}
				state, err := core.SeedState(m.State, b.ID, last, b.time())
				if err != nil {
					panic(err)
				}
				s := (&snapshot{state: b.State, log: b.Log, engine: state}).clone()
				s.root = s.hash()
				n.snapshots[m.ID] = s
				n.saveSnapshot(m.ID, s)
				w.tracef("%v has the state to begin with: %d commands", n, last)
				n.eng.SeedWritten(n.clock(), m.ID, state, s.root)
			})
		})
	})
}
