package simnet

import (
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Link is the quality of one direction between two hosts.
type Link struct {
	// Delay is the one-way delay.
	Delay time.Duration
	// Jitter is the maximum random addition to the delay. Messages on one connection stay in order.
	Jitter time.Duration
	// Bandwidth is the rate in bytes per second that all connections of the direction share. Zero means unlimited.
	Bandwidth int
	// Loss is the probability, from 0 to 1, that a packet is lost. As in TCP, a lost packet is retransmitted after
	// 200 ms, then 400 ms and so on, and delays the packets behind it.
	Loss float64
}

const (
	firstRetransmit = 200 * time.Millisecond
	maxRetransmits  = 8                     // per packet
	controlSize     = 64                    // size of a control message, in bytes
	maxSegment      = 64 << 10              // maximum size of a data message, in bytes
	minSegment      = 1400                  // size of a full data message on the slowest links, in bytes
	segmentTime     = 20 * time.Millisecond // time for which a full data message occupies the link
)

// direction is an ordered pair of peers.
type direction struct{ from, to id.PeerID }

// linkState is the state of one direction. Each direction has a separate random source, so that its random values do
// not depend on the traffic in other directions.
type linkState struct {
	link      Link
	rng       *rand.Rand
	busyUntil time.Time // when the previous packet has been transmitted
}

func (f *Fabric) linkOf(d direction) *linkState {
	s := f.links[d]
	if s == nil {
		var seed [32]byte
		binary.LittleEndian.PutUint64(seed[:], f.opts.Seed)
		for i := range d.from {
			seed[i] ^= d.from[i]
			seed[i] ^= d.to[i]<<1 | d.to[i]>>7
		}
		s = &linkState{link: f.opts.Link, rng: rand.New(rand.NewChaCha8(seed))}
		f.links[d] = s
	}
	return s
}

// segmentSize returns the size of a full data message, in bytes.
func (s *linkState) segmentSize() int {
	if s.link.Bandwidth == 0 {
		return maxSegment
	}
	return min(max(s.link.Bandwidth/int(time.Second/segmentTime), minSegment), maxSegment)
}

// transmission returns the time for which a packet occupies the link.
func (s *linkState) transmission(size int) time.Duration {
	if s.link.Bandwidth == 0 {
		return 0
	}
	return time.Duration(size) * time.Second / time.Duration(s.link.Bandwidth)
}

// controlDelay returns the longest delay of a control message that is neither queued nor lost.
func (s *linkState) controlDelay() time.Duration {
	return s.transmission(controlSize) + s.link.Delay + s.link.Jitter
}

// arrival returns a randomized arrival time for a packet that is sent now.
func (s *linkState) arrival(now time.Time, size int) time.Time {
	departure := now
	if s.link.Bandwidth > 0 {
		if s.busyUntil.After(departure) {
			departure = s.busyUntil
		}
		departure = departure.Add(s.transmission(size))
		s.busyUntil = departure
	}
	d := s.link.Delay
	if s.link.Jitter > 0 {
		d += time.Duration(s.rng.Int64N(int64(s.link.Jitter)))
	}
	if s.link.Loss > 0 {
		backoff := firstRetransmit
		for range maxRetransmits {
			if s.rng.Float64() >= s.link.Loss {
				break
			}
			d += backoff
			backoff *= 2
		}
	}
	return departure.Add(d)
}

// pipe delivers messages from one endpoint to the other, in order. The windows of the connection's streams bound its
// size.
type pipe struct {
	f         *Fabric
	dir       direction
	queue     []message
	scheduled bool // the delivery of the first message is scheduled
}

// message is a message in flight. It is delivered when it is due and all earlier messages have been delivered.
type message struct {
	due    time.Time
	arrive func() // called with the fabric's mutex held
}

func (p *pipe) send(size int, arrive func()) {
	due := p.f.linkOf(p.dir).arrival(time.Now(), size)
	p.queue = append(p.queue, message{due, arrive})
	p.schedule()
}

func (p *pipe) schedule() {
	if !p.scheduled && len(p.queue) > 0 && !p.f.isBlocked(p.dir) {
		p.scheduled = true
		p.f.at(p.queue[0].due, p.deliver)
	}
}

func (p *pipe) deliver() {
	p.scheduled = false
	for len(p.queue) > 0 && !p.queue[0].due.After(time.Now()) && !p.f.isBlocked(p.dir) {
		arrive := p.queue[0].arrive
		p.queue[0] = message{}
		p.queue = p.queue[1:]
		arrive()
	}
	p.schedule()
}

// release retransmits the messages that were held while the direction was blocked.
func (p *pipe) release() {
	if len(p.queue) == 0 || p.scheduled || p.f.isBlocked(p.dir) {
		return
	}
	earliest := p.f.linkOf(p.dir).arrival(time.Now(), controlSize)
	for i := range p.queue {
		if p.queue[i].due.Before(earliest) {
			p.queue[i].due = earliest
		}
	}
	p.schedule()
}

// drop discards all messages in flight.
func (p *pipe) drop() { p.queue = nil }
