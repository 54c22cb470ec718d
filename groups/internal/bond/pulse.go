package bond

import (
	"encoding/binary"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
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

func (p *pulseFrame) addPulse(channel uint32, m wire.Pulse) {
	p.body = binary.AppendUvarint(p.body, uint64(channel))
	p.body = binary.AppendUvarint(p.body, m.Member)
	p.body = binary.AppendUvarint(p.body, m.Term)
	p.count++
}

func (p *pulseFrame) addResponse(channel uint32, term uint64) {
	p.body = binary.AppendUvarint(p.body, uint64(channel))
	p.body = binary.AppendUvarint(p.body, term)
	p.count++
}

// Add adds a pulse for the peer of a bond. It drops the pulse if the bond is down.
func (pb *PulseBatch) Add(b *Bond, m wire.Pulse) {
	if b.isUp.Load() {
		pb.frameFor(b.mux).addPulse(b.out, m)
	}
}

func (pb *PulseBatch) frameFor(x *mux) *pulseFrame {
	if pb.frames == nil {
		pb.frames = make(map[*mux]*pulseFrame)
	}
	p := pb.frames[x]
	if p == nil {
		p = new(pulseFrame)
		pb.frames[x] = p
	}
	return p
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

// pulseChunk is the number of pulses that are decoded at a time.
const pulseChunk = 256

// decodePulses decodes a frame of pulses or of responses, and passes its elements to handle in chunks.
func (x *mux) decodePulses(body []byte, responses bool, handle func([]channelPulse)) error {
	chunk := x.pulses[:0]
	defer func() { x.pulses = chunk }()
	c := wirefmt.From(body) // a loop variable would be allocated for each pulse
	for c.Remaining() > 0 {
		var m channelPulse
		wirefmt.Uint(&c, &m.channel)
		if responses {
			var response wire.Pulsed
			response.Fields(&c)
			m.Term = response.Term
		} else {
			m.Fields(&c)
		}
		if c.Err() != nil {
			return c.Err()
		}
		chunk = append(chunk, m)
		if len(chunk) == pulseChunk || c.Remaining() == 0 {
			handle(chunk)
			chunk = chunk[:0]
		}
	}
	return nil
}

// onPulses delivers pulses to their groups and sends the responses in one frame. It drops the pulses that were sent before
// the peer saw that a bond was closed.
func (x *mux) onPulses(body []byte) error {
	responses := &x.responses
	responses.body, responses.count = responses.body[:0], 0
	err := x.decodePulses(body, false, func(pulses []channelPulse) {
		for _, m := range x.mesh.parked.takePulses(x, pulses, responses) {
			b := x.bondAt(m.channel)
			if b == nil || !b.isUp.Load() {
				continue
			}
			b.markHeard()
			if b.group.Sink.Pulse(b, m.Pulse) {
				responses.addResponse(b.out, m.Term)
			}
		}
	})
	if err == nil && responses.count > 0 {
		x.sendPulses(kindPulsed, responses)
	}
	return err
}

// onPulsed delivers pulse responses to their groups.
func (x *mux) onPulsed(body []byte) error {
	return x.decodePulses(body, true, func(responses []channelPulse) {
		for _, m := range x.mesh.parked.takeResponses(x, responses) {
			if b := x.bondAt(m.channel); b != nil && b.isUp.Load() {
				b.markHeard()
				b.group.Sink.Pulsed(b, wire.Pulsed{Term: m.Term})
			}
		}
	})
}
