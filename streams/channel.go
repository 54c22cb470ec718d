package streams

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// PeerID identifies a node; see [id.PeerID].
type PeerID = id.PeerID

// Channel is one subscription of a consumer to a producer, from the time it is accepted until it is closed. A consumer
// that reconnects gets a new Channel. A Channel remains usable after the subscription is closed, and all methods are
// safe for concurrent use.
type Channel struct {
	c     *engine.Channel
	names *names.Table
}

func wrapChannels(table *names.Table, in []*engine.Channel) []Channel {
	out := make([]Channel, len(in))
	for i, c := range in {
		out[i] = Channel{c, table}
	}
	return out
}

// StreamID returns the id of the stream.
func (c Channel) StreamID() id.ID { return c.c.Stream }

// Producer and Consumer return the nodes at the two ends of the channel.
func (c Channel) Producer() PeerID { return c.c.Producer }
func (c Channel) Consumer() PeerID { return c.c.Consumer }

// Number distinguishes this channel from other channels between the same two nodes, such as the channels of two
// consumers on one node. Both ends report the same number. A number may be reused after the nodes have been
// disconnected.
func (c Channel) Number() uint32 { return c.c.Number }

// Local reports whether both ends are on this node.
func (c Channel) Local() bool { return c.c.Local }

// Keys returns the keys that the consumer requested, or nil if it receives all items. The caller must not modify the
// slice.
func (c Channel) Keys() []string { return c.c.Keys }

// Peer returns the catalog's entry for the node at the other end. Once the channel is closed, the result stops
// changing.
func (c Channel) Peer() discovery.PeerInfo { return c.c.Peer() }

// IsConnected reports whether the channel is open.
func (c Channel) IsConnected() bool { return c.c.IsOpen() }

// Done returns a Go channel that is closed when the subscription is closed.
func (c Channel) Done() <-chan struct{} { return c.c.Done() }

// Reason returns why the channel was closed, as a code and a detail message. Both are zero while the channel is open.
func (c Channel) Reason() (Reason, string) {
	code, detail := c.c.Reason()
	return Reason(code), detail
}

// Stats returns the counters of the channel. They count sent items on the producer's side, and received items on the
// consumer's side.
func (c Channel) Stats() Stats {
	s := Stats{Items: c.c.Items(), Bytes: c.c.Bytes(), Dropped: c.c.Dropped(), Replaced: c.c.Replaced(), Queued: c.c.Queued()}
	if up, ok := c.c.Uptime(); ok {
		s.Uptime, s.Connected = up, true
	}
	return s
}

// String describes the channel in one line.
func (c Channel) String() string {
	state := "connected"
	if code, detail := c.Reason(); code != 0 {
		state = "closed (" + link.Code(code).Explain(detail) + ")"
	}
	s := c.Stats()
	if s.Connected {
		state += " for " + humanize.Duration(s.Uptime)
	}
	if keys := c.Keys(); len(keys) > 0 {
		state += ", " + humanize.Count(len(keys), "key")
	}
	return fmt.Sprintf("%s to %s (%d), %s, %s", c.names.Describe(c.Producer()), c.names.Describe(c.Consumer()), c.Number(), state, s.counts())
}

// Stats holds the counters of a producer, a consumer or a channel.
type Stats struct {
	// Items and Bytes count the items that the program has sent to a producer or received from a consumer, or the items
	// that have passed through a channel. Bytes is the size of the encoded items, without framing.
	Items, Bytes uint64
	// Delivered is the number of items that a producer has passed to the connections of its consumers, counted once per
	// consumer.
	Delivered uint64
	// Dropped is the number of items that consumers will not receive. For a producer, it is the sum over all consumers,
	// while they were subscribed. For a consumer, it is the sum of the gaps that have been reported so far.
	Dropped uint64
	// Undelivered is the number of items that a producer could not add to any consumer's queue.
	Undelivered uint64
	// Queued is the number of items waiting for the consumer. It is only set for a channel on the producer's side.
	Queued int
	// Peers is the number of open channels of a producer or consumer.
	Peers int
	// Uptime is the age of a producer or consumer, or the time for which a channel has been open.
	Uptime time.Duration
	// Connected reports whether a channel is open. It is always true for producers and consumers.
	Connected bool
	// Replaced is the number of items that newer items have replaced under [KeepLatest]. The producer's side counts them
	// in its queues, once per consumer. The consumer's side adds those in its own buffer.
	Replaced uint64
}

// String describes the counters in one line.
func (s Stats) String() string {
	up := "not connected"
	if s.Connected {
		up = "up for " + humanize.Duration(s.Uptime)
	}
	return up + ", " + s.counts()
}

func (s Stats) counts() string {
	out := humanize.Count(s.Items, "item")
	if s.Items > 0 {
		out += " of " + humanBytes(s.Bytes)
	}
	if s.Dropped > 0 {
		out += ", " + humanize.Number(s.Dropped) + " dropped"
	}
	if s.Replaced > 0 {
		out += ", " + humanize.Number(s.Replaced) + " replaced"
	}
	if s.Undelivered > 0 {
		out += ", " + humanize.Number(s.Undelivered) + " undelivered"
	}
	if s.Queued > 0 {
		out += ", " + humanize.Number(s.Queued) + " queued"
	}
	return out
}

func humanBytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return humanize.Count(n, "byte")
	}
	value, prefix := float64(n)/unit, 0
	for value >= unit && prefix < 3 {
		value /= unit
		prefix++
	}
	return fmt.Sprintf("%.1f %ciB", value, "KMGT"[prefix])
}
