package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Most groups of a node that has many are at rest most of the time: their engines are not called, and the ticker and the
// readers of the links do what is left to do, see [core.Rest]. All groups send their pulses at the same ticks, so
// that those to one peer go in one frame.

// byItself is what the driver may answer without the engine, until the next Flush.
type byItself struct {
	beats core.HeartbeatState
	lease core.Lease
	asks  *bond.Bond // to the peer that beats.Ask is for, nil if there is none
}

// restLocked lets the engine rest if it may. The caller is the loop, about to end, and the mailbox is empty.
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

	// Slices that were kept to be used again are not worth it now.
	l.mail.in, l.taken, l.out, l.decided = batch{}, batch{}, core.Output{}, nil
	if l.orders.spare = nil; len(l.orders.queue) == 0 {
		l.orders.queue = nil
	}
}

// wakeLocked ends the rest and returns it, nil if there was none.
func (g *Group) wakeLocked() *core.Quiescence {
	x := g.rest
	if x != nil {
		g.rest = nil
		clear(g.pulse)
		g.svc.metrics.resting.Dec()
	}
	return x
}

// tick is called by the node's ticker, at its turn number turn. Pulses that are due go into the round.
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

// beat deals with a heartbeat, or the response to one, without waking the engine, if [core.Beats] allows that. It
// returns false if the message is for the mailbox.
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
	if later && (g.rest == nil || !g.rest.MarkAlive(b.Peer())) { // for an engine at rest it is a pulse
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

// pulseSize is what a pulse counts in a mailbox.
const pulseSize = 64

// tickEvery runs the ticker of the node.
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
