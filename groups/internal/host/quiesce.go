package host

import (
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// On a node with many groups, most groups are quiescent most of the time. Their engines are not called, and the ticker
// and the link readers exchange pulses for them; see [core.Quiescence]. All groups send their pulses on the same ticks,
// so the pulses for one peer share a frame.

// fastPath is the state with which the driver handles heartbeats and reads without the engine. It is valid until the
// next Flush.
type fastPath struct {
	heartbeats core.HeartbeatState
	lease      core.Lease
	directBond *bond.Bond // bond to heartbeats.DirectPeer; nil if there is none
}

// idleState records whether a group is active, quiescent or parked. Only a quiescent group is parked, and a quiescent
// group has a bond to each peer with which it exchanges pulses. Group.mu guards the fields.
type idleState struct {
	g          *Group
	quiescence *core.Quiescence // nil unless the engine is quiescent
	bonds      []*bond.Bond     // bonds to quiescence.Peers, which carry the pulses
	parked     bool             // the group gets no ticks or pulses; see parkLocked
	parkedAt   int              // number of the tick at which it was parked
}

// enterLocked makes the group quiescent. It returns false if one of the peers has no bond.
func (s *idleState) enterLocked(x *core.Quiescence, bonds map[id.PeerID]*bond.Bond) bool {
	s.bonds = s.bonds[:0]
	for _, peerID := range x.Peers {
		b := bonds[peerID]
		if b == nil {
			return false
		}
		s.bonds = append(s.bonds, b)
	}
	s.quiescence = x
	s.g.svc.metrics.quiescent.Inc()
	return true
}

// wakeLocked leaves the quiescent state and returns it. It returns nil if the group was not quiescent.
func (s *idleState) wakeLocked() *core.Quiescence {
	x := s.quiescence
	if x != nil {
		s.unparkLocked()
		s.quiescence = nil
		clear(s.bonds)
		s.g.svc.metrics.quiescent.Dec()
	}
	return x
}

// quiesceLocked quiesces the engine if the last flush allowed it. The loop calls it when the mailbox is empty, just
// before it exits.
func (l *loop) quiesceLocked() {
	x := l.pendingQuiescence
	l.pendingQuiescence = nil
	if x == nil || l.mailbox.closed {
		return
	}
	entered := l.idle.enterLocked(x, l.bonds)
	if !entered {
		return
	}

	// An idle group does not need the buffers that were kept for reuse.
	l.mailbox.in, l.batch, l.out, l.newTasks = batch{}, batch{}, nil, nil
	l.applyQueue.spare, l.mailbox.unread = nil, nil
	if len(l.applyQueue.tasks) == 0 {
		l.applyQueue.tasks = nil
	}
}

// tickOrPark is called by the node's ticker with the tick number turn. It adds the pulses that are due to pulses. It returns
// true if the group needs no further ticks, because it is closed, or because mayPark is set and it has parked.
func (g *Group) tickOrPark(turn int, mayPark bool, pulses *bond.PulseBatch) (done bool) {
	g.mu.Lock()
	if g.mailbox.closed {
		g.mu.Unlock()
		return true
	}
	// A running loop may end the quiescence, and the calls of a stuck member need ticks to time out.
	needsLoop := g.mailbox.looping || g.mailbox.window.blocked
	if x := g.idle.quiescence; x != nil && !needsLoop && !x.Tick() {
		defer g.mu.Unlock()
		if x.IsLeader && turn%x.HeartbeatTicks == 0 {
			for _, b := range g.idle.bonds {
				pulses.Add(b, wire.Pulse{Member: x.Leader, Term: x.Term})
			}
		}
		return mayPark && g.idle.parkLocked(turn)
	}
	now := g.svc.now()
	g.watchdog.tickLocked(now)
	expired, failure, cause := g.expireQueuedLocked(now)
	g.mailbox.in.tick = true
	g.roles.startLoopLocked()
	g.mu.Unlock()
	for _, c := range expired {
		g.metrics.countOutcome(failure)
		c.complete(0, failure, cause)
	}
	return false
}

// handleHeartbeat handles a heartbeat or heartbeat response without waking the engine, if [core.HeartbeatState] allows
// that. It returns false if the message must go to the mailbox.
func (g *Group) handleHeartbeat(b *bond.Bond, m wire.Message) bool {
	x, ok := m.(*wire.Raft)
	if !ok {
		return false
	}
	g.mu.Lock()
	if g.mailbox.closed {
		g.mu.Unlock()
		return false
	}
	if g.direct.handleResponseLocked(b, x) {
		g.mu.Unlock()
		return true
	}
	response, later := g.heartbeats.Handle(b.Peer(), x)
	g.idle.unparkLocked()
	if later && (g.idle.quiescence == nil || !g.idle.quiescence.MarkAlive(b.Peer())) { // a quiescent engine treats it as a pulse
		g.mailbox.in.deferHeartbeat(peerEvent{kind: peerMessage, bond: b, msg: m})
	}
	g.mu.Unlock()
	if response != nil {
		b.Send(response)
	}
	return later
}

// Pulse implements bond.Sink.
func (g *Group) Pulse(b *bond.Bond, m wire.Pulse) (respond bool) {
	g.mu.Lock()
	g.idle.unparkLocked()
	x := g.idle.quiescence
	// A pulse on another bond must reach the engine, because messages may have been lost with the earlier bond.
	if fromLeader := x != nil && !x.IsLeader && g.idle.bonds[0] == b; fromLeader && x.HandlePulse(b.Peer(), &m) {
		g.mu.Unlock()
		return true
	}
	g.mu.Unlock()
	g.Receive(b, []wire.Message{&m}, pulseSize)
	return false
}

// Pulsed implements bond.Sink.
func (g *Group) Pulsed(b *bond.Bond, m wire.Pulsed) {
	g.mu.Lock()
	g.idle.unparkLocked()
	if x := g.idle.quiescence; x != nil && x.IsLeader && x.HandlePulsed(b.Peer(), &m) {
		g.mu.Unlock()
		return
	}
	g.mu.Unlock()
	g.Receive(b, []wire.Message{&m}, pulseSize)
}

// pulseSize is the size in bytes that a pulse counts for in a mailbox.
const pulseSize = 64
