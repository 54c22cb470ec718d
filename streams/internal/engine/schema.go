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

// A consumer first asks for items of its own type. A producer of another type refuses that; then the consumer asks for
// the description of the producer's type, and if it can read that, subscribes again as a consumer of that type.

// ErrNoStream reports that a node neither produces nor consumes a stream.
var ErrNoStream = errors.New("the node neither produces nor consumes the stream")

// Schema asks a node what the items of a stream are: those of its producer, or of a consumer there if it has none.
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

// consumed returns the type that a consumer of this node has, that of one with a type of its own if there is one.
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

// learn asks a producer that has refused this consumer's type for its own, and has the consumer ask again if it can
// read that.
func (s *Service) learn(t *subscription) {
	if t.syncing {
		return
	}
	t.syncing = true
	s.rt.Tasks.Go(func() {
		schema, err := s.Schema(s.rt.Context(), t.peer, t.src.cfg.Stream)
		known := err == nil && schema.Codec != "" // one that has no name does not know its type yet
		var decoder any
		if known {
			decoder, err = t.src.cfg.Resolve(schema)
		}
		s.post(func() {
			t.syncing = false
			switch {
			case !known: // an older program, or the producer has ended; the refusal says enough
				s.log.Debug("cannot ask a producer for its type", "stream", t.src.cfg.Name, "peer", t.peer, "err", err)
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
