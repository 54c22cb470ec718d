package bond

import (
	"encoding/binary"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// PulseCounters counts the sent pulses and pulse responses, and the frames that carried them. A pulse is the heartbeat
// of an idle group. The zero value counts nothing.
type PulseCounters struct{ Sent, Frames Counter }

func (p *PulseCounters) add(pulses int) {
	if p.Sent != nil {
		p.Sent.Add(float64(pulses))
		p.Frames.Inc()
	}
}

// PulseBatch collects the pulses of many groups and sends one frame per peer. The zero value is ready for use. It is
// not safe for concurrent use.
type PulseBatch struct{ frames map[*mux]*pulseFrame }

// pulseFrame holds the encoded pulses or responses for one peer.
type pulseFrame struct {
	body  []byte
	count int
}

// Add adds a pulse for the peer of a bond. It drops the pulse if the bond is down.
func (pb *PulseBatch) Add(b *Bond, m wire.Pulse) {
	if !b.isUp.Load() {
		return
	}
	if pb.frames == nil {
		pb.frames = make(map[*mux]*pulseFrame)
	}
	p := pb.frames[b.mux]
	if p == nil {
		p = new(pulseFrame)
		pb.frames[b.mux] = p
	}
	p.body = binary.AppendUvarint(p.body, uint64(b.out))
	p.body = binary.AppendUvarint(p.body, m.Member)
	p.body = binary.AppendUvarint(p.body, m.Term)
	p.count++
}

// Send sends the collected pulses without blocking. A link whose send buffer is full drops them.
func (pb *PulseBatch) Send() {
	for x, p := range pb.frames {
		if p.count == 0 {
			delete(pb.frames, x) // unused since the last Send; the link may be closed
			continue
		}
		x.sendPulses(kindPulses, p)
		p.body, p.count = p.body[:0], 0
	}
}

func (x *mux) sendPulses(k frameKind, p *pulseFrame) {
	if x.TryAppend(func(dst []byte) []byte { return append(append(dst, byte(k)), p.body...) }) {
		x.mesh.env.Pulses.add(p.count)
	}
}

// onPulses delivers pulses to their groups and sends the responses in one frame.
func (x *mux) onPulses(body []byte) error {
	var responses pulseFrame
	for c := wirefmt.From(body); c.Remaining() > 0; {
		var channel uint32
		var pulse wire.Pulse
		wirefmt.Uint(&c, &channel)
		if pulse.Fields(&c); c.Err() != nil {
			return c.Err()
		}
		b := x.bondAt(channel)
		if b == nil || !b.isUp.Load() {
			continue // sent before the peer saw our close
		}
		if b.group.Sink.Pulse(b, pulse) {
			responses.body = binary.AppendUvarint(responses.body, uint64(b.out))
			responses.body = binary.AppendUvarint(responses.body, pulse.Term)
			responses.count++
		}
	}
	if responses.count > 0 {
		x.sendPulses(kindPulsed, &responses)
	}
	return nil
}

// onPulsed delivers pulse responses to their groups.
func (x *mux) onPulsed(body []byte) error {
	for c := wirefmt.From(body); c.Remaining() > 0; {
		var channel uint32
		var response wire.Pulsed
		wirefmt.Uint(&c, &channel)
		if response.Fields(&c); c.Err() != nil {
			return c.Err()
		}
		if b := x.bondAt(channel); b != nil && b.isUp.Load() {
			b.group.Sink.Pulsed(b, response)
		}
	}
	return nil
}
