package p2p

import (
	"encoding/binary"
	"math"
	"time"
)

// A ping or pong has one of two layouts. All integers are big-endian, and rtt is in microseconds.
//
//	padded    type seq[8] rtt[4] zero[12]
//	compact   type seq[2] rtt[4]            a pong has no rtt
//
// The compact layout is not used over QUIC. A restarted process responds to a
// packet of an unknown QUIC connection with a stateless reset only if the packet is larger than that reset.
const (
	pingSize        = 1 + 8 + 16
	compactPingSize = 1 + 2 + 4
	compactPongSize = 1 + 2
)

// pingFrame is a ping or a pong.
type pingFrame struct {
	kind byte
	seq  uint64
	// rtt is the round-trip time that the sender of a ping has measured. It is zero if that is unknown.
	rtt time.Duration
}

// encode returns the frame with its length prefix.
func (f pingFrame) encode(compact bool) []byte {
	b := make([]byte, 4+pingSize)
	body, micros := b[4:], uint32(min(f.rtt.Microseconds(), math.MaxUint32))
	body[0] = f.kind
	if compact {
		binary.BigEndian.PutUint16(body[1:], uint16(f.seq))
		binary.BigEndian.PutUint32(body[3:], micros)
		body = body[:compactPingSize]
		if f.kind == framePong {
			body = body[:compactPongSize]
		}
	} else {
		binary.BigEndian.PutUint64(body[1:], f.seq)
		binary.BigEndian.PutUint32(body[9:], micros)
	}
	binary.BigEndian.PutUint32(b, uint32(len(body)))
	return b[:4+len(body)]
}

// decodePingFrame decodes the body of a frame, and reports whether it is a valid ping or pong.
func decodePingFrame(b []byte) (f pingFrame, ok bool) {
	var micros uint32
	switch {
	case len(b) == pingSize && (b[0] == framePing || b[0] == framePong):
		f.seq, micros = binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint32(b[9:])
	case len(b) == compactPingSize && b[0] == framePing:
		f.seq, micros = uint64(binary.BigEndian.Uint16(b[1:])), binary.BigEndian.Uint32(b[3:])
	case len(b) == compactPongSize && b[0] == framePong:
		f.seq = uint64(binary.BigEndian.Uint16(b[1:]))
	default:
		return f, false
	}
	f.kind, f.rtt = b[0], time.Duration(micros)*time.Microsecond
	return f, true
}
