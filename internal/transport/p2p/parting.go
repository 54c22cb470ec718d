package p2p

import (
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/internal/link"
)

const (
	// closeWait is how long the closing side waits for the peer to read the reason and close first. Closing immediately
	// would lose the reason, because TCP connections are closed with a reset, which discards data in flight.
	farewellWait = 200 * time.Millisecond

	// shutdownWait replaces closeWait when the host shuts down, because the peer's handlers first read pending data.
	goodbyeWait = 600 * time.Millisecond
	lingerMax   = 400 * time.Millisecond // how long these handlers may take
)

// close closes the connection and sends the code to the peer.
func (c *conn) close(code link.Code) { c.endAndHangUp(&link.CloseError{Code: code}) }

func (c *conn) endAndHangUp(why *link.CloseError) {
	c.end(why)
	c.hangUp()
}

// closeConns marks the connections as closed and tears them down in the background.
func (h *host) drop(conns []*conn, code link.Code) {
	for _, c := range conns {
		c.end(&link.CloseError{Code: code})
		h.start(c.hangUp)
	}
}

// teardown closes the libp2p connection of a conn that is marked closed. It waits for a bounded time, after which the
// teardown continues in the background.
func (c *conn) hangUp() {
	if !c.hanging.CompareAndSwap(false, true) {
		return
	}
	why, over := c.why(), make(chan struct{})
	wait := c.host.start(func() {
		defer close(over)
		c.partFor(why)
		c.shut(why.Code)
	})
	if !wait {
		return // The host has closed, and so have all of its connections.
	}
	patience := farewellWait
	if why.Code == link.CodeShutdown {
		patience = goodbyeWait
	}
	timer := time.NewTimer(patience + farewellWait)
	defer timer.Stop()
	select {
	case <-over:
	case <-timer.C:
	}
}

// closeSocket closes the libp2p connection with a code, for a peer that did not receive the close frame. Over TCP,
// libp2p first waits for pending writes. A hung peer would block them indefinitely, so closeSocket makes them time out.
func (c *conn) shut(code link.Code) {
	over := make(chan struct{})
	defer close(over)
	if c.ear != nil {
		c.host.start(func() {
			tick := time.NewTicker(farewellWait)
			defer tick.Stop()
			for {
				select {
				case <-tick.C:
					c.ear.SetWriteDeadline(time.Now())
				case <-over:
					return
				}
			}
		})
	}
	c.raw.CloseWithError(network.ConnErrorCode(code))
}

// drain prepares a graceful close. The closing side waits until the peer has read the reason and closed. After the
// peer's shutdown, this side lets its handlers read the data that arrived before the close frame.
func (c *conn) partFor(why *link.CloseError) {
	c.mu.Lock()
	control, greeted := c.control, c.greeted
	c.mu.Unlock()
	switch {
	case !greeted:
	case why.Remote && why.Code == link.CodeShutdown:
		c.linger()
	case why.Remote:
	case why.Code == link.CodeShutdown:
		c.waitControlled(goodbyeWait)
	case why.Code == link.CodeTimeout, why.Code == link.CodeProcessEnded: // The peer is not reading.
	default:
		c.host.start(func() {
			for _, s := range c.raw.GetStreams() {
				if s != control {
					s.ResetWithError(network.StreamErrorCode(why.Code))
				}
			}
		})
		c.waitControlled(farewellWait)
	}
}

// waitControlDone waits until the reader of the control stream exits, which means that the peer has closed the
// connection.
func (c *conn) waitControlled(wait time.Duration) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-c.controlled:
	case <-timer.C:
	case <-c.host.ctx.Done():
	}
}

// linger gives the stream handlers up to lingerTimeout to read pending data and close their streams.
func (c *conn) linger() {
	timer := time.NewTimer(lingerMax)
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
