package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/service"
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
		Lookup:   s.schemaHere,
		Append:   (*wire.Schema).Append,
		Decode:   (*wire.Schema).Decode,
	}
}

func (s *Service) schemaHere(stream id.ID) (wire.Schema, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.sinks[stream]; k != nil && k.refs > 0 {
		return k.schema, true
	}
	return s.consumedLocked(stream)
}

// consumerSchema returns the schema of a consumer of the stream on this node. It prefers a typed consumer to a consumer
// that accepts any type.
func (s *Service) consumed(stream id.ID) (wire.Schema, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.consumedLocked(stream)
}

func (s *Service) consumedLocked(stream id.ID) (schema wire.Schema, ok bool) {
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
func (s *Service) learn(t *subscription) {
	if t.syncing {
		return
	}
	t.syncing = true
	s.rt.Tasks.Go(func() {
		schema, err := s.Schema(s.rt.Context(), t.peer, t.src.cfg.Stream)
		known := err == nil && schema.Codec != "" // an empty codec means that the producer does not know its type yet
		var decoder any
		if known {
			decoder, err = t.src.cfg.Resolve(schema)
		}
		s.post(func() {
			t.syncing = false
			switch {
			case !known: // the peer runs an older release, or the producer has stopped; keep the original refusal
				s.log.Debug("cannot get the item type from a producer", "stream", t.src.cfg.Name, "peer", t.peer, "err", err)
			case err != nil:
				detail := names.Line(fmt.Sprintf("this program cannot read the producer's type: %v", err), wire.MaxDetail)
				if t.attempts.last.Detail != detail {
					s.log.Warn("no items from a producer", "stream", t.src.cfg.Name, "peer", t.peer, "reason", detail)
				}
				t.attempts.last.Detail, t.attempts.last.Remote = detail, false
			case schema != t.schema:
				t.schema, t.decoder = schema, decoder
				t.attempts.settled()
				t.prompt(time.Now())
			}
			s.rt.Wake()
		})
	})
}
