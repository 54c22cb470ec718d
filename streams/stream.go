package streams

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// stream holds the fields that producers and consumers have in common.
type stream[T any] struct {
	svc    *engine.Service
	tracer *tracing.Tracer
	name   string
	label  string // display name; for an item type, it omits the package path
	id     id.ID
	codec  codec.Codec[T]
}

// openStream determines the name and codec of a stream, and attaches the streams service to the node.
func openStream[T any](net *mosaik.Network, s *settings) (stream[T], error) {
	var out stream[T]
	if net == nil {
		return out, errors.New("streams: the network is nil")
	}
	out.name = input.Text(s.name)
	out.label = names.Clean(out.name)
	if out.name == "" {
		t := reflect.TypeFor[T]()
		out.name, out.label = typeName(t), names.Clean(t.String())
	}
	out.id = id.Of(out.name)
	var err error
	switch c := s.codec.(type) {
	case nil:
		out.codec, err = codec.For[T]()
	case codec.Codec[T]:
		out.codec = c
	default:
		err = fmt.Errorf("%w: WithCodec has a %T, items are %v", ErrTypeMismatch, c, reflect.TypeFor[T]())
	}
	if err != nil {
		return out, fmt.Errorf("streams: items of type %v: %w", reflect.TypeFor[T](), err)
	}
	out.tracer = node.Of(net).Tracer
	out.svc, err = node.Attach(node.Of(net), "streams", engine.Start)
	if err != nil {
		return out, fmt.Errorf("streams: open %q: %w", out.name, publicError(err))
	}
	return out, nil
}

// schema returns the description of the item type that is sent to peers.
func (s *stream[T]) schema() wire.Schema {
	return wire.Schema{Codec: s.codec.Name(), Fingerprint: s.codec.Fingerprint(), Description: codec.Description(s.codec)}
}

// resolve returns a decoder for the items of a producer with a different type or codec. It returns nil if the stream's
// codec can decode them directly.
func (s *stream[T]) resolve(of wire.Schema) (any, error) {
	if r, ok := s.codec.(codec.FormatResolver[T]); ok {
		return r.ResolveFormat(of.Codec, of.Description)
	}
	switch {
	case of.Codec != s.codec.Name():
		return nil, fmt.Errorf("the producer uses the codec %s, but the consumer uses %s; both need the same WithCodec and codec.Register",
			of.Codec, s.codec.Name())
	case of.Fingerprint == s.codec.Fingerprint():
		return nil, nil
	}
	d, err := codec.Resolve(s.codec, of.Description)
	if err != nil {
		return nil, err
	}
	return d, codec.CheckRenames(of.Description, codec.Description(s.codec))
}

// SchemaOf requests the item type of a stream from a node. The node reports the type of its producer or, if it has no
// producer, the type of a consumer. SchemaOf returns the name of the codec and the description of the type; see
// [codec.JSON]. Both are empty if the node does not know the type, as with [ConsumeJSON]. SchemaOf is intended for
// tools that do not have the Go type.
func SchemaOf(ctx context.Context, net *mosaik.Network, peer PeerID, stream string) (codecName, description string, err error) {
	svc, err := node.Attach(node.Of(net), "streams", engine.Start)
	if err != nil {
		return "", "", fmt.Errorf("streams: %w", publicError(err))
	}
	schema, err := svc.Schema(ctx, peer, id.Of(input.Text(stream)))
	if err != nil {
		return "", "", fmt.Errorf("streams: ask %s for the type of %q: %w", net.Discovery().Describe(peer), stream, err)
	}
	if schema == wire.AnyType {
		return "", "", nil
	}
	return schema.Codec, schema.Description, nil
}

// typeName returns the name of a type with its package path.
func typeName(t reflect.Type) string {
	if t.Name() != "" && t.PkgPath() != "" {
		return t.PkgPath() + "." + t.Name()
	}
	return t.String()
}
