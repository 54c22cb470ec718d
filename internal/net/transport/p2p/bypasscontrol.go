package p2p

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Each bypass has a control stream on the main connection. After the setup, a message is a kind and an offset.
const (
	bypassStart = iota + 1 // the sender's bytes from this offset on use the bypass
	bypassAck              // the sender has read this many bytes
	bypassStop             // like bypassAck, and the sender takes no further bytes from the bypass

	bypassMessageSize = 1 + 8
)

const (
	bypassTick = 50 * time.Millisecond // between acknowledgments

	// A bypass ends if a byte stays unacknowledged for stallTicks, which is well below an election timeout. If the cause is
	// only a busy peer, ending it costs one round trip.
	stallTicks = 4

	// A bypass ends if it has had fewer than minWrites in idleTicks. That is half of the rate at which it is opened.
	idleTicks = 200
	minWrites = int(idleTicks * bypassTick / busyTime * busyWrites / 2)

	// bypassControlTimeout limits each write to the control stream, and the wait for the peer's bypassStop.
	bypassControlTimeout = 15 * time.Second
)

type bypassMessage struct {
	kind   byte
	offset uint64
}

// bypassControl is one side of a control stream. One goroutine owns it.
type bypassControl struct {
	*bypassStream
	control  *stream
	socket   *coalescedConn
	switched <-chan uint64
	messages chan bypassMessage // closed after bypassStop, or after readErr is set
	readErr  error

	ticks        int
	reported     uint64             // the offset of the latest bypassAck
	writtenAt    [stallTicks]uint64 // bypassStream.written at the latest ticks
	writesAtIdle int                // bypassStream.writes at the latest multiple of idleTicks
}

// runBypass uses an open bypass until ctx is canceled, or until the bypass fails or is idle. It closes the socket, and returns
// when the stream has returned to yamux.
func (b *bypassStream) runBypass(ctx context.Context, control *stream, socket *coalescedConn) {
	switched := make(chan uint64, 1)
	c := &bypassControl{bypassStream: b, control: control, socket: socket, switched: switched, messages: make(chan bypassMessage)}
	control.SetReadDeadline(time.Time{}) // An idle bypass ends, and stop then sets a deadline.
	var reader sync.WaitGroup
	reader.Go(c.readMessages)
	defer reader.Wait()
	b.mu.Lock()
	b.control, b.switched, c.writesAtIdle = control, switched, b.writes
	if ctx.Err() == nil {
		b.out = socket
	}
	b.mu.Unlock()

	stopped := c.serve(ctx)
	c.stop(stopped)
}

func (c *bypassControl) readMessages() {
	defer close(c.messages)
	for buf := make([]byte, bypassMessageSize); buf[0] != bypassStop; {
		if _, c.readErr = io.ReadFull(c.control, buf); c.readErr != nil {
			return
		}
		c.messages <- bypassMessage{buf[0], binary.BigEndian.Uint64(buf[1:])}
	}
}

// send writes a message. After an error, readMessages fails too.
func (c *bypassControl) send(kind byte, offset uint64) {
	c.control.SetWriteDeadline(time.Now().Add(bypassControlTimeout))
	if _, err := c.control.Write(binary.BigEndian.AppendUint64([]byte{kind}, offset)); err != nil {
		c.control.Abort(link.CodeOf(err))
	}
}

// serve exchanges messages until the bypass must end. It returns true if the peer has sent bypassStop.
func (c *bypassControl) serve(ctx context.Context) (stopped bool) {
	ticker := time.NewTicker(bypassTick)
	defer ticker.Stop()
	for {
		select {
		case offset := <-c.switched:
			c.send(bypassStart, offset)
		case m := <-c.messages:
			if m.kind == bypassStart {
				c.readFrom(c.socket, m.offset)
				continue
			}
			c.acknowledge(m.offset)
			if m.kind != bypassAck {
				return m.kind == bypassStop
			}
		case <-ticker.C:
			if !c.tick() {
				return false
			}
		case <-ctx.Done():
			return false
		}
	}
}

// acknowledge discards the bytes before an offset.
func (c *bypassControl) acknowledge(offset uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if first := c.written - uint64(len(c.unacked)); offset > first {
		c.unacked = slices.Delete(c.unacked, 0, int(min(offset, c.written)-first))
	}
}

// tick sends an acknowledgment, and reports whether the bypass should continue.
func (c *bypassControl) tick() bool {
	c.ticks++
	earlier := &c.writtenAt[c.ticks%stallTicks]
	c.mu.Lock()
	stalled := len(c.unacked) > 0 && c.written-uint64(len(c.unacked)) < *earlier
	*earlier = c.written
	read, writes := c.read, c.writes
	c.mu.Unlock()
	if read != c.reported {
		c.reported = read
		c.send(bypassAck, read)
	}
	idle := false
	if c.ticks%idleTicks == 0 {
		idle, c.writesAtIdle = writes-c.writesAtIdle < minWrites, writes
	}
	return !stalled && !idle
}

// stop closes the socket, and sends the bytes that the peer lacks through yamux.
func (c *bypassControl) stop(stopped bool) {
	c.mu.Lock()
	c.in, c.out = nil, nil
	read, resent := c.read, c.resent
	c.mu.Unlock()
	c.socket.raw.Conn.Close() // without the alert of TLS, which could block
	c.control.SetReadDeadline(time.Now().Add(bypassControlTimeout))
	c.send(bypassStop, read)
	for m := range c.messages {
		if m.kind != bypassStart {
			c.acknowledge(m.offset)
		}
		stopped = m.kind == bypassStop
	}

	c.mu.Lock()
	rest := c.unacked
	c.unacked = nil
	c.mu.Unlock()
	err := c.readErr
	if stopped {
		_, err = c.stream.Write(rest)
	}
	// The stream must not continue after a gap. A closed connection has failed it already, with a more precise reason.
	if err != nil && len(rest) > 0 && !c.conn.raw.IsClosed() {
		c.stream.Abort(link.CodeOf(err))
	}
	if resent != nil {
		c.mu.Lock()
		c.resent = nil
		c.mu.Unlock()
		close(resent)
	}
}
