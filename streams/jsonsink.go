package streams

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// typedProducer is a [Producer] of any item type.
type typedProducer interface {
	// decode decodes an item of the described type; an empty description means the producer's type. The returned
	// function sends the item; it takes the buffer from Sink.Begin and the trace context, which may be nil.
	decode(item []byte, description string) (commit func(buf []byte, in *tracing.Parent) error, err error)
}

// jsonSink is the producer that a [JSONProducer] currently sends its items through.
type jsonSink struct {
	sink        *engine.Sink
	typed       typedProducer // nil for a fallback producer
	key         func(json.RawMessage) string
	defaultType *jsonType
	cachedType  atomic.Pointer[jsonType] // cached result of itemType; nil until the type is known
}

// itemType returns the type of the items. It blocks until the type is known.
func (s *jsonSink) itemType(ctx context.Context) (*jsonType, error) {
	if t := s.cachedType.Load(); t != nil {
		return t, nil
	}
	schema, err := s.sink.Type(ctx)
	if err != nil {
		return nil, err
	}
	t := s.defaultType
	if schema != t.Schema {
		if t, err = jsonTypeFor(schema.Codec, schema.Description); err != nil {
			return nil, fmt.Errorf("streams: cannot convert JSON to the item type of this node's producer: %w", err)
		}
	}
	t = &jsonType{Schema: t.Schema, codec: t.codec, optional: t.withOptionalFields()}
	s.cachedType.Store(t)
	return t, nil
}

// oversizedTypeWait is how long an item that is too large for the default type waits for another type, in which it may be smaller.
// It allows for the discovery of the nodes that already use the stream.
const oversizedTypeWait = 2 * time.Second

// awaitType is itemType for an item that encode encodes. It rejects an item that is too large for the default type instead of waiting for
// a consumer that may never come.
func (s *jsonSink) awaitType(ctx context.Context, encode func(*jsonType) ([]byte, error)) (*jsonType, error) {
	if t := s.cachedType.Load(); t != nil {
		return t, nil
	}
	brief, cancel := context.WithTimeout(ctx, oversizedTypeWait)
	defer cancel()
	if t, err := s.itemType(brief); err == nil || brief.Err() == nil || ctx.Err() != nil {
		return t, err
	}
	if item, err := encode(s.defaultType); err == nil && len(item) > MaxItemBytes {
		return nil, fmt.Errorf("%w: it has %d bytes while the stream has no item type; if it is smaller in a consumer's type, start that consumer first",
			ErrTooLarge, len(item))
	}
	return s.itemType(ctx)
}

// send encodes an item with encode and sends it with the trace context parent, which may be nil. If the producer is
// closed, it returns ErrClosed or engine.ErrClosed.
func (s *jsonSink) send(ctx context.Context, parent *tracing.Parent, encode func(*jsonType) ([]byte, error)) error {
	t, err := s.awaitType(ctx, encode)
	if err != nil {
		return err
	}
	item, err := encode(t)
	description, exactErr := "", err
	if err != nil && t.optional != nil { // the item may omit a field whose zero value only the Go type can supply
		description = t.optional.Description
		item, err = encode(t.optional)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrEncode, err)
	}
	if len(item) > MaxItemBytes {
		return fmt.Errorf("%w: it has %d bytes", ErrTooLarge, len(item))
	}
	if exactErr != nil && s.typed == nil { // only now, because some consumers cannot convert types
		return cmp.Or(s.sink.Retype(ctx, t.optional.Schema), fmt.Errorf("%w: %w; set it, or make the field a pointer", ErrEncode, exactErr))
	}
	commit, err := s.decode(t, item, description)
	if exactErr != nil && errors.Is(err, codec.ErrIncompatible) {
		err = fmt.Errorf("%w; the producer's codec cannot supply its zero value, so make the field a pointer", exactErr)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrEncode, err)
	}
	buf, err := s.sink.Begin(ctx, true)
	if err != nil {
		return err
	}
	return commit(buf, parent)
}

// decode is like typedProducer.decode, but also works for a fallback producer.
func (s *jsonSink) decode(t *jsonType, item []byte, description string) (commit func(buf []byte, parent *tracing.Parent) error, err error) {
	if s.typed != nil {
		return s.typed.decode(item, description)
	}
	key := ""
	if s.key != nil {
		var text json.RawMessage
		if err := t.codec.Decode(item, &text); err != nil {
			return nil, err
		}
		key = s.key(text)
	}
	return func(buf []byte, parent *tracing.Parent) error {
		return s.sink.Commit(append(buf, item...), key, parent)
	}, nil
}

// jsonWatcher implements watchable for a [JSONProducer], whose sink can be replaced during a wait.
type jsonWatcher struct{ *JSONProducer }

// WaitOnline implements watchable.
func (w jsonWatcher) WaitOnline(ctx context.Context, want bool) error {
	return w.wait(ctx, func(o *jsonSink) error {
		if want { // items can be sent only once their type is known
			if _, err := o.sink.Type(ctx); err != nil {
				return err
			}
		}
		return o.sink.WaitOnline(ctx, want)
	})
}

// WaitPeers implements watchable.
func (w jsonWatcher) WaitPeers(ctx context.Context, ok func([]discovery.PeerInfo) bool) error {
	return w.wait(ctx, func(o *jsonSink) error { return o.sink.WaitPeers(ctx, ok) })
}

// Peers implements watchable.
func (w jsonWatcher) Peers() []discovery.PeerInfo {
	if o := w.current.Load(); o != nil {
		return o.sink.Peers()
	}
	return nil
}

// wait calls fn with the current sink. If the sink is closed during the call, wait calls fn again with the next sink.
func (w jsonWatcher) wait(ctx context.Context, fn func(*jsonSink) error) error {
	var o *jsonSink
	for {
		var err error
		if o, err = w.bind(ctx, o); err != nil {
			return err
		}
		if err := fn(o); !errors.Is(err, engine.ErrClosed) {
			return err
		}
	}
}
