package sim

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// handleHeartbeat handles a heartbeat or heartbeat response in the driver, if possible. It returns false if the message
// must go to the engine immediately.
func (n *Node) handleHeartbeat(from *Node, m wire.Message) bool {
	if n.paused {
		return false
	}
	switch m := m.(type) {
	case *wire.Raft:
		return n.handleReadHeartbeat(from, m)
	case *wire.Pulse:
		if n.quiescence == nil || len(n.mailbox) > 0 || !n.quiescence.HandlePulse(from.Peer, m) {
			return false
		}
		n.post(core.Envelope{To: from.Peer, Message: &wire.Pulsed{Term: m.Term}})
		return true
	case *wire.Pulsed:
		return n.quiescence != nil && len(n.mailbox) == 0 && n.quiescence.HandlePulsed(from.Peer, m)
	}
	return false
}

// handleReadHeartbeat handles a heartbeat of a read round, as far as [core.HeartbeatState] allows.
func (n *Node) handleReadHeartbeat(from *Node, m *wire.Raft) bool {
	if core.IsDirectResponse(m) {
		n.handleDirectResponse(from, m)
		return true
	}
	result, handled := n.heartbeats.Handle(from.Peer, m)
	for i := 0; n.w.Bugs.StaleHeartbeats && result == nil && i < len(n.pastHeartbeats); i++ {
		result, handled = n.pastHeartbeats[i].Handle(from.Peer, m)
	}
	if result != nil {
		n.w.driverHeartbeats++
		n.post(core.Envelope{To: from.Peer, Message: result})
	}
	if handled && (n.quiescence == nil || !n.quiescence.MarkAlive(from.Peer)) {
		n.deferred[n.bonds[from.Index]] = func() { n.eng.Receive(n.clock(), from.Peer, m) }
	}
	return handled
}

// deliverDeferred passes the deferred heartbeats to the engine.
func (n *Node) deliverDeferred() {
	for i := range n.w.nodes {
		if f := n.deferred[n.bonds[i]]; f != nil {
			f()
		}
	}
	clear(n.deferred)
}

// Lag stalls the engine for d, while the rest of the process keeps running.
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
