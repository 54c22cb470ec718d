package streams

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge/streamkey"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
)

// Consumer receives the items of all producers of a stream. All methods are safe for concurrent use. If several
// goroutines receive from one Consumer, each item goes to one of them.
type Consumer[T any] struct {
	stream[T]
	src      *engine.Source
	zeroCopy zeroCopyDecoder[T] // nil if the codec always copies
	reuse    bool               // set by ReuseMemory
	onGap    func(Gap)
	gapLog   *gapLog // used if onGap is nil
	started  time.Time

	lifetime  context.Context // canceled when Close is called
	cancel    context.CancelFunc
	closeOnce chans.Once

	mu      sync.Mutex // serializes calls of src.Next, and guards scratch
	scratch T          // decoding target, which avoids an allocation per item
}

// Consume makes this node a consumer of a stream. The consumer subscribes to all current and future producers of the
// stream in the background, so Consume does not block. It receives the items that each producer sends after the
// subscription, and the items in the producer's [History]. From a producer that starts later, it receives the items
// from the first, or a gap. Every Consumer receives every item. The caller must close the Consumer.
func Consume[T any](net *mosaik.Network, opts ...Option) (*Consumer[T], error) {
	s, err := applyOptions(consuming, true, opts)
	if err != nil {
		return nil, err
	}
	return consume[T](net, s)
}

func consume[T any](net *mosaik.Network, s *settings) (*Consumer[T], error) {
	st, err := openStream[T](net, s)
	if err != nil {
		return nil, err
	}
	b, err := s.backoff.withDefaults()
	if err != nil {
		return nil, err
	}
	_, takesAny := st.codec.(codec.FormatResolver[T])
	zeroCopy, _ := st.codec.(zeroCopyDecoder[T])
	// A []byte can keep the memory of its encoding. In other types, a small field could retain a large item.
	t := reflect.TypeFor[T]()
	isBytes := t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
	src, err := st.svc.Consume(engine.SourceConfig{
		Stream:    st.id,
		Name:      st.label,
		Unnamed:   s.name == "",
		Schema:    st.schema(),
		Any:       takesAny,
		Resolve:   st.resolve,
		Window:    s.limits(DefaultWindowBytes),
		SetLimits: fanout.Limits{Items: s.items, Bytes: s.bytes},
		Keys:      s.keys,
		Admit:     s.admit,
		Online:    s.onlineRule(0),
		Backoff: engine.Backoff{
			Policy: backoff.Policy{Initial: b.Initial, Max: b.Max, Factor: b.Multiplier, Jitter: b.Jitter},
			GiveUp: b.GiveUp,
		},
		RemoteOnly: s.remoteOnly,
		Nearest:    s.nearest,
		OwnItems:   isBytes && zeroCopy != nil && !s.reuse,
	})
	if err != nil {
		return nil, fmt.Errorf("streams: consume %q: %w", st.name, publicError(err))
	}
	lifetime, cancel := context.WithCancel(context.Background())
	return &Consumer[T]{
		stream: st, src: src, zeroCopy: zeroCopy, reuse: s.reuse, onGap: s.onGap, started: time.Now(),
		gapLog: newGapLog(node.Of(net).Logger, st.label), lifetime: lifetime, cancel: cancel,
	}, nil
}

// zeroCopyDecoder is a codec that can decode values that alias the input.
type zeroCopyDecoder[T any] interface {
	DecodeLent(src []byte, v *T) error
}

// Name returns the name of the stream: the name set with [Named], or the name of the item type.
func (c *Consumer[T]) Name() string { return c.name }

// StreamID returns the id derived from the stream's name.
func (c *Consumer[T]) StreamID() id.ID { return c.id }

// Recv returns the next item. It blocks until an item arrives or ctx is done. After Close it returns [ErrClosed]. After
// the network is closed, it first returns the buffered items and then ErrClosed. The items of one producer arrive in
// order (per key under [KeepLatest]); the items of different producers are interleaved.
func (c *Consumer[T]) Recv(ctx context.Context) (v T, err error) {
	var sent *engine.Sent
	_, err = c.recv(ctx, &v, &sent)
	c.recordReceiveSpan(ctx, sent)
	return v, err
}

// RecvContext is like Recv, but also returns a context for processing the item. If both nodes use [mosaik.WithTracing],
// that context carries the baggage of the Send and continues its trace, whether or not the trace is sampled. If ctx
// already has a span, the context stays in the trace of that span and is linked to a sampled Send. RecvContext returns
// ctx itself on error, or if the item has no trace context.
func (c *Consumer[T]) RecvContext(ctx context.Context) (v T, work context.Context, err error) {
	var sent *engine.Sent
	_, err = c.recv(ctx, &v, &sent)
	return v, c.itemContext(ctx, sent), err
}

// RecvFrom is like Recv, but also returns the node that produced the item.
func (c *Consumer[T]) RecvFrom(ctx context.Context) (v T, from PeerID, err error) {
	var sent *engine.Sent
	cs, err := c.recv(ctx, &v, &sent)
	c.recordReceiveSpan(ctx, sent)
	if cs != nil {
		from = cs.Producer()
		c.describeKey(ctx, cs)
	}
	return v, from, err
}

// describeKey implements [streamkey.WithInfo] for the item that cs has just delivered.
func (c *Consumer[T]) describeKey(ctx context.Context, cs *engine.ConsumerSide) {
	if !cs.Latest() {
		return
	}
	if info := streamkey.From(ctx); info != nil {
		c.src.DescribeKey(info)
	}
}

// TryRecv is like Recv, but does not block. If no item is buffered, ok is false.
func (c *Consumer[T]) TryRecv() (v T, ok bool, err error) {
	var sent *engine.Sent
	cs, err := c.tryRecv(&v, &sent)
	c.recordReceiveSpan(c.lifetime, sent)
	return v, cs != nil, err
}

// All returns an iterator over the incoming items. The iteration stops when ctx is done or the consumer is closed.
// Breaking out of the loop loses no items: they remain buffered for the next call.
func (c *Consumer[T]) All(ctx context.Context) iter.Seq[T] {
	return func(yield func(T) bool) {
		for {
			v, err := c.Recv(ctx)
			if err != nil || !yield(v) {
				return
			}
		}
	}
}

// recv blocks until an item is available and decodes it into out.
func (c *Consumer[T]) recv(ctx context.Context, out *T, sent **engine.Sent) (*engine.ConsumerSide, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	for { // Check again after each wakeup even if ctx is done, because no other receiver was woken for that item.
		cs, err := c.tryRecv(out, sent)
		if cs != nil || err != nil {
			return cs, err
		}
		if err := c.src.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// tryRecv decodes the next item into out, after reporting any gaps that precede it. It returns the subscription that
// delivered the item, or nil if no item is buffered.
func (c *Consumer[T]) tryRecv(out *T, sent **engine.Sent) (*engine.ConsumerSide, error) {
	for {
		cs, gap, err := c.next(out, sent)
		if gap.Cause == 0 {
			return cs, err
		}
		if c.onGap != nil {
			c.onGap(gapOf(gap))
		} else {
			c.gapLog.record(gap)
		}
	}
}

// next dequeues the next item or gap. If the item is traced, next stores its trace context in sent.
func (c *Consumer[T]) next(out *T, sent **engine.Sent) (*engine.ConsumerSide, engine.Gap, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	item, cs, gap, err := c.src.Next()
	if cs == nil {
		return nil, gap, publicError(err)
	}
	*sent = c.src.Sent()
	if d := cs.Decoder(); d != nil {
		return c.convert(d.(codec.Decoder[T]), item, cs, out)
	}
	if c.zeroCopy != nil && (c.reuse || c.src.Owned()) {
		err = c.zeroCopy.DecodeLent(item, &c.scratch)
	} else {
		err = c.codec.Decode(item, &c.scratch)
	}
	if err == nil {
		*out = c.scratch
	}
	c.scratch = *new(T) // a decoder may leave fields unchanged, as json.Unmarshal does
	if err != nil {
		return undecodable(cs, err)
	}
	return cs, gap, nil
}

// convert decodes an item whose type at the producer differs from T.
func (c *Consumer[T]) convert(d codec.Decoder[T], item []byte, cs *engine.ConsumerSide, out *T) (*engine.ConsumerSide, engine.Gap, error) {
	var v T
	if err := d.Decode(item, &v); err != nil {
		return undecodable(cs, err)
	}
	*out = v
	return cs, engine.Gap{}, nil
}

// undecodable skips an item that could not be decoded and returns the resulting gap. If the value merely does not fit
// into T, the subscription continues, because later items may fit. Any other error closes the subscription.
func undecodable(cs *engine.ConsumerSide, err error) (*engine.ConsumerSide, engine.Gap, error) {
	if errors.Is(err, codec.ErrLoss) {
		cs.Skip(err)
	} else {
		cs.Abort(err)
	}
	return nil, engine.Gap{Producer: cs.Producer(), Lost: 1, Exact: true, Cause: engine.Undecodable}, nil
}

// When returns the conditions of the consumer that a program can wait for.
func (c *Consumer[T]) When() *When { return &When{c.src, c.lifetime} }

// IsOnline reports whether the online condition is met; see [OnlineWhen].
func (c *Consumer[T]) IsOnline() bool { return c.src.IsOnline() }

// Producers returns the open channels from producers. [Consumer.Status] lists the producers that reject this consumer
// or are rejected by it.
func (c *Consumer[T]) Producers() []Channel { return wrapChannels(c.svc.Names(), c.src.Channels()) }

// Stats returns the counters of the consumer.
func (c *Consumer[T]) Stats() Stats {
	c.mu.Lock()
	items, bytes, lost := c.src.Consumed()
	c.mu.Unlock()
	return Stats{
		Items: items, Bytes: bytes, Dropped: lost, Replaced: c.src.Replaced(),
		Peers: len(c.src.Channels()), Uptime: time.Since(c.started), Connected: true,
	}
}

// Close cancels all subscriptions and discards the buffered items. It is idempotent, and every call blocks until the
// consumer has shut down.
func (c *Consumer[T]) Close() error {
	c.closeOnce.Do(func() {
		c.cancel()
		c.svc.ReleaseSource(c.src)
	})
	return nil
}
