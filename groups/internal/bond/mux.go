package bond

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
)

// mux multiplexes the bonds of all shared groups over the link to one peer.
type mux struct {
	*peerlink.Link
	mesh *Mesh

	// channels maps incoming channel numbers to bonds, with nil for closed channels. The slice is copied when it grows.
	channels atomic.Pointer[[]atomic.Pointer[Bond]]

	// echoRequested and echoAnswered hold echoFrame.sentAt of the latest request and of the latest response, or zero.
	echoRequested, echoAnswered atomic.Int64

	// The reader of the link reuses these buffers.
	pulses    []channelPulse
	responses pulseFrame

	// Mesh.mu guards the following fields.
	closed  bool // whether the link is closed
	bonds   map[id.ID]*Bond
	numbers map[id.ID]uint32 // channel number of each group that has ever used this link
	// waiting holds the hellos that are waiting for a ticket check.
	waiting map[id.ID]helloFrame
	// handshakes holds the bonds that are not established yet.
	handshakes map[*Bond]struct{}
	// establishedAt is when the latest bond on this link was established.
	establishedAt time.Time
}

// maxBatch limits the number of messages that are delivered to a group at once.
const maxBatch = 256

// open initializes a new link. It is called with mu held.
func (m *Mesh) open(l *peerlink.Link) *mux {
	x := &mux{
		Link:       l,
		mesh:       m,
		bonds:      make(map[id.ID]*Bond),
		numbers:    make(map[id.ID]uint32),
		waiting:    make(map[id.ID]helloFrame),
		handshakes: make(map[*Bond]struct{}),
	}
	x.channels.Store(new([]atomic.Pointer[Bond]))
	x.Control(prefaceFrame{}.append)
	now := time.Now()
	for _, l := range m.groups {
		if _, listed := l.listed.find(x.Peer); listed && m.attemptDueLocked(l, x.Peer, now) {
			m.sendHelloLocked(l, x)
		}
	}
	return x
}

// OnClose implements peerlink.Handler.
func (x *mux) OnClose(cause error) {
	x.closed = true
	closed := link.CodeOf(cause) != link.CodeTimeout && cause != peerlink.ErrReplaced
	reason := fmt.Sprintf("the link was closed: %v", cause)
	for _, b := range x.bonds {
		x.mesh.downLocked(b, closed, reason)
	}
	x.mesh.parked.forgetLink(x)
}

// bondAt returns the bond for an incoming channel number, or nil if there is none.
func (x *mux) bondAt(channel uint32) *Bond {
	table := *x.channels.Load()
	if int64(channel) >= int64(len(table)) {
		return nil
	}
	return table[channel].Load()
}

// channelLocked returns the group's channel number, and assigns one if necessary.
func (x *mux) channelLocked(group id.ID) uint32 {
	n, ok := x.numbers[group]
	if !ok {
		n = uint32(len(x.numbers))
		x.numbers[group] = n
	}
	return n
}

// setLocked makes b the receiver of the group's frames. If b is nil, the frames are dropped.
func (x *mux) setLocked(group id.ID, b *Bond) {
	n := x.channelLocked(group)
	table := *x.channels.Load()
	if int(n) >= len(table) {
		grown := make([]atomic.Pointer[Bond], 2*n+1)
		for i := range table {
			grown[i].Store(table[i].Load())
		}
		table = grown
		x.channels.Store(&grown)
	}
	if old := table[n].Swap(b); old != nil {
		delete(x.handshakes, old)
		old.Unpark()
	}
	if b == nil {
		delete(x.bonds, group)
	} else {
		x.bonds[group], x.handshakes[b] = b, struct{}{}
	}
}

// Serve implements peerlink.Handler.
func (x *mux) Serve() error {
	body, err := x.In.Next()
	if err != nil {
		return err
	}
	if len(body) == 0 || frameKind(body[0]) != kindPreface {
		return link.Violation("the first frame is not a preface")
	}
	if err := decodePreface(body[1:]); err != nil {
		return err
	}
	x.In.AcceptFragments(x.onFragment)
	var batch []wire.Message
	var to *Bond
	var bytes int
	flush := func() {
		if len(batch) == 0 {
			return
		}
		x.deliver(to, batch, bytes)
		clear(batch)
		batch, bytes = batch[:0], 0
	}
	for {
		body, err := x.In.Next()
		if err != nil {
			return err
		}
		if len(body) == 0 {
			return link.Violation("empty frame")
		}
		if frameKind(body[0]) != kindData {
			flush()
			if err := x.handle(frameKind(body[0]), body[1:]); err != nil {
				return err
			}
			continue
		}
		channel, raw, err := decodeData(body[1:])
		if err != nil {
			return link.Violation("%w", err)
		}
		b := x.bondAt(channel)
		if b == nil || !b.isUp.Load() {
			flush()
			continue // sent before the peer saw our close
		}
		b.onMessage(len(body))
		m, err := wire.Decode(raw)
		if err != nil {
			return link.Violation("%w", err)
		}
		if b != to {
			flush()
			to = b
		}
		batch = append(batch, m)
		bytes += len(raw)
		if len(batch) >= maxBatch || !x.In.Ready() {
			flush()
		}
	}
}

// deliver passes messages to their group.
func (x *mux) deliver(b *Bond, messages []wire.Message, bytes int) {
	b.markHeard()
	b.group.Traffic.Received.Add(float64(len(messages)))
	b.group.Traffic.ReceivedBytes.Add(float64(bytes))
	b.group.Sink.Receive(b, messages, bytes)
}

// handle handles a control frame.
func (x *mux) handle(k frameKind, body []byte) error {
	switch k {
	case kindPing:
		if err := x.onPing(body); err != nil {
			return link.Violation("ping: %w", err)
		}
	case kindPulses:
		if err := x.onPulses(body); err != nil {
			return link.Violation("pulses: %w", err)
		}
	case kindPulsed:
		if err := x.onPulsed(body); err != nil {
			return link.Violation("pulse responses: %w", err)
		}
	case kindHello:
		var f helloFrame
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("%w", err)
		}
		x.mesh.onHello(x, f)
	case kindProof:
		var f proofFrame
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("%w", err)
		}
		x.mesh.onProof(x, f)
	case kindClose:
		var f closeFrame
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("%w", err)
		}
		x.mesh.onClose(x, f)
	default:
		return link.Violation("unknown frame kind %d", k)
	}
	return nil
}

// onFragment records the progress of a large message.
func (x *mux) onFragment(prefix []byte) {
	channel, _, err := decodeData(prefix[1:])
	if b := x.bondAt(channel); err == nil && b != nil && frameKind(prefix[0]) == kindData {
		b.onFragment()
	}
}
