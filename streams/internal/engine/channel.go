package engine

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Channel holds the counters and the state of an accepted subscription, on either side. The exported fields are
// immutable.
type Channel struct {
	Stream   id.ID
	Producer id.PeerID
	Consumer id.PeerID
	Keys     []string
	Local    bool   // both ends are on this node
	Number   uint32 // distinguishes the channels between two nodes
	Since    time.Time

	info     atomic.Pointer[discovery.PeerInfo] // latest catalog entry of the other side
	items    atomic.Uint64
	bytes    atomic.Uint64
	dropped  atomic.Uint64
	replaced atomic.Uint64
	queued   func() int // returns the queue length; nil on the consumer's side

	mu       sync.Mutex // guards the following fields
	done     chan struct{}
	code     link.Code
	detail   string
	closedAt time.Time
}

func newChannel(stream id.ID, producer, consumer id.PeerID, number uint32, keys []string, info discovery.PeerInfo) *Channel {
	c := &Channel{
		Stream: stream, Producer: producer, Consumer: consumer, Keys: keys, Number: number, Local: producer == consumer,
		Since: time.Now(), done: make(chan struct{}),
	}
	c.info.Store(&info)
	return c
}

// Peer returns the catalog's entry for the other side. It is not updated after the channel is closed.
func (c *Channel) Peer() discovery.PeerInfo { return *c.info.Load() }

// Items, Bytes and Dropped return the counters of the channel.
func (c *Channel) Items() uint64   { return c.items.Load() }
func (c *Channel) Bytes() uint64   { return c.bytes.Load() }
func (c *Channel) Dropped() uint64 { return c.dropped.Load() }

// Replaced returns the number of items that newer items have replaced.
func (c *Channel) Replaced() uint64 { return c.replaced.Load() }

// Queued returns the number of items waiting for credit at the producer. It is zero on the consumer's side.
func (c *Channel) Queued() int {
	if c.queued == nil || !c.IsOpen() {
		return 0
	}
	return c.queued()
}

// Done returns a Go channel that is closed when c is closed.
func (c *Channel) Done() <-chan struct{} { return c.done }

// IsOpen reports whether the channel is open.
func (c *Channel) IsOpen() bool { return !chans.Ready(c.done) }

// Uptime returns the age of the channel, and whether it is still open.
func (c *Channel) Uptime() (time.Duration, bool) { return time.Since(c.Since), c.IsOpen() }

// Reason returns why the channel was closed.
func (c *Channel) Reason() (link.Code, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.code, c.detail
}

// close marks the channel as closed. Only the first call has an effect.
func (c *Channel) close(code link.Code, detail string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closedAt.IsZero() {
		c.code, c.detail, c.closedAt = code, detail, time.Now()
		close(c.done)
	}
}

// update copies the remote peer's entry from the catalog. It reports whether the entry or the round-trip time has
// changed.
func (c *Channel) update(catalog discovery.Catalog, remote id.PeerID) bool {
	now, ok := catalog.Get(remote)
	if !ok {
		return false
	}
	before := c.info.Load()
	rtt, _ := now.RTT()
	was, _ := before.RTT()
	if now.Version() == before.Version() && rtt == was {
		return false
	}
	c.info.Store(&now)
	return true
}
