package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// On a node with many groups, most groups are quiescent most of the time. Their engines are not called, and the ticker
// and the link readers exchange pulses for them; see [core.Quiescence]. All groups send their pulses on the same ticks,
// so the pulses for one peer share a frame.

// fastPath is the state with which the driver handles heartbeats and reads without the engine. It is valid until the
// next Flush.
type byItself struct {
	beats core.HeartbeatState
	lease core.Lease
	asks  *bond.Bond // bond to heartbeats.DirectPeer; nil if there is none
}

// quiesceLocked quiesces the engine if the last flush allowed it. The loop calls it when the mailbox is empty, just
// before it exits.
func (l *loop) restLocked() {
	x := l.resting
	l.resting = nil
	if x == nil || l.mail.closed {
		return
	}
	l.pulse = l.pulse[:0]
	for _, who := range x.Peers {
		b := l.bonds[who]
		if b == nil {
			return
		}
		l.pulse = append(l.pulse, b)
	}
	l.rest = x
	l.svc.metrics.resting.Inc()

	// An idle group does not need the slices that were kept for reuse.
	l.mail.in, l.taken, l.out, l.decided = batch{}, batch{}, core.Output{}, nil
	if l.orders.spare = nil; len(l.orders.queue) == 0 {
		l.orders.queue = nil
	}
}

// wakeLocked leaves the quiescent state and returns it. It returns nil if the group was not quiescent.
func (g *Group) wakeLocked() *core.Quiescence {
	x := g.rest
	if x != nil {
		g.rest = nil
		clear(g.pulse)
		g.svc.metrics.resting.Dec()
	}
	return x
}

// tick is called by the node's ticker with the tick number turn. It adds the pulses that are due to pulses.
func (g *Group) tick(turn int, round *bond.Round) {
	g.mu.Lock()
	if g.mail.closed {
		g.mu.Unlock()
		return
	}
	if x := g.rest; x != nil && !g.mail.looping && !g.mail.window.shut && !x.Tick() {
		if x.IsLeader && turn%x.HeartbeatTicks == 0 {
			for _, b := range g.pulse {
				round.Pulse(b, wire.Pulse{Member: x.Leader, Term: x.Term})
			}
		}
		g.mu.Unlock()
		return
	}
	late, failure, cause := g.expiredLocked(g.svc.now())
	g.mail.in.tick = true
	g.kickLocked()
	g.mu.Unlock()
	for _, c := range late {
		g.meter.failed(failure)
		c.settle(0, failure, cause)
	}
}

// handleHeartbeat handles a heartbeat or heartbeat response without waking the engine, if [core.HeartbeatState] allows
// that. It returns false if the message must go to the mailbox.
func (g *Group) beat(b *bond.Bond, m wire.Message) bool {
	x, is := m.(*wire.Raft)
	if !is {
		return false
	}
	g.mu.Lock()
	if g.mail.closed {
		g.mu.Unlock()
		return false
	}
	if g.answeredLocked(b, x) {
		g.mu.Unlock()
		return true
	}
	answer, later := g.beats.Handle(b.Peer(), x)
	if later && (g.rest == nil || !g.rest.MarkAlive(b.Peer())) { // a quiescent engine treats it as a pulse
		g.mail.in.keepBeat(peerEvent{kind: peerMessage, bond: b, msg: m})
	}
	g.mu.Unlock()
	if answer != nil {
		b.Send(answer)
	}
	return later
}

// Pulse implements bond.Sink.
func (g *Group) Pulse(b *bond.Bond, m wire.Pulse) (answer bool) {
	g.mu.Lock()
	if x := g.rest; x != nil && !x.IsLeader && g.pulse[0] == b && x.HandlePulse(b.Peer(), &m) {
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
	if x := g.rest; x != nil && x.IsLeader && x.HandlePulsed(b.Peer(), &m) {
		g.mu.Unlock()
		return
	}
	g.mu.Unlock()
	g.Receive(b, []wire.Message{&m}, pulseSize)
}

// pulseSize is the size in bytes that a pulse counts for in a mailbox.
const pulseSize = 64

// runTicker ticks all groups of the node until done is closed.
func (s *Service) tickEvery(ticks <-chan time.Time, done <-chan struct{}) {
	var all []*Group
	var round bond.Round
	for turn := 0; ; turn++ {
		select {
		case <-ticks:
		case <-done:
			return
		}
		all = s.live(all[:0])
		for _, g := range all {
			g.tick(turn, &round)
		}
		round.Send()
		if turn%balanceEvery == 0 {
			s.balance(all)
		}
	}
}
