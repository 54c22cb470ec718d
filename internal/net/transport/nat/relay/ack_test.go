package relay

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// countingCarrier is one end of a pipe that counts the frames written to it.
type countingCarrier struct {
	net.Conn
	frames *atomic.Int32
}

func (s countingCarrier) Write(b []byte) (int, error) { s.frames.Add(1); return s.Conn.Write(b) }
func (s countingCarrier) CloseWrite() error           { return s.Close() }
func (s countingCarrier) Abort(link.Code) error       { return s.Close() }
func (s countingCarrier) Peer() id.PeerID             { return id.PeerID{1} }

// deferringPair returns the dialer and the acceptor of a connection with deferred acknowledgments, and their frame count.
func deferringPair(t *testing.T) (near, far *Conn, frames *atomic.Int32) {
	frames = new(atomic.Int32)
	open := func(end net.Conn, dialed bool) *Conn {
		c := newConn(func(fn func()) bool { go fn(); return true }, dialed)
		c.DeferAcks()
		if err := c.install(countingCarrier{end, frames}, 0, 0); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.fail(errPathLost, link.CodeSuccess) })
		return c
	}
	a, b := net.Pipe()
	near, far = open(a, true), open(b, false)
	synctest.Wait()
	frames.Store(0)
	return near, far, frames
}

func deliver(t *testing.T, from, to *Conn, size int) {
	t.Helper()
	from.Write(make([]byte, size))
	if _, err := io.ReadFull(to, make([]byte, size)); err != nil {
		t.Fatal(err)
	}
}

func TestHeartbeatsCarryAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far, frames := deferringPair(t)
		for range 50 {
			deliver(t, near, far, 45)
			deliver(t, far, near, 41)
			time.Sleep(2 * time.Second)
			if got := frames.Swap(0); got != 2 {
				t.Fatalf("a ping and its pong took %d frames, want 2", got)
			}
		}
	})
}

// The dialer monitors the path with every acknowledgment, and the acceptor paces large writes with their acknowledgments.
func TestNeededAcksAreNotDeferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far, _ := deferringPair(t)
		check := func(from, to *Conn, size int) {
			deliver(t, from, to, size)
			time.Sleep(2 * ackDelay)
			if _, stall, _ := from.PathStatus(); stall > 0 {
				t.Errorf("%d bytes have not been acknowledged after %v", size, stall)
			}
		}
		check(near, far, 1)
		check(far, near, maxDeferredBytes+1)
	})
}

func TestDeferredAckIsNotCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far, _ := deferringPair(t)
		deliver(t, far, near, 41)
		time.Sleep(time.Second)
		deliver(t, far, near, PacedChunk)
		synctest.Wait()
		if got := far.pacer.lastRTT; got == 0 || got > ackDelay {
			t.Errorf("the pacer measured a round trip of %v on a path without delay", got)
		}
	})
}
