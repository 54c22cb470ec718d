package bond

import (
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The pulses of a quiescent group never change. A group can therefore park its bonds, and the mesh then sends, responds to
// and monitors their pulses without the group. The state of all parked bonds of a link is in one array, so a pulse costs a
// few nanoseconds instead of several cache misses. Parking is invisible to the peer.

// ParkedTicks is the number of ticks between two scans of the parked bonds.
const ParkedTicks = 5

// Parking describes the pulses of a parked bond. All durations are in ticks.
type Parking struct {
	Pulse      wire.Pulse
	Sends      bool // this node sends the pulse; otherwise it responds to it
	Interval   int  // time between two pulses; a multiple of ParkedTicks
	MaxSilence int  // silence of the peer after which the group must be woken
	LastHeard  int  // number of the tick at which the peer was last heard
}

// parkedBond is one element of the array of a link. bond is nil if the element is unused.
type parkedBond struct {
	Parking
	bond *Bond
	out  uint32
}

// parkedBonds holds the parked bonds of a mesh. Its mutex is locked after all others.
type parkedBonds struct {
	// turn is the number of the latest tick. It changes only while mu is held.
	turn atomic.Int64

	mu sync.Mutex // guards all following fields and Bond.lastHeard
	// byLink holds the bonds of each link by their incoming channel numbers.
	byLink map[*mux][]parkedBond
}

// Park makes the mesh handle the pulses of the bond until Unpark is called. Pulses that are late or differ from p still go
// to the sink. If the bond is down, it only records p.LastHeard.
func (b *Bond) Park(p Parking) {
	pb := &b.mesh.parked
	pb.mu.Lock()
	defer pb.mu.Unlock()
	b.lastHeard = p.LastHeard
	if b.mux.bondAt(b.in) != b {
		return
	}
	table := pb.byLink[b.mux]
	if missing := int(b.in) + 1 - len(table); missing > 0 {
		table = append(table, make([]parkedBond, missing)...)
		pb.byLink[b.mux] = table
	}
	table[b.in] = parkedBond{Parking: p, bond: b, out: b.out}
}

// Unpark passes all further pulses of the bond to the sink. It returns the number of the tick at which the peer was last
// heard.
func (b *Bond) Unpark() (lastHeard int) {
	pb := &b.mesh.parked
	pb.mu.Lock()
	defer pb.mu.Unlock()
	if p := parkedAt(pb.byLink[b.mux], b.in); p != nil && p.bond == b {
		b.lastHeard, *p = p.LastHeard, parkedBond{}
	}
	return b.lastHeard
}

// parkedAt returns the parked bond for a channel number, or nil if there is none.
func parkedAt(table []parkedBond, channel uint32) *parkedBond {
	if int64(channel) >= int64(len(table)) || table[channel].bond == nil {
		return nil
	}
	return &table[channel]
}

// forgetLink releases the array of a closed link.
func (pb *parkedBonds) forgetLink(x *mux) {
	pb.mu.Lock()
	defer pb.mu.Unlock()
	delete(pb.byLink, x)
}

// TickParked must be called on each tick, with consecutive numbers. It adds the pulses of parked bonds that are due to
// pulses, and returns the sinks of the parked bonds whose peers have been silent for too long.
func (m *Mesh) TickParked(turn int, pulses *PulseBatch) (silent []Sink) {
	pb := &m.parked
	pb.mu.Lock()
	defer pb.mu.Unlock()
	pb.turn.Store(int64(turn))
	if turn%ParkedTicks != 0 {
		return nil
	}
	for x, table := range pb.byLink {
		frame := pulses.frameFor(x)
		for i := range table {
			switch p := &table[i]; {
			case p.bond == nil:
			case turn-p.LastHeard > p.MaxSilence:
				silent = append(silent, p.bond.group.Sink)
			case p.Sends && turn%p.Interval == 0:
				frame.addPulse(p.out, p.Pulse)
			}
		}
	}
	return silent
}

// channelPulse is a pulse, or a response, which has no member, with its channel number.
type channelPulse struct {
	channel uint32
	wire.Pulse
}

// takePulses responds to the pulses that parked bonds expect, and returns the others. It reuses the slice.
func (pb *parkedBonds) takePulses(x *mux, pulses []channelPulse, responses *pulseFrame) []channelPulse {
	return pb.take(x, pulses, func(p *parkedBond, m wire.Pulse) bool {
		late := int(pb.turn.Load())-p.LastHeard > p.Interval+1 // The group adapts its election timeout to late pulses.
		if p.Sends || m != p.Pulse || late {
			return false
		}
		responses.addResponse(p.out, m.Term)
		return true
	})
}

// takeResponses is like takePulses for responses.
func (pb *parkedBonds) takeResponses(x *mux, responses []channelPulse) []channelPulse {
	return pb.take(x, responses, func(p *parkedBond, m wire.Pulse) bool { return p.Sends && m.Term == p.Pulse.Term })
}

func (pb *parkedBonds) take(x *mux, all []channelPulse, handle func(*parkedBond, wire.Pulse) bool) []channelPulse {
	pb.mu.Lock()
	defer pb.mu.Unlock()
	table, rest := pb.byLink[x], all[:0]
	for _, m := range all {
		if p := parkedAt(table, m.channel); p != nil && handle(p, m.Pulse) {
			p.LastHeard = int(pb.turn.Load())
		} else {
			rest = append(rest, m)
		}
	}
	return rest
}
