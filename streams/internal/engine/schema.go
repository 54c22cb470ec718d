package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/node/service"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A consumer first subscribes with its own schema. If the producer rejects that schema, the consumer requests the
// producer's schema. If it can convert such items, it subscribes again with the producer's schema.

// ErrNoStream reports that a node neither produces nor consumes a stream.
var ErrNoStream = errors.New("the node neither produces nor consumes the stream")

// Schema requests the item type of a stream from a node. The node reports the type of its producer or, if it has no
// producer, the type of a consumer.
func (s *Service) Schema(ctx context.Context, peer id.PeerID, stream id.ID) (wire.Schema, error) {
	return s.schemaProtocol().Request(ctx, s.host, peer, stream)
}

func (s *Service) schemaProtocol() service.SchemaProtocol[wire.Schema] {
	return service.SchemaProtocol[wire.Schema]{
		ID:       wire.SchemaProtocol,
		MaxSize:  wire.MaxSchema,
		NotFound: ErrNoStream,
		Lookup:   s.localSchema,
		Append:   (*wire.Schema).Append,
		Decode:   (*wire.Schema).Decode,
	}
}

func (s *Service) localSchema(stream id.ID) (wire.Schema, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sink := s.sinks[stream]; sink != nil && sink.accepting() {
		return sink.schema, true
	}
	return s.consumerSchemaLocked(stream)
}

// consumerSchema returns the schema of a consumer of the stream on this node. It prefers a typed consumer to a consumer
// that accepts any type.
func (s *Service) consumerSchema(stream id.ID) (wire.Schema, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.consumerSchemaLocked(stream)
}

func (s *Service) consumerSchemaLocked(stream id.ID) (schema wire.Schema, ok bool) {
	for src := range s.sources {
		if src.cfg.Stream != stream {
			continue
		}
		if !src.cfg.Any {
			return src.cfg.Schema, true
		}
		schema, ok = wire.AnyType, true
	}
	return schema, ok
}

// resolveSchema requests the schema of a producer that has rejected the consumer's schema. If the consumer can convert
// the items, resolveSchema schedules another attempt.
func (s *Service) resolveSchema(sub *subscription) {
	if sub.syncing {
		return
	}
	sub.syncing = true
	s.rt.Tasks.Go(func() {
		schema, err := s.Schema(s.rt.Context(), sub.peer, sub.src.cfg.Stream)
		known := err == nil && schema.Codec != "" // an empty codec means that the producer does not know its type yet
		var decoder any
		if known {
			decoder, err = sub.src.cfg.Resolve(schema)
		}
		s.post(func() {
			sub.syncing = false
			switch {
			case !known: // the peer is unreachable, or the producer has stopped; keep the original refusal
				s.log.Debug("cannot get the item type from a producer", "stream", sub.src.cfg.Name, "peer", sub.peer, "err", err)
			case err != nil:
				sub.incompatible, sub.responded = true, true
				detail := names.Line(fmt.Sprintf("this program cannot read the producer's type: %v", err), wire.MaxDetail)
				if sub.retry.last.Detail != detail {
					s.log.Warn("no items from a producer", "stream", sub.src.cfg.Name, "peer", sub.peer, "reason", detail)
				}
				sub.retry.last.Detail, sub.retry.last.Remote = detail, false
			case schema != sub.schema:
				sub.schema, sub.decoder = schema, decoder
				sub.retry.reset()
				sub.triggerRetry(time.Now())
			}
			s.rt.Wake()
		})
	})
}
