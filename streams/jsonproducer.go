package streams

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/sentinel"
	"github.com/mosaik-go/mosaik/internal/tracing"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// JSONProducer publishes items that are given as JSON. All methods are safe for concurrent use. See [ProduceJSON].
type JSONProducer struct {
	stream[json.RawMessage] // its codec is that of items whose type no program has said
	cfg                     engine.SinkConfig
	assumed                 *jsonType
	key                     func(json.RawMessage) string // nil: no keys
	began                   time.Time

	life    context.Context // ends when Close is called
	end     context.CancelFunc
	closing sync.Once
	closed  chan struct{} // closed when Close has ended
	unsent  error         // what Close returns; set before closed is

	binding chan struct{} // capacity one; holds a token while a goroutine changes now
	now     atomic.Pointer[outlet]
	follow  sync.WaitGroup // goroutines that wait for the end of a fallback producer
}

// ProduceJSON lets a program publish items without their Go type.
//
// If the program also has a [Producer] of the stream on this node, whether from before or later, the items go through
// that, with its settings and keys. Otherwise this node becomes a producer, with the options. The items then have the
// type that the other producers have, or else the consumers. While no node is there that knows it, Send waits. If a
// consumer waits and no program says what the items are for half a second, they are JSON values of any kind;
// [WithCodec] sets another type for this case, for instance codec.JSON("postcard/1", "string") for text. A program that
// knows the type and comes later changes it.
//
// [WithKey] takes a func(json.RawMessage) string. Close the producer when done with it.
func ProduceJSON(net *mosaik.Network, name string, opts ...Option) (*JSONProducer, error) {
	s, err := collect(producing, true, append(opts[:len(opts):len(opts)], Named(name)))
	if err != nil {
		return nil, err
	}
	if s.codec == nil {
		s.codec = untyped
	}
	st, err := open[json.RawMessage](net, s)
	if err != nil {
		return nil, err
	}
	p := &JSONProducer{
		stream: st, cfg: sinkConfig(&st, s), assumed: newJSONType(st.codec), began: time.Now(),
		closed: make(chan struct{}), binding: make(chan struct{}, 1),
	}
	if p.key, err = keyOf[json.RawMessage](s); err != nil {
		return nil, err
	}
	p.cfg.Schema = wire.Schema{} // is found out
	p.cfg.Fallback = &engine.Fallback{Assume: p.assumed.Schema, Adopt: func(name, description string) (wire.Schema, error) {
		t, err := adopt(name, description)
		if err != nil {
			return wire.Schema{}, err
		}
		return t.Schema, nil
	}}
	p.life, p.end = context.WithCancel(context.Background())
	now, cancel := context.WithCancel(context.Background())
	cancel()
	// Announces the stream. If another producer of it is just being closed, the first item does.
	if _, err := p.outlet(now, nil); err != nil && !errors.Is(err, context.Canceled) {
		p.end()
		return nil, fmt.Errorf("streams: produce %q: %w", st.name, public(err))
	}
	return p, nil
}

// Send sends an item to all consumers, as [Producer.Send] does. It also waits until the type of the items is known. An
// [ErrEncode] says which field does not fit that type.
func (p *JSONProducer) Send(ctx context.Context, item json.RawMessage) error {
	return p.send(ctx, func(t *jsonType) ([]byte, error) { return t.encode(item) })
}

// SendText sends text as people type it. Where the items are strings, it is the item as it is. Where they are bytes, text
// that begins with neither a quote nor a bracket is these bytes. Where they are anything else, text that is no JSON, such
// as a word, a time or an address, is a JSON string, unless it begins with a quote, a bracket or a brace. All other text is
// JSON as for [JSONProducer.Send]. Only bytes keep a byte-order mark.
func (p *JSONProducer) SendText(ctx context.Context, text string) error {
	return p.send(ctx, func(t *jsonType) ([]byte, error) { return t.encodeText(text) })
}

func (p *JSONProducer) send(ctx context.Context, encode func(*jsonType) ([]byte, error)) (err error) {
	var in *tracing.Parent
	if p.tracer.Traces(ctx) {
		var end func(error)
		ctx, in, end = p.sending(ctx)
		defer func() { end(err) }()
	} else {
		in = p.tracer.Parent(ctx)
	}
	ctx, done := within(ctx, p.life)
	defer done()
	var o *outlet
	for {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		var err error
		if o, err = p.outlet(ctx, o); err != nil {
			return public(err)
		}
		// When the program opens or closes a producer of its own, the item goes to the next outlet.
		if err := o.send(ctx, in, encode); !errors.Is(err, engine.ErrClosed) && !sentinel.IsExactly(err, ErrClosed) {
			return public(err)
		}
	}
}

// outlet returns where items go now. It must be another outlet than over, which is closed.
func (p *JSONProducer) outlet(ctx context.Context, over *outlet) (*outlet, error) {
	if o := p.now.Load(); o != over {
		return o, nil
	}
	select {
	case p.binding <- struct{}{}: // whether ctx has ended or not
	default:
		select {
		case p.binding <- struct{}{}:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	defer func() { <-p.binding }()
	if p.life.Err() != nil {
		return nil, ErrClosed
	}
	if o := p.now.Load(); o != over {
		return o, nil
	}
	sink, owner, err := p.svc.Join(ctx, p.cfg)
	if err != nil {
		return nil, err
	}
	o := &outlet{sink: sink, key: p.key, assumed: p.assumed}
	o.program, _ = owner.(program)
	p.now.Store(o)
	if sink.IsFallback() {
		p.follow.Go(func() { // consumers of another type wait for the next one
			select {
			case <-sink.Stopped():
				p.outlet(p.life, o)
			case <-p.life.Done():
			}
		})
	}
	return o, nil
}

// When returns what can be waited for.
func (p *JSONProducer) When() *When { return &When{outlets{p}, p.life} }

// Status returns the state of the producer that the items go through: its consumers, who was refused lately, and why
// Send waits.
func (p *JSONProducer) Status() Status {
	o := p.now.Load()
	if o == nil {
		return Status{Name: p.name, Stream: p.id, Producer: true, Reason: "another producer of the stream on this node is being closed"}
	}
	s := producerStatus(p.svc, o.sink, p.name, p.began)
	if p.life.Err() != nil {
		s.Online, s.Reason = false, "it is closed"
	}
	return s
}

// Close ends the use of the stream. If the items went through a producer of the program, that is not affected. Otherwise
// Close does what [Producer.Close] does.
func (p *JSONProducer) Close() error {
	p.closing.Do(func() {
		p.end()
		p.binding <- struct{}{} // no outlet is opened from now on
		if o := p.now.Load(); o != nil && o.sink.IsFallback() {
			p.unsent = release(p.svc, o.sink)
		}
		<-p.binding
		p.follow.Wait()
		close(p.closed)
	})
	<-p.closed
	return p.unsent
}
