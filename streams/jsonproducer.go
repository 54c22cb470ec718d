package streams

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// JSONProducer publishes items that are given as JSON; see [ProduceJSON]. All methods are safe for concurrent use.
type JSONProducer struct {
	stream[json.RawMessage] // its codec applies if no program declares the item type
	cfg                     engine.SinkConfig
	defaultType             *jsonType
	key                     func(json.RawMessage) string // set by WithKey; nil if items have no keys
	started                 time.Time

	lifetime  context.Context // canceled when Close is called
	cancel    context.CancelFunc
	closeOnce chans.Once
	closeErr  error // result of Close

	bindLock chan struct{} // capacity 1; a cancelable lock that is held while current is replaced
	current  atomic.Pointer[jsonSink]
	watchers sync.WaitGroup // goroutines that wait for a fallback producer to stop
}

// ProduceJSON lets a program publish items without their Go type.
//
// If the program also opens a [Producer] of the stream on this node, before or after this call, the items go through
// that Producer and use its settings and keys. Otherwise this node becomes a producer with the given options. The items
// then have the type of the stream's other producers or, if there are none, the type of its consumers. Send blocks
// until the type is known.
//
// A field that an item omits is zero for typed consumers. A node without a Producer cannot encode the zero value of a
// type with binary methods. If its first item omits such a field, it declares these fields as pointers: [ConsumeJSON] then
// receives null for them, and a custom codec of a consumer must implement [codec.Resolver]. Otherwise all items need them.
//
// If a consumer is waiting and no program declares the type within half a second, the items are arbitrary JSON values.
// [WithCodec] sets a different type for this case, for example codec.JSON("postcard/1", "string") for text. If a
// program that knows the type joins later, the producer switches to that type.
//
// [WithKey] takes a func(json.RawMessage) string. The caller must close the producer.
func ProduceJSON(net *mosaik.Network, name string, opts ...Option) (*JSONProducer, error) {
	s, err := applyOptions(producing, true, append(opts[:len(opts):len(opts)], Named(name)))
	if err != nil {
		return nil, err
	}
	if s.codec == nil {
		s.codec = untypedCodec
	}
	st, err := openStream[json.RawMessage](net, s)
	if err != nil {
		return nil, err
	}
	p := &JSONProducer{
		stream: st, cfg: sinkConfig(&st, s), defaultType: newJSONType(st.codec), started: time.Now(),
		bindLock: make(chan struct{}, 1),
	}
	if p.key, err = keyOf[json.RawMessage](s); err != nil {
		return nil, err
	}
	p.cfg.Schema = wire.Schema{} // the engine discovers the schema
	p.cfg.Fallback = &engine.Fallback{Default: p.defaultType.Schema, Adopt: func(name, description string) (wire.Schema, error) {
		t, err := jsonTypeFor(name, description)
		if err != nil {
			return wire.Schema{}, err
		}
		return t.Schema, nil
	}}
	p.lifetime, p.cancel = context.WithCancel(context.Background())
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	// Announce the stream without blocking. If another producer of the stream is still closing, the first Send
	// announces it instead.
	if _, err := p.bind(canceled, nil); err != nil && !errors.Is(err, context.Canceled) {
		p.cancel()
		return nil, fmt.Errorf("streams: produce %q: %w", st.name, publicError(err))
	}
	return p, nil
}

// Send sends an item to all consumers, like [Producer.Send]. It also blocks until the item type is known. If the item
// does not match that type, the error wraps [ErrEncode] and names the field. If it is too large, the error wraps
// [ErrTooLarge] and gives the size. An item that is too large as JSON waits for the type for only two seconds.
func (p *JSONProducer) Send(ctx context.Context, item json.RawMessage) error {
	return p.send(ctx, func(t *jsonType) ([]byte, error) { return t.encode(item) })
}

// SendText sends an item that may lack JSON quotes, such as a line of user input. The conversion depends on the item
// type:
//
//   - For strings, text is the item itself.
//   - For byte slices, text is the item itself, unless it is null or starts with a quote or a bracket.
//   - For all other types, text that is not valid JSON, such as a word, a time or an address, is treated as a JSON
//     string, unless it starts with a quote, a bracket or a brace.
//
// Any other text is parsed as JSON, as in [JSONProducer.Send]. A byte order mark is removed unless the items are byte
// slices.
func (p *JSONProducer) SendText(ctx context.Context, text string) error {
	return p.send(ctx, func(t *jsonType) ([]byte, error) { return t.encodeText(text) })
}

func (p *JSONProducer) send(ctx context.Context, encode func(*jsonType) ([]byte, error)) (err error) {
	var parent *tracing.Parent
	if p.tracer.Traces(ctx) {
		var end func(error)
		ctx, parent, end = p.startSendSpan(ctx)
		defer func() { end(err) }()
	} else {
		parent = cmp.Or(tracing.Forwarded(ctx), p.tracer.Parent(ctx))
	}
	ctx, done := withLifetime(ctx, p.lifetime)
	defer done()
	var o *jsonSink
	for {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		var err error
		if o, err = p.bind(ctx, o); err != nil {
			return publicError(err)
		}
		// The sink is closed when the program opens or closes a typed producer. Retry with the next sink.
		if err := o.send(ctx, parent, encode); !errors.Is(err, engine.ErrClosed) && !sentinel.IsExactly(err, ErrClosed) {
			return publicError(err)
		}
	}
}

// bind returns the sink that items currently go to. If that is stale, a sink that the caller found closed, bind
// replaces it first.
func (p *JSONProducer) bind(ctx context.Context, stale *jsonSink) (*jsonSink, error) {
	if o := p.current.Load(); o != stale {
		return o, nil
	}
	select {
	case p.bindLock <- struct{}{}: // acquire a free lock even if ctx is done
	default:
		select {
		case p.bindLock <- struct{}{}:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	defer func() { <-p.bindLock }()
	if p.lifetime.Err() != nil {
		return nil, ErrClosed
	}
	if o := p.current.Load(); o != stale {
		return o, nil
	}
	sink, owner, err := p.svc.Join(ctx, p.cfg)
	if err != nil {
		return nil, err
	}
	o := &jsonSink{sink: sink, key: p.key, defaultType: p.defaultType}
	o.typed, _ = owner.(typedProducer)
	p.current.Store(o)
	if sink.IsFallback() {
		// Replace a fallback producer as soon as it stops, because consumers of another type wait for its successor.
		p.watchers.Go(func() {
			if chans.Wait(p.lifetime, sink.Stopped()) {
				p.bind(p.lifetime, o)
			}
		})
	}
	return o, nil
}

// When returns the conditions of the producer that a program can wait for.
func (p *JSONProducer) When() *When { return &When{jsonWatcher{p}, p.lifetime} }

// Status returns the state of the underlying producer: its consumers, the recently rejected peers, and why Send blocks.
func (p *JSONProducer) Status() Status {
	o := p.current.Load()
	if o == nil {
		return Status{Name: p.name, Stream: p.id, Producer: true, Reason: "another producer of the stream on this node is being closed"}
	}
	s := producerStatus(p.svc, o.sink, p.name, p.started)
	if p.lifetime.Err() != nil {
		s.Online, s.Reason = false, "it is closed"
	}
	return s
}

// Close releases the stream. If the items went through a [Producer] of the program, that Producer is not affected.
// Otherwise Close behaves like [Producer.Close].
func (p *JSONProducer) Close() error {
	p.closeOnce.Do(func() {
		p.cancel()
		p.bindLock <- struct{}{} // after this, bind cannot open another sink
		if o := p.current.Load(); o != nil && o.sink.IsFallback() {
			p.closeErr = releaseSink(p.svc, o.sink)
		}
		<-p.bindLock
		p.watchers.Wait()
	})
	return p.closeErr
}
