package streams

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
	"github.com/mosaik-go/mosaik/tickets"
)

// Policy determines what a producer does when a consumer's queue is full; see [OnLag].
type Policy uint8

const (
	// Block applies backpressure: [Producer.Send] waits, so no items are dropped and the producer runs at the rate of
	// its slowest consumer. A consumer that pauses blocks the producer, and with it the other consumers, until it resumes
	// or its connection is lost; see [StallTimeout]. Block is the default.
	Block Policy = iota
	// Disconnect closes the subscription with the reason [TooSlow]. The consumer reconnects after a backoff and is
	// notified of the items that it missed.
	Disconnect
	// DropNewest drops the items that do not fit into the queue.
	DropNewest
	// DropOldest drops the oldest queued items to make room for new items.
	DropOldest
	// KeepLatest replaces an unread item with a newer item that has the same key (see [WithKey]), at the producer and in
	// the consumer's buffer. Without WithKey, all items have one key. Keys take turns, and the items of one key stay in
	// order. Items of different producers do not replace each other. Replaced items are counted in [Stats], and are not
	// reported as gaps.
	//
	// A new or reconnecting consumer first receives the latest item of each key, even if it has received it before. The
	// producer retains these items until [Producer.Forget] or Close; see [ErrKeyLimit]. The policy cannot be combined
	// with [History], and its queues ignore [BufferSize] and [BufferBytes].
	KeepLatest
)

// String returns "block", "disconnect", "drop-newest", "drop-oldest" or "keep-latest".
func (p Policy) String() string {
	switch p {
	case Disconnect:
		return "disconnect"
	case DropNewest:
		return "drop-newest"
	case DropOldest:
		return "drop-oldest"
	case KeepLatest:
		return "keep-latest"
	case Block:
		return "block"
	default:
		return fmt.Sprintf("unknown policy %d", uint8(p))
	}
}

// Default values of options.
const (
	// DefaultBufferSize is the default of [BufferSize].
	DefaultBufferSize = 16384
	// DefaultQueueBytes is the default of [BufferBytes] for producers.
	DefaultQueueBytes = 16 << 20
	// DefaultWindowBytes is the default of [BufferBytes] for consumers.
	DefaultWindowBytes = 1 << 20
	// DefaultStallTimeout is the [StallTimeout] that applies to the command "mosaik stream sub" if none is set.
	// An HTTP server waits as long for its subscribers.
	DefaultStallTimeout = 5 * time.Second
)

// Backoff configures the delay between a consumer's attempts to subscribe to a producer. The backoff is reset by a
// subscription that stays open for five seconds. A change of the producer's peer entry triggers an immediate attempt.
// Fields that are zero use their defaults.
type Backoff struct {
	// Initial is the delay after the first failure. The default is 500 ms, and the minimum is 1 ms.
	Initial time.Duration
	// Multiplier scales the delay after each further failure. The default is 1.5, and the minimum is 1.
	Multiplier float64
	// Jitter randomizes each delay by up to this fraction in either direction. The default is 0.5, and the maximum is
	// 1. A negative value disables jitter.
	Jitter float64
	// Max limits the delay before jitter is applied. The default is 60 s, or Initial if that is larger.
	Max time.Duration
	// GiveUp is how long attempts may fail before the consumer stops retrying and waits for the producer's peer entry
	// to change. The default is 300 s. A negative value means that the consumer never gives up.
	GiveUp time.Duration
}

func (b Backoff) withDefaults() (Backoff, error) {
	b.Initial = cmp.Or(b.Initial, 500*time.Millisecond)
	b.Multiplier = cmp.Or(b.Multiplier, 1.5)
	b.Jitter = cmp.Or(b.Jitter, 0.5)
	b.Jitter = max(0, b.Jitter)
	if b.Max == 0 {
		b.Max = max(time.Minute, b.Initial)
	}
	b.GiveUp = cmp.Or(b.GiveUp, 5*time.Minute)
	switch {
	case b.Initial < time.Millisecond:
		return b, fmt.Errorf("streams: WithBackoff: Initial is %v, must be at least 1ms", b.Initial)
	case b.Multiplier < 1:
		return b, fmt.Errorf("streams: WithBackoff: Multiplier is %v, must be at least 1", b.Multiplier)
	case b.Jitter > 1:
		return b, fmt.Errorf("streams: WithBackoff: Jitter is %v, must be at most 1", b.Jitter)
	case b.Max < b.Initial:
		return b, fmt.Errorf("streams: WithBackoff: Max is %v, must be at least Initial, which is %v", b.Max, b.Initial)
	}
	return b, nil
}

// side is a bit set that identifies producers, consumers or both.
type side uint8

const (
	producing side = 1 << iota
	consuming
	both = producing | consuming
)

func (s side) String() string {
	if s == producing {
		return "producers"
	}
	return "consumers"
}

// settings holds the values of the options.
type settings struct {
	name         string
	codec        any // a codec.Codec[T], or nil
	key          any // a func(T) string, or nil
	items, bytes int // BufferSize and BufferBytes; zero means the default
	maxConsumers int
	admit        admission.Policy
	online       []Condition
	onlineSet    bool
	lag          Policy
	stall        time.Duration // StallTimeout; zero if it is not set
	history      int
	keys         []string
	onGap        func(Gap)
	backoff      Backoff
	remoteOnly   bool
	nearest      int
	reuse        bool
	configured   bool // an option other than Named and WithCodec was given
}

// Option configures [Produce], [Consume] or [Define]. Passing a producer option to Consume, or a consumer option to
// Produce, is an error. In a definition, each side ignores the other side's options.
type Option struct {
	name  string
	sides side
	apply func(*settings) error
}

func newOption(name string, sides side, apply func(*settings) error) Option {
	return Option{name, sides, func(s *settings) error {
		s.configured = true
		if err := apply(s); err != nil {
			return fmt.Errorf("streams: %s: %w", name, err)
		}
		return nil
	}}
}

// identityOption returns an option that identifies the stream instead of configuring it. Such an option does not set
// settings.configured.
func identityOption(name string, apply func(*settings) error) Option {
	return Option{name, both, func(s *settings) error {
		if err := apply(s); err != nil {
			return fmt.Errorf("streams: %s: %w", name, err)
		}
		return nil
	}}
}

// Named sets the name of the stream. Producers and consumers with the same name belong to the same stream. A name of
// exactly 64 hexadecimal digits is used as the stream id itself. The default is the name of the item type, including
// its package path and its type arguments. That default changes if one of these types is renamed or moved, which can also
// happen in a new release of Go, so name a stream that different builds share.
func Named(name string) Option {
	return identityOption("Named", func(s *settings) error {
		if input.Text(name) == "" {
			return errors.New("the name is empty")
		}
		s.name = name
		return nil
	})
}

// WithCodec sets the encoding of the items. The default is [codec.For]. Producers and consumers must use the same
// codec, but their types may be different versions of one type; see [codec.Resolve] and [codec.CheckRenames]. If a
// consumer cannot read the producer's type, its Status shows the reason [SchemaMismatch] and the offending field.
func WithCodec[T any](c codec.Codec[T]) Option {
	return identityOption("WithCodec", func(s *settings) error {
		if c == nil {
			return errors.New("the codec is nil")
		}
		s.codec = c
		return nil
	})
}

// BufferSize limits the number of items in each queue. On a producer, it applies to the input queue, to the queue for
// each consumer, and to each consumer's receive window. On a consumer, it sets the receive window: the number of items
// from each producer that may be buffered. The smaller window of the two sides applies. The default is 16,384, and the
// default window grows on a long link; see [BufferBytes].
func BufferSize(n int) Option {
	return newOption("BufferSize", both, func(s *settings) error {
		if n < 1 || n > wire.MaxWindow {
			return fmt.Errorf("%d is not between 1 and %d", n, wire.MaxWindow)
		}
		s.items = n
		return nil
	})
}

// BufferBytes limits the size in bytes of the queues that [BufferSize] describes, except for the input queue, which
// holds 1 MiB. An item always fits into an empty queue. The default is 16 MiB for producers and 1 MiB for consumers.
// On a long link, the default window grows up to 16 MiB while the consumer keeps up. A size that is set does not grow,
// and neither does the window for a producer with a [History].
func BufferBytes(n int) Option {
	return newOption("BufferBytes", both, func(s *settings) error {
		if n < 1 || n > wire.MaxWindow {
			return fmt.Errorf("%d is not between 1 and %d", n, wire.MaxWindow)
		}
		s.bytes = n
		return nil
	})
}

// MaxConsumers limits the number of consumers of a producer. Further consumers are rejected with [NoCapacity], and are
// notified when a slot becomes free. By default there is no limit.
func MaxConsumers(n int) Option {
	return newOption("MaxConsumers", producing, func(s *settings) error {
		if n < 1 {
			return fmt.Errorf("%d is less than 1", n)
		}
		s.maxConsumers = n
		return nil
	})
}

// Require restricts the consumers of a producer, or the producers of a consumer, to peers for which fn returns true. If
// the option is repeated, all functions must return true. fn is called with the peer's current entry and round-trip
// time: before subscribing, whenever the entry changes, and about once a second. It must return quickly and must not
// call methods of the stream.
func Require(fn func(discovery.PeerInfo) bool) Option {
	return newOption("Require", both, func(s *settings) error {
		if fn == nil {
			return errors.New("the function is nil")
		}
		s.admit.Require = append(s.admit.Require, fn)
		return nil
	})
}

// RequireTicket restricts the other end to peers that have a ticket which the validator accepts. If the option is
// repeated, all validators must accept. A channel is closed when the ticket expires or is withdrawn without a
// replacement. Renewing a ticket in time does not interrupt the channel.
func RequireTicket(v tickets.Validator) Option {
	return newOption("RequireTicket", both, func(s *settings) error {
		if v == nil {
			return errors.New("the validator is nil")
		}
		s.admit.Validators = append(s.admit.Validators, v)
		return nil
	})
}

// OnlineWhen sets the online condition; see [Condition]. The default for producers is AtLeast(1), so Send waits for a
// consumer. The default for consumers is AtLeast(0).
func OnlineWhen(conditions ...Condition) Option {
	return newOption("OnlineWhen", both, func(s *settings) error {
		s.online = slices.Clone(conditions)
		s.onlineSet = true
		return nil
	})
}

// OnLag sets the policy for a consumer whose queue is full: [Block] (the default), [Disconnect], [DropNewest],
// [DropOldest] or [KeepLatest].
func OnLag(p Policy) Option {
	return newOption("OnLag", producing, func(s *settings) error {
		if p > KeepLatest {
			return fmt.Errorf("unknown policy %d", p)
		}
		s.lag = p
		return nil
	})
}

// minStallTimeout leaves consumers enough time to report their progress, which they do once a second.
const minStallTimeout = 2 * time.Second

// StallTimeout sets how long a producer with the policy [Block] waits for a consumer that consumes nothing. After the
// timeout, the consumer is disconnected with the reason [TooSlow], so that it stops blocking the other consumers. It
// can reconnect and is notified of the items that it missed. Each consumed item restarts the timeout, and so does the
// progress of a slow link that carries its items. The producer adds four round trips. The minimum is 2 s.
//
// By default, only the command "mosaik stream sub" has a timeout, [DefaultStallTimeout]; a negative value disables that
// too. Heartbeats detect a consumer whose node has crashed or is unreachable, regardless of this option.
func StallTimeout(d time.Duration) Option {
	return newOption("StallTimeout", producing, func(s *settings) error {
		if d >= 0 && d < minStallTimeout {
			return fmt.Errorf("%v is less than %v", d, minStallTimeout)
		}
		s.stall = d
		return nil
	})
}

// History makes a producer retain its last n items. A new consumer receives these items first, and a reconnecting
// consumer receives the ones that it missed, so a short interruption causes no gap. The default is 0.
//
// The history must also cover the items that were queued or in flight. Under [Block], five times the producer's
// [BufferSize] is enough for these. The windows of the consumers therefore do not grow on a long link, which can limit
// the throughput; see [BufferBytes].
//
// Each consumer's queue has room for n more items, within [BufferBytes]. Under [Block], the producer retains as many
// additional items for reconnecting consumers as a queue has ever held in that room.
func History(n int) Option {
	return newOption("History", producing, func(s *settings) error {
		if n < 0 || n > wire.MaxWindow/2 {
			return fmt.Errorf("%d is not between 0 and %d", n, wire.MaxWindow/2)
		}
		s.history = n
		return nil
	})
}

// WithKey assigns a key to each item, so that consumers can filter the stream with [Keys], and for
// [KeepLatest]. The function is called in Send.
func WithKey[T any](key func(T) string) Option {
	return newOption("WithKey", producing, func(s *settings) error {
		if key == nil {
			return errors.New("the function is nil")
		}
		s.key = key
		return nil
	})
}

// Keys subscribes a consumer only to items with one of the keys. The producer does the filtering, so other items do not
// cross the network. A producer without [WithKey] rejects the consumer with [NoKeys]. The limit is 256 keys of 256
// bytes each.
func Keys(keys ...string) Option {
	return newOption("Keys", consuming, func(s *settings) error {
		s.keys = append(s.keys, keys...)
		slices.Sort(s.keys)
		s.keys = slices.Compact(s.keys)
		if len(s.keys) == 0 || len(s.keys) > wire.MaxKeys {
			return fmt.Errorf("%d keys, want 1 to %d", len(s.keys), wire.MaxKeys)
		}
		for _, k := range s.keys {
			if len(k) > wire.MaxKey {
				return fmt.Errorf("a key has %d bytes; the limit is %d", len(k), wire.MaxKey)
			}
		}
		return nil
	})
}

// OnGap sets a callback for missed items. Recv, TryRecv and All call it synchronously, before they return the item that
// follows the gap. It must not receive from the same consumer.
//
// A consumer without OnGap logs a warning for at most one gap a minute. Of the gaps that [DropNewest] and [DropOldest]
// cause, it logs only the first.
func OnGap(fn func(Gap)) Option {
	return newOption("OnGap", consuming, func(s *settings) error {
		s.onGap = fn
		return nil
	})
}

// WithBackoff sets the backoff between a consumer's attempts to subscribe.
func WithBackoff(b Backoff) Option {
	return newOption("WithBackoff", consuming, func(s *settings) error {
		s.backoff = b
		return nil
	})
}

// RemoteOnly makes a consumer ignore a producer on the same node. By default the consumer receives from that producer
// directly, without a connection.
func RemoteOnly() Option {
	return newOption("RemoteOnly", consuming, func(s *settings) error {
		s.remoteOnly = true
		return nil
	})
}

// Nearest limits a consumer to the n eligible producers with the shortest round-trip times. Use it if all producers
// send the same items; with n = 2, the second producer covers the time in which a lost producer is replaced.
//
// Before the first subscription, the consumer spends up to two seconds measuring unknown round-trip times, for at most
// 64 producers. When a producer stops, the next nearest producer replaces it. A clearly nearer producer replaces the
// farthest one, and both send until the new subscription is open.
func Nearest(n int) Option {
	return newOption("Nearest", consuming, func(s *settings) error {
		if n < 1 {
			return fmt.Errorf("%d is less than 1", n)
		}
		s.nearest = n
		return nil
	})
}

// ReuseMemory lets a consumer reuse the memory of an item for later items. A []byte in an item is then valid only until
// the next receive, and must not be modified. Strings and all other values remain valid. Only one goroutine may receive
// from such a consumer.
//
// The option is intended for large items that are fully processed before the next receive; it saves up to a quarter of
// the CPU time for items of 64 KiB. The codecs of [codec.For] and [codec.Raw] support it. Other codecs copy as usual.
func ReuseMemory() Option {
	return newOption("ReuseMemory", consuming, func(s *settings) error {
		s.reuse = true
		return nil
	})
}

// WhenProducing wraps options of a definition that apply only to its producers.
func WhenProducing(opts ...Option) Option { return forSide(producing, opts) }

// WhenConsuming wraps options of a definition that apply only to its consumers.
func WhenConsuming(opts ...Option) Option { return forSide(consuming, opts) }

func forSide(target side, opts []Option) Option {
	return Option{name: "options for " + target.String(), sides: target, apply: func(s *settings) error {
		for _, o := range opts {
			if o.sides&target == 0 {
				return fmt.Errorf("streams: %s does not apply to %v", o.name, target)
			}
			if err := o.apply(s); err != nil {
				return err
			}
		}
		return nil
	}}
}

// applyOptions returns the settings for one side. An option for the other side is an error if strict is set, and is
// ignored otherwise.
func applyOptions(target side, strict bool, opts []Option) (*settings, error) {
	s := new(settings)
	for _, o := range opts {
		if o.apply == nil {
			return nil, errors.New("streams: the zero Option is not valid")
		}
		if o.sides&target == 0 {
			if strict {
				return nil, fmt.Errorf("streams: %s does not apply to %v", o.name, target)
			}
			continue
		}
		if err := o.apply(s); err != nil {
			return nil, err
		}
	}
	if s.lag == KeepLatest && s.history > 0 {
		return nil, errors.New("streams: History cannot be combined with KeepLatest, which retains the latest item of each key")
	}
	return s, nil
}

func (s *settings) onlineRule(minPeers int) engine.Online {
	conditions := s.online
	if !s.onlineSet {
		conditions = []Condition{AtLeast(minPeers)}
	}
	return func(peers []discovery.PeerInfo) bool { return conditionsMet(conditions, peers) }
}

func (s *settings) limits(bytes int) fanout.Limits {
	return fanout.Limits{Items: cmp.Or(s.items, DefaultBufferSize), Bytes: cmp.Or(s.bytes, bytes)}
}
