package streams

import (
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/sentinel"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// Errors of producers and consumers. An item whose Send or TrySend failed was sent to no consumer.
var (
	// ErrClosed reports that the producer, the consumer or the network is closed.
	ErrClosed = sentinel.New(sentinel.Closed, "streams: closed")
	// ErrOffline reports that the producer's online condition is not met: by default, that there is no consumer.
	ErrOffline = errors.New("streams: offline")
	// ErrFull reports that the producer's input queue is full: under [Block], because a consumer is slow.
	ErrFull = errors.New("streams: queue full")
	// ErrUnsent reports that a producer was closed before its consumers took all that was queued for them. These were
	// told how many items they miss.
	ErrUnsent = errors.New("streams: closed with items that were not sent")
	// ErrTooLarge reports an item that is longer than [MaxItemBytes] when encoded.
	ErrTooLarge = fmt.Errorf("streams: the encoded item is longer than %d bytes", MaxItemBytes)
	// ErrEncode reports an item that has no encoding. The codec's error is wrapped beside it.
	ErrEncode = errors.New("streams: the item cannot be encoded")
	// ErrTypeMismatch reports that this node produces the stream with another item type or codec.
	ErrTypeMismatch = errors.New("streams: the stream exists on this node with another type or codec")
	// ErrExists reports that this node produces the stream already. See [ExistsError].
	ErrExists = errors.New("streams: this node produces the stream already")
)

// MaxItemBytes is the longest item, encoded.
const MaxItemBytes = 1 << 20

// ExistsError is the error of [Produce] with settings, when this node produces the stream already.
type ExistsError[T any] struct {
	// Producer is the one that exists. It is borrowed: closing it does nothing, and it ends with its owners. To have one
	// of your own call [Produce] without settings.
	Producer *Producer[T]
}

func (e *ExistsError[T]) Error() string {
	return fmt.Sprintf("%v: %s", ErrExists, e.Producer.Name())
}

// Is makes errors.Is match [ErrExists].
func (e *ExistsError[T]) Is(target error) bool { return target == ErrExists }

// public translates errors of the engine.
func public(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, engine.ErrClosed), sentinel.IsExactly(err, node.ErrClosed):
		return ErrClosed
	case errors.Is(err, engine.ErrOffline):
		return ErrOffline
	case errors.Is(err, engine.ErrFull):
		return ErrFull
	case errors.Is(err, engine.ErrTooLarge):
		return ErrTooLarge
	default:
		return err
	}
}

// Reason says why there is no subscription between a producer and a consumer, or why one ended. The numbers travel
// between the nodes.
type Reason uint32

// The reasons. Others come from the connection below; all have names.
const (
	Closed           Reason = 200   // the consumer was closed
	Shutdown         Reason = 204   // the producer or its node was closed
	Disconnected     Reason = 103   // the connection broke
	TimedOut         Reason = 408   // nothing was heard for too long
	DifferentNetwork Reason = 101   // the nodes belong to different networks
	UnknownPeer      Reason = 401   // the producer's node does not know the consumer's yet
	NotAllowed       Reason = 10403 // a requirement or ticket check failed
	NotFound         Reason = 10404 // the node does not produce the stream
	SchemaMismatch   Reason = 10409 // the consumer cannot read the producer's item type or codec
	TooSlow          Reason = 10413 // the consumer lagged, under Disconnect, or took nothing for the StallTimeout, under Block
	NoKeys           Reason = 10422 // keys were asked for and the stream has none
	NoCapacity       Reason = 10509 // MaxConsumers is reached
)

// String describes the reason.
func (r Reason) String() string { return link.Code(r).Description() }
