package engine

import (
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A node of v0.14 closes the link of all its subscriptions if it receives an item above sizelimit.Previous. A producer rejects
// such an item while it has a consumer on such a node. A consumer that subscribes later gets a gap instead of the item. Under
// KeepLatest, a gap would not tell it which key is missing, so it is rejected while the producer retains such an item.

// largeItemDetail is the reason of that rejection.
const largeItemDetail = "the producer retains an item above 1 MiB, which v0.14 cannot receive; upgrade the consumer"

// ErrTooLarge reports an item above wire.MaxItem.
var ErrTooLarge = fmt.Errorf("streams: the encoded item is larger than %d bytes", wire.MaxItem)

// previousLimitError is an ErrTooLarge for an item that a consumer of v0.14 cannot receive.
type previousLimitError struct {
	size     int // in bytes
	consumer id.PeerID
}

func (e *previousLimitError) Error() string {
	return fmt.Sprintf("streams: the encoded item has %d bytes, and the limit is %d while consumer %s runs v0.14; upgrade the consumer",
		e.size, sizelimit.Previous, e.consumer.Short())
}

func (*previousLimitError) Unwrap() error { return ErrTooLarge }

func hasPreviousLimit(s transport.Stream) bool { return sizelimit.IsPrevious(s.PeerVersions().Max) }

// maxFrameOf returns the frame limit of a consumer's node, which also limits its incomplete frames.
func maxFrameOf(s transport.Stream) int {
	if hasPreviousLimit(s) {
		return wire.MaxFrame - wire.MaxItem + sizelimit.Previous
	}
	return wire.MaxFrame
}

// checkSize returns an error if an item of size bytes cannot be sent to all consumers.
func (s *Sink) checkSize(size int) error {
	if size > wire.MaxItem {
		return ErrTooLarge
	}
	s.fanMu.Lock()
	defer s.fanMu.Unlock()
	return s.checkConsumersLocked(size)
}

// checkConsumersLocked is checkSize for an item within wire.MaxItem. The caller holds fanMu.
func (s *Sink) checkConsumersLocked(size int) error {
	if size <= sizelimit.Previous {
		return nil
	}
	for _, ps := range s.subs {
		if ps.previousLimit {
			return &previousLimitError{size: size, consumer: ps.channel.Consumer}
		}
	}
	return nil
}

// hasLargeItem reports whether an item exceeds sizelimit.Previous.
func (l *latestItems) hasLargeItem() bool {
	for _, r := range l.byKey {
		if r.Payload(0, 1) > sizelimit.Previous {
			return true
		}
	}
	return false
}
