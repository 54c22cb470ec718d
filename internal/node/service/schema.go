package service

import (
	"context"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// SchemaProtocol is a protocol with which a node requests the schema of a stream or function from a peer. The request is
// the id of the stream or function. The response is the encoded schema, or empty if the peer has no schema for the id.
// S is the type of a decoded schema.
type SchemaProtocol[S any] struct {
	// ID is the protocol id.
	ID string
	// MaxSize is the maximum size of a response, in bytes.
	MaxSize int
	// NotFound is the error that Request returns if the peer has no schema for the id.
	NotFound error
	// Lookup returns the schema that this node has for an id. It must be safe for concurrent use.
	Lookup func(id.ID) (S, bool)
	// Append appends the encoding of a schema to dst.
	Append func(schema *S, dst []byte) []byte
	// Decode decodes a response.
	Decode func(schema *S, body []byte) error
}

// Request returns the schema that peer has for key. If peer is the host's own id, it calls Lookup directly.
func (p SchemaProtocol[S]) Request(ctx context.Context, host transport.Host, peer id.PeerID, key id.ID) (S, error) {
	var schema S
	if peer == host.ID() {
		if local, ok := p.Lookup(key); ok {
			return local, nil
		}
		return schema, p.NotFound
	}
	body, err := transport.Request(ctx, host, peer, p.ID, key[:], p.MaxSize)
	if err != nil {
		return schema, err
	}
	if len(body) == 0 {
		return schema, p.NotFound
	}
	err = p.Decode(&schema, body)
	return schema, err
}

// Serve handles one incoming request and closes the stream.
func (p SchemaProtocol[S]) Serve(stream transport.Stream) {
	transport.Respond(stream, func(key id.ID) []byte {
		schema, ok := p.Lookup(key)
		if !ok {
			return nil
		}
		return p.Append(&schema, nil)
	})
}
