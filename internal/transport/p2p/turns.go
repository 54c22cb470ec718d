package p2p

import (
	"context"
	"net"
	"runtime"
)

// handshakeSlots is a semaphore that limits inbound TLS handshakes to half of the processors, across all hosts of the
// process. Each handshake takes a millisecond of CPU time. Without a limit, a flood of handshakes fills the scheduler's
// queues and delays every step of the work for connected peers.
var turns = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// slotConn is the connection below a handshake that holds a slot. It releases the slot while it waits in Read.
type turn struct {
	net.Conn
	over bool // the handshake has finished; set before any other goroutine reads
}

func takeTurn(ctx context.Context, c net.Conn) (*turn, error) {
	select {
	case turns <- struct{}{}:
		return &turn{Conn: c}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (t *turn) end() {
	t.over = true
	<-turns
}

func (t *turn) Read(b []byte) (int, error) {
	if t.over {
		return t.Conn.Read(b)
	}
	<-turns
	n, err := t.Conn.Read(b)
	turns <- struct{}{}
	return n, err
}
