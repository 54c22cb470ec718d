package streams

import (
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// Errors returned by producers and consumers. If Send or TrySend fails, the item was not sent to any consumer.
var (
	// ErrClosed reports that the producer, the consumer or the network is closed.
	ErrClosed = sentinel.New(sentinel.Closed, "streams: closed")
	// ErrOffline reports that the producer's online condition is not met. By default, this means that there is no
	// consumer.
	ErrOffline = errors.New("streams: offline")
	// ErrFull reports that the producer's input queue is full. Under [Block], the cause is a slow consumer.
	ErrFull = errors.New("streams: queue full")
	// ErrUnsent reports that a producer was closed before its consumers had received all queued items. The consumers
	// are notified of the number of items that they missed. [mosaik.Network.Close] returns it too.
	ErrUnsent = node.ErrUnsent
	// ErrTooLarge reports an item whose encoding is larger than [MaxItemBytes].
	ErrTooLarge = engine.ErrTooLarge
	// ErrKeyLimit reports that an item would take a producer with the policy [KeepLatest] beyond [MaxLatestKeys] or
	// [MaxLatestBytes]. An item of a known key fails only if it is larger than the item that it replaces.
	// [Producer.Forget] makes room.
	ErrKeyLimit = fmt.Errorf("streams: KeepLatest is limited to %d keys and %d MiB", MaxLatestKeys, MaxLatestBytes>>20)
	// ErrEncode reports an item that cannot be encoded. The returned error also wraps the codec's error.
	ErrEncode = errors.New("streams: the item cannot be encoded")
	// ErrTypeMismatch reports that this node produces the stream with a different item type or codec.
	ErrTypeMismatch = errors.New("streams: the stream exists on this node with another type or codec")
	// ErrExists reports that this node already produces the stream. See [ExistsError].
	ErrExists = errors.New("streams: this node already produces the stream")
)

// MaxItemBytes is the maximum size of an encoded item.
const MaxItemBytes = 4 << 20

const _ = uint(sizelimit.Max-MaxItemBytes) + uint(MaxItemBytes-sizelimit.Max) // the limits must be equal

// Limits of a producer with the policy [KeepLatest].
const (
	// MaxLatestKeys is the maximum number of keys.
	MaxLatestKeys = 1 << 16
	// MaxLatestBytes is the maximum total size of the latest items of all keys, with up to 4 bytes of framing each.
	MaxLatestBytes = 64 << 20
)

// ExistsError is returned when [Produce] is called with settings and this node already produces the stream.
type ExistsError[T any] struct {
	// Producer is a borrowed handle to the existing producer. Closing it does not affect the producer, which stops when
	// its owners close it. To get an owning handle, call [Produce] without settings.
	Producer *Producer[T]
}

func (e *ExistsError[T]) Error() string {
	return fmt.Sprintf("%v: %s", ErrExists, e.Producer.Name())
}

// Is reports whether target is [ErrExists].
func (e *ExistsError[T]) Is(target error) bool { return target == ErrExists }

// publicError converts an error of the engine to the corresponding error of this package.
func publicError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, engine.ErrClosed), sentinel.IsExactly(err, node.ErrClosed):
		return ErrClosed
	case errors.Is(err, engine.ErrOffline):
		return ErrOffline
	case errors.Is(err, engine.ErrFull):
		return ErrFull
	case errors.Is(err, engine.ErrKeyLimit):
		return ErrKeyLimit
	default:
		return err
	}
}

// Reason identifies why a subscription was rejected or closed. Its numeric values are part of the wire protocol.
type Reason uint32

// Reasons for rejecting or closing a subscription. The underlying connection can report other values, which
// [Reason.String] also describes.
const (
	Closed           Reason = 200   // the consumer was closed
	Shutdown         Reason = 204   // the producer or its node was closed
	Disconnected     Reason = 103   // the connection was lost
	TimedOut         Reason = 408   // the peer did not respond in time
	DifferentNetwork Reason = 101   // the nodes belong to different networks
	UnknownPeer      Reason = 401   // the consumer's node is not in the producer's catalog yet
	NotAllowed       Reason = 10403 // a requirement or ticket check failed
	NotFound         Reason = 10404 // the node does not produce the stream
	SchemaMismatch   Reason = 10409 // the consumer cannot read the producer's item type or codec
	TooSlow          Reason = 10413 // the queue overflowed (Disconnect), or StallTimeout expired (Block)
	NoKeys           Reason = 10422 // the consumer requested keys, but the items have none
	NoCapacity       Reason = 10509 // the producer has reached MaxConsumers
)

// String describes the reason.
func (r Reason) String() string { return link.Code(r).Description() }
