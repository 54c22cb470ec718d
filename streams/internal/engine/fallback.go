package engine

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A program can publish items without their Go type. If the program has a typed producer of the stream, the items go
// through that producer. Otherwise the node runs a fallback producer, which discovers the item type from other
// producers and consumers. A fallback producer rejects consumers until it knows the type, and stops when the program
// opens a typed producer.

// Fallback configures a fallback producer.
type Fallback struct {
	// Adopt returns the schema to use for another program's codec name and type description. It returns an error if
	// items of that type cannot be produced.
	Adopt func(codec, description string) (wire.Schema, error)
	// Default is the schema to use if no program declares the item type.
	Default wire.Schema
}

// fallback is the state of a fallback producer.
type fallback struct {
	Fallback
	ctx       context.Context // canceled when the producer stops accepting items
	stop      context.CancelFunc
	mismatch  chan struct{}    // capacity 1; signals that a consumer was rejected because of its type
	retype    chan wire.Schema // passes the argument of Retype to runFallback
	typeKnown chan struct{}    // closed when the item type is known
	hasSent   bool             // guarded by the sink's mu
	problem   string           // why a declared type cannot be used; guarded by the service's mutex
}

func newFallback(ctx context.Context, cfg *Fallback) *fallback {
	if cfg == nil {
		return nil
	}
	f := &fallback{Fallback: *cfg, mismatch: make(chan struct{}, 1), retype: make(chan wire.Schema), typeKnown: make(chan struct{})}
	f.ctx, f.stop = context.WithCancel(ctx)
	return f
}

// IsFallback reports whether the producer was created by [Service.Join].
func (s *Sink) IsFallback() bool { return s.fallback != nil }

// Stopped returns a channel that is closed when a fallback producer stops accepting items.
func (s *Sink) Stopped() <-chan struct{} { return s.fallback.ctx.Done() }

// Type returns the schema of the items. For a fallback producer, it blocks until the schema is known.
func (s *Sink) Type(ctx context.Context) (wire.Schema, error) {
	if f := s.fallback; f != nil {
		select {
		case <-f.typeKnown:
		case <-f.ctx.Done():
			return wire.Schema{}, ErrClosed
		case <-ctx.Done():
			return wire.Schema{}, context.Cause(ctx)
		}
	}
	s.svc.mu.Lock()
	defer s.svc.mu.Unlock()
	return s.schema, nil
}

// Retype replaces a fallback producer with one that has the given schema. It returns ErrClosed once the producer has stopped, or the
// cause of ctx. It returns nil and does nothing if the producer has sent items, because consumers could lose them.
func (s *Sink) Retype(ctx context.Context, schema wire.Schema) error {
	s.mu.Lock()
	hasSent := s.fallback.hasSent
	s.mu.Unlock()
	for !hasSent {
		select {
		case s.fallback.retype <- schema:
		case <-s.Stopped():
			return ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Join returns this node's producer of a stream. If the program has a typed producer, Join returns it with its owner
// and does not take a reference. Otherwise Join returns a fallback producer with a nil owner, and the caller must
// release it with ReleaseSink. Join blocks while a producer of the stream is closing.
func (s *Service) Join(ctx context.Context, cfg SinkConfig) (result *Sink, owner any, err error) {
	for {
		s.mu.Lock()
		sink := s.sinks[cfg.Stream]
		switch {
		case s.closing:
			s.mu.Unlock()
			return nil, nil, ErrClosed
		case sink == nil:
			result, err = s.addSink(cfg, nil)
			return result, nil, err
		case sink.refs > 0:
			if sink.IsFallback() {
				sink.refs++
			}
			s.mu.Unlock()
			return sink, sink.owner, nil
		}
		s.mu.Unlock()
		if !chans.Wait(ctx, sink.removed) {
			return nil, nil, context.Cause(ctx)
		}
	}
}

// stopFallback closes a fallback producer regardless of its references, and waits until it is removed. Unless linger is set, it does not
// wait for consumers that have yet to subscribe.
func (s *Service) stopFallback(sink *Sink, linger bool) {
	s.mu.Lock()
	open := sink.refs > 0
	sink.refs = 0
	s.mu.Unlock()
	if open {
		if !linger {
			sink.startup.cancel() // senders and consumers are waiting for the successor
		}
		ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
		defer cancel()
		s.closeSink(ctx, sink)
	}
	<-sink.removed
}

// runFallback discovers and sets the item type of a fallback producer. If a consumer later wants a different type,
// runFallback stops the producer, provided that it uses the default type or has no consumers left.
func (s *Service) runFallback(sink *Sink) {
	f := sink.fallback
	s.mu.Lock()
	schema, isDefault := s.retyped[sink.cfg.Stream], false
	delete(s.retyped, sink.cfg.Stream)
	s.mu.Unlock()
	if schema.Codec == "" {
		schema, isDefault = s.findType(sink)
	}
	if schema.Codec == "" {
		return // the producer was closed
	}
	s.runInLoop(func() {
		s.mu.Lock()
		sink.schema = schema
		s.mu.Unlock()
		close(f.typeKnown)
		s.rt.Wake() // notifies the rejected consumers
	})
	for {
		select {
		case <-f.mismatch:
		case next := <-f.retype:
			s.mu.Lock()
			s.retyped[sink.cfg.Stream] = next
			s.mu.Unlock()
			s.stopFallback(sink, true) // a concurrent Send may have succeeded
			return
		case <-f.ctx.Done():
			return
		}
		// Give a consumer that can convert the items time to resubscribe.
		if !backoff.Sleep(f.ctx, defaultTypeDelay+s.networkAllowance()) {
			return
		}
		if !isDefault && len(sink.Channels()) > 0 {
			continue
		}
		if survey := s.surveyConsumers(sink); survey.schema.Codec != "" && survey.schema != schema {
			s.stopFallback(sink, false)
			return
		}
	}
}

// defaultTypeDelay is how long a fallback producer with a waiting consumer waits for a declared type before it uses the
// default type.
const defaultTypeDelay = 500 * time.Millisecond

// findType returns the item type for a fallback producer, and whether that is the default type. It returns the zero
// schema if the producer is closed first.
func (s *Service) findType(sink *Sink) (schema wire.Schema, isDefault bool) {
	f := sink.fallback
	changed, stop := s.disc.Watch()
	defer stop()
	var due time.Time // when to use the default type; zero while no consumer is waiting
	for f.ctx.Err() == nil {
		survey := s.surveyProducers(sink)
		if survey.schema.Codec == "" {
			survey = s.surveyConsumers(sink).merge(survey)
		}
		if survey.schema.Codec != "" {
			return survey.schema, false
		}
		s.mu.Lock()
		f.problem = survey.problem
		s.mu.Unlock()
		var retry <-chan time.Time
		if survey.acceptsAny || sink.online.Load() {
			if due.IsZero() {
				due = time.Now().Add(defaultTypeDelay + s.networkAllowance())
			}
			left := time.Until(due)
			if left <= 0 {
				return f.Default, true
			}
			retry = time.After(left)
		} else if survey.noResponse {
			retry = time.After(surveyRetryDelay)
		}
		select {
		case <-f.mismatch:
		case <-changed:
		case <-retry:
		case <-f.ctx.Done():
		}
	}
	return wire.Schema{}, false
}

// handleSchemaMismatch notifies a fallback producer that it has rejected a consumer because of its type. It runs in the
// loop.
func (s *Service) handleSchemaMismatch(sink *Sink, r *request) {
	if sink.fallback == nil {
		return
	}
	if sink.schema.Codec == "" {
		sink.recordContact()
		s.park(sink, r, codeSchemaMismatch)
	}
	chans.Signal(sink.fallback.mismatch)
}

// typeKnown reports whether the item type is known.
func (s *Sink) typeKnown() bool { return s.fallback == nil || chans.Ready(s.fallback.typeKnown) }

// typeUnknownReason returns why a fallback producer does not know its item type, or the empty string if it does.
func (s *Sink) typeUnknownReason() string {
	if s.typeKnown() {
		return ""
	}
	s.svc.mu.Lock()
	defer s.svc.mu.Unlock()
	if s.fallback.problem != "" {
		return s.fallback.problem
	}
	return "no program has declared the item type yet"
}
