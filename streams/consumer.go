package streams

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// Consumer receives the items of all producers of a stream. All methods are safe for concurrent use; several goroutines
// may receive, and share the items.
type Consumer[T any] struct {
	stream[T]
	src   *engine.Source
	lent  lender[T] // nil: items do not share memory with what has arrived
	onGap func(Gap)
	began time.Time

	life    context.Context // ends when Close is called
	end     context.CancelFunc
	closing sync.Once
	closed  chan struct{} // closed when Close has ended

	mu      sync.Mutex // held while an item is taken
	scratch T          // so that no item is allocated
}

// Consume makes this node a consumer of a stream: it connects to all producers of it that it knows of or will get to
// know. It returns at once. A consumer sees what is sent from its subscription to each producer on, and what they keep
// as [History]. Each Consumer gets every item. Close it when done.
func Consume[T any](net *mosaik.Network, opts ...Option) (*Consumer[T], error) {
	s, err := collect(consuming, true, opts)
	if err != nil {
		return nil, err
	}
	return consume[T](net, s)
}

func consume[T any](net *mosaik.Network, s *settings) (*Consumer[T], error) {
	st, err := open[T](net, s)
	if err != nil {
		return nil, err
	}
	b, err := s.backoff.withDefaults()
	if err != nil {
		return nil, err
	}
	_, takesAny := st.codec.(codec.FormatResolver[T])
	src, err := st.svc.Consume(engine.SourceConfig{
		Stream:  st.id,
		Name:    st.label,
		Schema:  st.schema(),
		Any:     takesAny,
		Resolve: st.resolve,
		Window:  s.limits(DefaultWindowBytes),
		Keys:    s.keys,
		Admit:   s.admit,
		Online:  s.onlineRule(0),
		Backoff: engine.Backoff{
			Policy: backoff.Policy{Initial: b.Initial, Max: b.Max, Factor: b.Multiplier, Jitter: b.Jitter},
			GiveUp: b.GiveUp,
		},
		RemoteOnly: s.remoteOnly,
		Nearest:    s.nearest,
	})
	if err != nil {
		return nil, fmt.Errorf("streams: consume %q: %w", st.name, public(err))
	}
	life, end := context.WithCancel(context.Background())
	c := &Consumer[T]{
		stream: st, src: src, onGap: s.onGap, began: time.Now(),
		life: life, end: end, closed: make(chan struct{}),
	}
	if s.reuse {
		c.lent, _ = st.codec.(lender[T])
	}
	return c, nil
}

// lender is a codec whose values can point into the bytes that they are decoded from.
type lender[T any] interface {
	DecodeLent(src []byte, v *T) error
}

// Name returns the stream's name: what [Named] set, or the item type.
func (c *Consumer[T]) Name() string { return c.name }

// StreamID returns the id that the name stands for.
func (c *Consumer[T]) StreamID() id.ID { return c.id }

// Recv returns the next item, and waits for it until ctx ends. After Close it fails with [ErrClosed]; when the network is
// closed, it does once all that has arrived is taken. Items of one producer come in their order; those of several are
// interleaved.
func (c *Consumer[T]) Recv(ctx context.Context) (v T, err error) {
	var sent *engine.Sent
	_, err = c.wait(ctx, &v, &sent)
	c.received(ctx, sent)
	return v, err
}

// RecvContext is Recv and also returns a context for the work on the item. If both nodes have [mosaik.WithTracing], that
// context has the baggage of the Send, and continues its trace, whether or not the trace is sampled. If ctx has a span
// already, the context stays in the trace of that span, which gets a link to a sampled Send. For an item without a trace
// context, and with an error, the context is ctx.
func (c *Consumer[T]) RecvContext(ctx context.Context) (v T, work context.Context, err error) {
	var sent *engine.Sent
	_, err = c.wait(ctx, &v, &sent)
	return v, c.work(ctx, sent), err
}

// RecvFrom is Recv and also tells who has produced the item.
func (c *Consumer[T]) RecvFrom(ctx context.Context) (v T, from PeerID, err error) {
	var sent *engine.Sent
	in, err := c.wait(ctx, &v, &sent)
	c.received(ctx, sent)
	if in != nil {
		from = in.Producer()
	}
	return v, from, err
}

// TryRecv returns the next item if there is one. Its errors are those of Recv.
func (c *Consumer[T]) TryRecv() (v T, ok bool, err error) {
	var sent *engine.Sent
	in, err := c.take(&v, &sent)
	c.received(c.life, sent)
	return v, in != nil, err
}

// All returns the items as they come, until ctx or the consumer ends. Breaking off loses nothing: what was not taken is
// there for the next call.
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

// wait waits for the next item and takes it.
func (c *Consumer[T]) wait(ctx context.Context, out *T, sent **engine.Sent) (*engine.ConsumerSide, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	for { // looks again when woken, even if ctx has ended: no other goroutine was woken for that item
		in, err := c.take(out, sent)
		if in != nil || err != nil {
			return in, err
		}
		if err := c.src.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// take takes the next item, if there is one, and reports the gaps before it. It returns where the item came from.
func (c *Consumer[T]) take(out *T, sent **engine.Sent) (*engine.ConsumerSide, error) {
	for {
		in, gap, err := c.next(out, sent)
		if gap.Cause == 0 {
			return in, err
		}
		if c.onGap != nil {
			c.onGap(gapOf(gap))
		}
	}
}

// next takes the next item or gap. sent gets the span that the item was sent in, if it is traced.
func (c *Consumer[T]) next(out *T, sent **engine.Sent) (*engine.ConsumerSide, engine.Gap, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	item, in, gap, err := c.src.Next()
	if in == nil {
		return nil, gap, public(err)
	}
	*sent = c.src.Sent()
	if d := in.Decoder(); d != nil {
		return c.convert(d.(codec.Decoder[T]), item, in, out)
	}
	if c.lent != nil {
		err = c.lent.DecodeLent(item, &c.scratch)
	} else {
		err = c.codec.Decode(item, &c.scratch)
	}
	if err == nil {
		*out = c.scratch
	}
	if err != nil || !c.flat {
		var zero T
		c.scratch = zero
	}
	if err != nil {
		return undecodable(in, err)
	}
	return in, gap, nil
}

// convert takes an item of another type than T.
func (c *Consumer[T]) convert(d codec.Decoder[T], item []byte, in *engine.ConsumerSide, out *T) (*engine.ConsumerSide, engine.Gap, error) {
	var v T
	if err := d.Decode(item, &v); err != nil {
		return undecodable(in, err)
	}
	*out = v
	return in, engine.Gap{}, nil
}

// undecodable leaves an item out. One that another program's type can hold says nothing about the next ones.
func undecodable(in *engine.ConsumerSide, err error) (*engine.ConsumerSide, engine.Gap, error) {
	if errors.Is(err, codec.ErrLoss) {
		in.Skip(err)
	} else {
		in.Refuse(err)
	}
	return nil, engine.Gap{Producer: in.Producer(), Lost: 1, Exact: true, Cause: engine.Undecodable}, nil
}

// When returns what can be waited for.
func (c *Consumer[T]) When() *When { return &When{c.src, c.life} }

// IsOnline reports whether the online condition is met, see [OnlineWhen].
func (c *Consumer[T]) IsOnline() bool { return c.src.IsOnline() }

// Producers returns the live channels from producers. Producers that refuse this consumer, or that it refuses, are in
// [Consumer.Status].
func (c *Consumer[T]) Producers() []Channel { return channels(c.svc.Names(), c.src.Channels()) }

// Stats returns the counts of the consumer.
func (c *Consumer[T]) Stats() Stats {
	c.mu.Lock()
	items, bytes, lost := c.src.Taken()
	c.mu.Unlock()
	return Stats{
		Items: items, Bytes: bytes, Dropped: lost,
		Peers: len(c.src.Channels()), Uptime: time.Since(c.began), Connected: true,
	}
}

// Close ends the consumer: its producers are told, and what it has not taken is dropped. It is idempotent, and every call
// returns after the end.
func (c *Consumer[T]) Close() error {
	c.closing.Do(func() {
		c.end()
		c.svc.ReleaseSource(c.src)
		close(c.closed)
	})
	<-c.closed
	return nil
}
