package streams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
)

// Producer is a handle to a stream that this node produces. All methods are safe for concurrent use.
type Producer[T any] struct {
	*sharedProducer[T]
	borrowed  bool
	lifetime  context.Context // canceled when Close is called
	cancel    context.CancelFunc
	closeOnce chans.Once
	closeErr  error // result of Close
}

// sharedProducer is the state that all handles to a producer share.
type sharedProducer[T any] struct {
	stream[T]
	sink    *engine.Sink
	key     func(T) string // set by WithKey; nil if items have no keys
	started time.Time

	// scratch holds the item that is being encoded, which avoids an allocation. It is guarded by the lock that
	// Sink.Begin acquires.
	scratch T
}

// Produce makes this node a producer of a stream and returns a handle, which the caller must close. The stream is
// announced to the network before Produce returns, and consumers subscribe automatically.
//
// If this node already produces the stream, a call with no options other than [Named] and [WithCodec] returns another
// handle to the same producer. A call with other options fails with an [*ExistsError], because the settings of a
// producer cannot be changed. If the item type or the codec differs, Produce fails with [ErrTypeMismatch]. An earlier
// [ProduceJSON] does not count as an existing producer; its items go through the new producer instead.
func Produce[T any](net *mosaik.Network, opts ...Option) (*Producer[T], error) {
	s, err := applyOptions(producing, true, opts)
	if err != nil {
		return nil, err
	}
	return produce[T](net, s, !s.configured)
}

// produce implements Produce. If share is set, it returns a handle to an existing producer instead of an ExistsError.
func produce[T any](net *mosaik.Network, s *settings, share bool) (*Producer[T], error) {
	st, err := openStream[T](net, s)
	if err != nil {
		return nil, err
	}
	p := &sharedProducer[T]{stream: st, started: time.Now()}
	if p.key, err = keyOf[T](s); err != nil {
		return nil, err
	}
	if !share {
		if k, owner, found := st.svc.Borrow(st.id); found && !k.IsFallback() {
			return nil, newExistsError[T](owner, st.codec)
		}
	}
	sink, owner, existed, err := st.svc.Produce(sinkConfig(&st, s), func(k *engine.Sink) any {
		p.sink = k
		return p
	})
	if err != nil {
		return nil, fmt.Errorf("streams: produce %q: %w", st.name, publicError(err))
	}
	shared, same := owner.(*sharedProducer[T])
	if same {
		same = sameCodec(shared.codec, st.codec)
	}
	switch {
	case !same:
		err = fmt.Errorf("%w: %q", ErrTypeMismatch, st.name)
	case existed && !share: // a concurrent call has just created the producer
		err = newExistsError[T](owner, st.codec)
	}
	if err != nil {
		st.svc.ReleaseSink(context.Background(), sink)
		return nil, err
	}
	return newProducer(shared, false), nil
}

// keyOf returns the function set with [WithKey], or nil.
func keyOf[T any](s *settings) (func(T) string, error) {
	if s.key == nil {
		return nil, nil
	}
	key, ok := s.key.(func(T) string)
	if !ok {
		return nil, fmt.Errorf("%w: WithKey has a %T, items are %v", ErrTypeMismatch, s.key, reflect.TypeFor[T]())
	}
	return key, nil
}

// sinkConfig returns the engine's configuration for a producer.
func sinkConfig[T any](st *stream[T], s *settings) engine.SinkConfig {
	return engine.SinkConfig{
		Stream:       st.id,
		Name:         st.label,
		Schema:       st.schema(),
		Policy:       fanout.Policy(s.lag),
		Stall:        s.stall,
		CommandStall: cmp.Or(s.stall, DefaultStallTimeout),
		Queue:        s.limits(DefaultQueueBytes),
		SetLimits:    fanout.Limits{Items: s.items, Bytes: s.bytes},
		MaxConsumers: s.maxConsumers,
		Admit:        s.admit,
		Online:       s.onlineRule(1),
		History:      s.history,
		Keyed:        s.key != nil,
	}
}

func newProducer[T any](p *sharedProducer[T], borrowed bool) *Producer[T] {
	lifetime, cancel := context.WithCancel(context.Background())
	return &Producer[T]{sharedProducer: p, borrowed: borrowed, lifetime: lifetime, cancel: cancel}
}

func sameCodec[T any](a, b codec.Codec[T]) bool {
	return a.Name() == b.Name() && a.Fingerprint() == b.Fingerprint()
}

func newExistsError[T any](owner any, c codec.Codec[T]) error {
	p, ok := owner.(*sharedProducer[T])
	if !ok || !sameCodec(p.codec, c) {
		return fmt.Errorf("%w: %v", ErrTypeMismatch, reflect.TypeOf(owner))
	}
	return &ExistsError[T]{newProducer(p, true)}
}

// Name returns the name of the stream: the name set with [Named], or the name of the item type.
func (p *Producer[T]) Name() string { return p.name }

// StreamID returns the id derived from the stream's name.
func (p *Producer[T]) StreamID() id.ID { return p.id }

// Send sends an item to all consumers. It blocks until the producer is online and its input queue has room, or until
// ctx is done. Under [Block], the default policy, the input queue has room only while every consumer keeps up.
//
// A nil result means that the item is queued for every current consumer; it does not mean that the item has arrived.
// After an error the item was not sent. The error is the cause of ctx, [ErrClosed], [ErrTooLarge], [ErrEncode] or
// [ErrKeyLimit].
func (p *Producer[T]) Send(ctx context.Context, v T) (err error) {
	if !p.tracer.Traces(ctx) {
		return p.send(ctx, v, p.tracer.Parent(ctx))
	}
	ctx, parent, end := p.startSendSpan(ctx)
	defer func() { end(err) }()
	return p.send(ctx, v, parent)
}

// send sends an item with its trace context, which may be nil.
func (p *Producer[T]) send(ctx context.Context, v T, parent *tracing.Parent) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	buf, err := p.tryBegin()
	if errors.Is(err, engine.ErrOffline) && p.isTooLarge(v) {
		return ErrTooLarge
	}
	if errors.Is(err, engine.ErrOffline) || errors.Is(err, engine.ErrFull) {
		ctx, done := withLifetime(ctx, p.lifetime)
		buf, err = p.sink.Begin(ctx, true)
		done()
	}
	if err != nil {
		return publicError(err)
	}
	return p.commit(buf, v, parent)
}

// isTooLarge reports whether the encoding of an item exceeds the limit, so that the item must not wait for a consumer.
func (p *Producer[T]) isTooLarge(v T) bool {
	item, err := p.codec.Append(nil, new(v)) // the copy keeps the caller's v off the heap
	return err == nil && len(item) > MaxItemBytes
}

// TrySend is like Send, but returns [ErrOffline] or [ErrFull] instead of blocking.
func (p *Producer[T]) TrySend(v T) error {
	buf, err := p.tryBegin()
	if err != nil {
		return publicError(err)
	}
	return p.commit(buf, v, nil)
}

// Forget releases the item that the policy [KeepLatest] retains for a key, so that the key no longer counts toward
// [ErrKeyLimit]. Current consumers still receive that item, and later consumers do not. Programs are not notified, so
// mark the end of a key in its last item. Sending the key again retains it again.
//
// A consumer that reconnects after a Forget gets an inexact [Gap], because it may have missed a last item. A consumer
// that lags by twice [MaxLatestKeys] or [MaxLatestBytes] is disconnected, and gets such a gap too.
//
// Forget does not wait for consumers. It does nothing for an unknown key, under other policies, or after Close.
func (p *Producer[T]) Forget(key string) {
	if p.lifetime.Err() == nil {
		p.sink.Forget(key)
	}
}

// tryBegin calls Sink.Begin without blocking. If it succeeds, the caller must call commit.
func (p *Producer[T]) tryBegin() ([]byte, error) {
	if p.lifetime.Err() != nil {
		return nil, ErrClosed
	}
	return p.sink.Begin(p.lifetime, false)
}

// commit appends the encoded item to buf, which Sink.Begin returned, and releases the lock that Begin acquired. parent
// is the trace context of the item, or nil.
func (p *sharedProducer[T]) commit(buf []byte, v T, parent *tracing.Parent) error {
	held := true
	defer func() {
		if held { // the encoder failed or panicked
			p.sink.Cancel()
		}
	}()
	key := ""
	if p.key != nil {
		key = p.key(v)
	}
	p.scratch = v
	buf, err := p.codec.Append(buf, &p.scratch)
	p.scratch = *new(T) // releases the item's memory
	if err != nil {
		return fmt.Errorf("%w: %w", ErrEncode, err)
	}
	held = false
	return publicError(p.sink.Commit(buf, key, parent))
}

// decode implements [typedProducer].
func (p *sharedProducer[T]) decode(item []byte, description string) (commit func(buf []byte, parent *tracing.Parent) error, err error) {
	var d codec.Decoder[T] = p.codec
	if description != "" {
		if d, err = codec.Resolve(p.codec, description); err != nil {
			return nil, err
		}
	}
	var v T
	if err := d.Decode(item, &v); err != nil {
		return nil, err
	}
	return func(buf []byte, parent *tracing.Parent) error { return p.commit(buf, v, parent) }, nil
}

// Undelivered returns an iterator over the items sent after this call that are not added to any consumer's queue. This
// happens if there is no consumer, if no consumer wants the item's key, or if all matching queues are full. The
// iterator blocks for the next such item, and stops when ctx is done or the producer is closed. It buffers up to
// [BufferSize] items and then drops the oldest, which it logs as a warning; [Stats] counts all undelivered items. The
// buffer is released when ctx is done.
//
// A consumer that subscribes later receives a yielded item only from the [History] or under [KeepLatest]. Otherwise, a
// consumer that was running before the producer started gets a [Gap] for the item. An item counts as yielded once it is in
// the buffer, so cancel ctx when you stop reading.
func (p *Producer[T]) Undelivered(ctx context.Context) iter.Seq[T] {
	u := p.sink.Undelivered()
	context.AfterFunc(ctx, u.Close)
	return func(yield func(T) bool) {
		for {
			framed, ok := u.Next(ctx)
			if !ok {
				return
			}
			item, _, ok := fanout.Cut(framed)
			var v T
			if ok && p.codec.Decode(item, &v) == nil && !yield(v) {
				return
			}
		}
	}
}

// When returns the conditions of the producer that a program can wait for.
func (p *Producer[T]) When() *When { return &When{p.sink, p.lifetime} }

// IsOnline reports whether the online condition is met; see [OnlineWhen].
func (p *Producer[T]) IsOnline() bool { return p.sink.IsOnline() && p.lifetime.Err() == nil }

// Consumers returns the open channels to consumers.
func (p *Producer[T]) Consumers() []Channel { return wrapChannels(p.svc.Names(), p.sink.Channels()) }

// Stats returns the counters of the producer, summed over all of its handles.
func (p *Producer[T]) Stats() Stats { return producerStats(p.sink, p.started) }

func producerStats(sink *engine.Sink, started time.Time) Stats {
	s := sink.Stats()
	return Stats{
		Items: s.Items, Bytes: s.Bytes, Delivered: s.Sent, Dropped: s.Dropped, Replaced: s.Replaced, Undelivered: s.Undelivered,
		Peers: s.Consumers, Uptime: time.Since(started), Connected: true,
	}
}

// maxDrainTime limits how long the last Close waits for consumers to receive their queued items.
const maxDrainTime = 30 * time.Second

// Close releases the handle, after which its methods fail with [ErrClosed]. Closing the last handle shuts down the
// producer: it sends the queued items, notifies the consumers of the shutdown and of any items that they missed, and
// withdraws the stream from the node's peer entry. A producer that has only just started first waits for the running
// consumers to subscribe, which takes about a second if its node is also new.
//
// The shutdown takes at most two seconds. Under [Block] and [KeepLatest] it takes up to 30 s, and Close returns
// [ErrUnsent] if items remain. It gives up after two seconds without progress under KeepLatest, with a [StallTimeout], or
// if the node is shutting down. A slow consumer does not keep the last items from the other consumers. Close is
// idempotent, and every call blocks until the shutdown is complete.
func (p *Producer[T]) Close() error {
	p.closeOnce.Do(func() {
		p.cancel()
		if !p.borrowed {
			p.closeErr = releaseSink(p.svc, p.sink)
		}
	})
	return p.closeErr
}

// releaseSink releases one reference to a producer.
func releaseSink(svc *engine.Service, sink *engine.Sink) error {
	ctx, cancel := context.WithTimeout(context.Background(), maxDrainTime)
	defer cancel()
	if lost := svc.ReleaseSink(ctx, sink); lost > 0 {
		return fmt.Errorf("%w: %d, summed over all consumers", ErrUnsent, lost)
	}
	return nil
}
