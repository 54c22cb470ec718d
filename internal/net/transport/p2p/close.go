package p2p

import (
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

const (
	// closeWait is how long the closing side waits for the peer to read the reason and close first. Closing immediately
	// would lose the reason, because TCP connections are closed with a reset, which discards data in flight.
	closeWait = 200 * time.Millisecond

	// shutdownWait replaces closeWait when the host shuts down, because the peer's handlers first read pending data.
	shutdownWait  = 600 * time.Millisecond
	lingerTimeout = 400 * time.Millisecond // how long these handlers may take
)

// close closes the connection and sends the code to the peer.
func (c *conn) close(code link.Code) { c.closeWithReason(&link.CloseError{Code: code}) }

func (c *conn) closeWithReason(reason *link.CloseError) {
	c.markClosed(reason)
	c.teardown()
}

// closeConns marks the connections as closed and tears them down in the background.
func (h *host) closeConns(conns []*conn, code link.Code) {
	for _, c := range conns {
		c.markClosed(&link.CloseError{Code: code})
		h.spawn(c.teardown)
	}
}

// teardown closes the libp2p connection of a conn that is marked closed. It waits for a bounded time, after which the
// teardown continues in the background.
func (c *conn) teardown() {
	if !c.tearingDown.CompareAndSwap(false, true) {
		return
	}
	reason, done := c.closeReason(), make(chan struct{})
	started := c.host.spawn(func() {
		defer close(done)
		c.drain(reason)
		c.closeSocket(reason.Code)
	})
	if !started {
		return // The host has closed, and so have all of its connections.
	}
	timeout := closeWait
	if reason.Code == link.CodeShutdown {
		timeout = shutdownWait
	}
	chans.WaitFor(timeout+c.roundTrip()+closeWait, done)
}

// closeSocket closes the libp2p connection with a code, for a peer that did not receive the close frame. Over TCP,
// libp2p first waits for pending writes. A hung peer would block them indefinitely, so closeSocket makes them time out.
func (c *conn) closeSocket(code link.Code) {
	done := make(chan struct{})
	defer close(done)
	if c.activity != nil {
		c.host.spawn(func() {
			tick := time.NewTicker(closeWait)
			defer tick.Stop()
			for {
				select {
				case <-tick.C:
					c.activity.SetWriteDeadline(time.Now())
				case <-done:
					return
				}
			}
		})
	}
	c.raw.CloseWithError(network.ConnErrorCode(code))
}

// drain prepares a graceful close. The closing side waits until the peer has read the reason and closed. After the
// peer's shutdown, this side lets its handlers read the data that arrived before the close frame.
func (c *conn) drain(reason *link.CloseError) {
	c.mu.Lock()
	control, helloDone := c.control, c.helloDone
	c.mu.Unlock()
	switch {
	case !helloDone:
	case reason.Remote && reason.Code == link.CodeShutdown:
		c.linger()
	case reason.Remote:
	case reason.Code == link.CodeShutdown:
		c.waitControlDone(shutdownWait)
	case reason.Code == link.CodeTimeout, reason.Code == link.CodeProcessEnded: // The peer is not reading.
	default:
		c.host.spawn(func() {
			for _, s := range c.raw.GetStreams() {
				if s != control {
					s.ResetWithError(network.StreamErrorCode(reason.Code))
				}
			}
		})
		c.waitControlDone(closeWait)
	}
}

// waitControlDone waits until the reader of the control stream exits, which means that the peer has closed the
// connection. It gives up after wait plus one round trip.
func (c *conn) waitControlDone(wait time.Duration) {
	select {
	case <-c.controlDone:
	case <-time.After(wait + c.roundTrip()):
	case <-c.host.ctx.Done():
	}
}

// linger gives the stream handlers up to lingerTimeout to read pending data and close their streams.
func (c *conn) linger() {
	timer := time.NewTimer(lingerTimeout)
	defer timer.Stop()
	for c.streams.Load() > 0 {
		select {
		case <-c.drained:
		case <-timer.C:
			return
		case <-c.host.ctx.Done():
			return
		}
	}
}
