package bond

import (
	"encoding/binary"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Pulses counts the heartbeats of groups at rest and the answers to them, and the frames that carried them.
type Pulses struct{ Sent, Frames Counter }

func (p *Pulses) add(pulses int) {
	if p.Sent != nil {
		p.Sent.Add(float64(pulses))
		p.Frames.Inc()
	}
}

// Round collects pulses of many groups, and sends those for one peer in one frame. The zero value is ready for use. It is
// not safe for concurrent use.
type Round struct{ bursts map[*mux]*burst }

// burst is pulses, or answers, for one peer.
type burst struct {
	body  []byte
	count int
}

// Pulse adds a pulse for the peer of a bond. It is lost if the bond is down.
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

// Send sends what was collected, without waiting. A link that has too much to send already loses it.
func (r *Round) Send() {
	for x, p := range r.bursts {
		if p.count == 0 {
			delete(r.bursts, x) // nothing came for a whole round: it may be gone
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

// onPulses hands pulses to their groups, and sends what answers there are, in one frame.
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

// onPulsed hands answers to their groups.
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
