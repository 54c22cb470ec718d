package sim

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// beat takes a heartbeat, or the answer to one, without the engine if that allows it. It returns false if the engine
// has to have it now.
func (n *Node) beat(from *Node, m wire.Message) bool {
	if n.paused {
		return false
	}
	switch m := m.(type) {
	case *wire.Raft:
		return n.confirm(from, m)
	case *wire.Pulse:
		if n.rest == nil || len(n.mailbox) > 0 || !n.rest.HandlePulse(from.Peer, m) {
			return false
		}
		n.post(core.Envelope{To: from.Peer, Message: &wire.Pulsed{Term: m.Term}})
		return true
	case *wire.Pulsed:
		return n.rest != nil && len(n.mailbox) == 0 && n.rest.HandlePulsed(from.Peer, m)
	}
	return false
}

// confirm does with a heartbeat of a read round what [core.Beats] allows.
func (n *Node) confirm(from *Node, m *wire.Raft) bool {
	if core.IsDirectResponse(m) {
		n.answered(from, m)
		return true
	}
	answer, later := n.beats.Handle(from.Peer, m)
	for i := 0; n.w.Bugs.StaleBeats && answer == nil && i < len(n.past); i++ {
		answer, later = n.past[i].Handle(from.Peer, m)
	}
	if answer != nil {
		n.w.answered++
		n.post(core.Envelope{To: from.Peer, Message: answer})
	}
	if later && (n.rest == nil || !n.rest.MarkAlive(from.Peer)) {
		n.kept[n.bonds[from.Index]] = func() { n.eng.Receive(n.clock(), from.Peer, m) }
	}
	return later
}

// takeKept hands the heartbeats that were kept to the engine.
func (n *Node) takeKept() {
	for i := range n.w.nodes {
		if f := n.kept[n.bonds[i]]; f != nil {
			f()
		}
	}
	clear(n.kept)
}

// Lag keeps the engine from running for a while, and nothing else of the process.
func (n *Node) Lag(d time.Duration) {
	if n.lagging || !n.Alive {
		return
	}
	n.w.tracef("engine of %v lags for %v", n, d)
	n.lagging = true
	n.w.pausedUntil = max(n.w.pausedUntil, n.w.now+d)
	n.w.After(d, func() {
		n.w.tracef("engine of %v continues", n)
		n.lagging = false
		n.drain()
	})
}
