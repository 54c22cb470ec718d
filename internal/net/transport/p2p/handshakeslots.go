package p2p

import (
	"context"
	"net"
	"runtime"
)

// handshakeSlots is a semaphore that limits inbound TLS handshakes to half of the processors, across all hosts of the
// process. Each handshake takes a millisecond of CPU time. Without a limit, a flood of handshakes fills the scheduler's
// queues and delays every step of the work for connected peers.
var handshakeSlots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// slotConn is the connection below a handshake that holds a slot. It releases the slot while it waits in Read.
type slotConn struct {
	net.Conn
	released bool // the handshake has finished; set before any other goroutine reads
}

func acquireSlot(ctx context.Context, c net.Conn) (*slotConn, error) {
	select {
	case handshakeSlots <- struct{}{}:
		return &slotConn{Conn: c}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (c *slotConn) release() {
	c.released = true
	<-handshakeSlots
}

func (c *slotConn) Read(b []byte) (int, error) {
	if c.released {
		return c.Conn.Read(b)
	}
	<-handshakeSlots
	n, err := c.Conn.Read(b)
	handshakeSlots <- struct{}{}
	return n, err
}
