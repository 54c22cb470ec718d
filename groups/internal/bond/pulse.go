package bond

import (
	"encoding/binary"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// PulseCounters counts the sent pulses and pulse responses, and the frames that carried them. A pulse is the heartbeat
// of an idle group. The zero value counts nothing.
type Pulses struct{ Sent, Frames Counter }

func (p *Pulses) add(pulses int) {
	if p.Sent != nil {
		p.Sent.Add(float64(pulses))
		p.Frames.Inc()
	}
}

// PulseBatch collects the pulses of many groups and sends one frame per peer. The zero value is ready for use. It is
// not safe for concurrent use.
type Round struct{ bursts map[*mux]*burst }

// pulseFrame holds the encoded pulses or responses for one peer.
type burst struct {
	body  []byte
	count int
}

// Add adds a pulse for the peer of a bond. It drops the pulse if the bond is down.
func (r *Round) Pulse(b *Bond, m wire.Pulse) {
	if !b.isUp.Load() {
		return
	}
	if r.bursts == nil {
		r.bursts = make(map[*mux]*burst)
	}
	p := r.bursts[b.mux]
	if p == nil {
		p = new(burst)
		r.bursts[b.mux] = p
	}
	p.body = binary.AppendUvarint(p.body, uint64(b.out))
	p.body = binary.AppendUvarint(p.body, m.Member)
	p.body = binary.AppendUvarint(p.body, m.Term)
	p.count++
}

// Send sends the collected pulses without blocking. A link whose send buffer is full drops them.
func (r *Round) Send() {
	for x, p := range r.bursts {
		if p.count == 0 {
			delete(r.bursts, x) // unused since the last Send; the link may be closed
			continue
		}
		x.sendBurst(kindPulses, p)
		p.body, p.count = p.body[:0], 0
	}
}

func (x *mux) sendBurst(k kind, p *burst) {
	if x.TryAppend(func(dst []byte) []byte { return append(append(dst, byte(k)), p.body...) }) {
		x.mesh.env.Pulses.add(p.count)
	}
}

// onPulses delivers pulses to their groups and sends the responses in one frame.
func (x *mux) onPulses(body []byte) error {
	var answers burst
	for c := wirefmt.From(body); c.Left() > 0; {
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
		if b.local.Sink.Pulse(b, pulse) {
			answers.body = binary.AppendUvarint(answers.body, uint64(b.out))
			answers.body = binary.AppendUvarint(answers.body, pulse.Term)
			answers.count++
		}
	}
	if answers.count > 0 {
		x.sendBurst(kindPulsed, &answers)
	}
	return nil
}

// onPulsed delivers pulse responses to their groups.
func (x *mux) onPulsed(body []byte) error {
	for c := wirefmt.From(body); c.Left() > 0; {
		var channel uint32
		var answer wire.Pulsed
		wirefmt.Uint(&c, &channel)
		if answer.Fields(&c); c.Err() != nil {
			return c.Err()
		}
		if b := x.bondAt(channel); b != nil && b.isUp.Load() {
			b.local.Sink.Pulsed(b, answer)
		}
	}
	return nil
}
