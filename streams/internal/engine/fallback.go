package engine

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A program can publish items without their Go type. They go through the producer that the program has, if there is one.
// Otherwise the node has a fallback producer: it finds out from the other ends what the items are, refuses consumers
// until then, and ends when the program opens a producer of its own.

// Fallback is what a fallback producer is made with.
type Fallback struct {
	// Adopt returns the schema for items of a type that another program has, given the name of its codec and the
	// description, or an error that says why items cannot be made of that type.
	Adopt func(codec, description string) (wire.Schema, error)
	// Assume is the type if no program says what the items are.
	Assume wire.Schema
}

// fallback is the state of a fallback producer.
type fallback struct {
	Fallback
	ctx     context.Context // ends when the producer takes no more items
	stop    context.CancelFunc
	unfit   chan struct{} // capacity one: a consumer was refused because of the type
	settled chan struct{} // closed when the type is known
	problem string        // guarded by the service's mutex: why a type that a program has named cannot be used
}

func newFallback(ctx context.Context, cfg *Fallback) *fallback {
	if cfg == nil {
		return nil
	}
	f := &fallback{Fallback: *cfg, unfit: make(chan struct{}, 1), settled: make(chan struct{})}
	f.ctx, f.stop = context.WithCancel(ctx)
	return f
}

// IsFallback reports whether the producer was made by [Service.Join].
func (s *Sink) IsFallback() bool { return s.fallback != nil }

// Stopped is closed when a fallback producer takes no more items.
func (s *Sink) Stopped() <-chan struct{} { return s.fallback.ctx.Done() }

// Type returns what the items are. It waits until a fallback producer knows that.
func (s *Sink) Type(ctx context.Context) (wire.Schema, error) {
	if f := s.fallback; f != nil {
		select {
		case <-f.settled:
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

// Join returns the producer of the stream on this node: that of the program, without a claim on it, or a fallback
// producer, which ReleaseSink gives back. It waits while a producer of the stream is being closed. The owner is that of
// Produce, nil for a fallback producer.
func (s *Service) Join(ctx context.Context, cfg SinkConfig) (sink *Sink, owner any, err error) {
	for {
		s.mu.Lock()
		k := s.sinks[cfg.Stream]
		switch {
		case s.closing:
			s.mu.Unlock()
			return nil, nil, ErrClosed
		case k == nil:
			sink, err = s.addSink(cfg, nil)
			return sink, nil, err
		case k.refs > 0:
			if k.IsFallback() {
				k.refs++
			}
			s.mu.Unlock()
			return k, k.owner, nil
		}
		s.mu.Unlock()
		select {
		case <-k.forgotten:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
}

// retire ends a fallback producer for all that use it, and waits for the end.
func (s *Service) retire(k *Sink) {
	s.mu.Lock()
	open := k.refs > 0
	k.refs = 0
	s.mu.Unlock()
	if open {
		ctx, cancel := context.WithTimeout(context.Background(), drainGrace)
		defer cancel()
		s.endSink(ctx, k)
	}
	<-k.forgotten
}

// settle finds out what the items of a fallback producer are, and sets that. It ends the producer if a consumer wants
// another type later, and either the type was assumed or no consumer is left.
func (s *Service) settle(k *Sink) {
	f := k.fallback
	schema, assumed := s.findType(k)
	if schema.Codec == "" {
		return // closed
	}
	s.inLoop(func() {
		s.mu.Lock()
		k.schema = schema
		s.mu.Unlock()
		close(f.settled)
		s.rt.Wake() // consumers that were refused are told
	})
	for {
		select {
		case <-f.unfit:
		case <-f.ctx.Done():
			return
		}
		if !pause(f.ctx, assumeAfter) { // a consumer that can convert the items is back by then
			return
		}
		if !assumed && len(k.Channels()) > 0 {
			continue
		}
		if said := s.askConsumers(k); said.schema.Codec != "" && said.schema != schema {
			s.retire(k)
			return
		}
	}
}

// assumeAfter is how long programs have to say what the items are while a consumer waits that takes any type.
const assumeAfter = 500 * time.Millisecond

// findType returns the type for the items of a fallback producer, and whether it is assumed. It returns none when the
// producer is closed.
func (s *Service) findType(k *Sink) (schema wire.Schema, assumed bool) {
	f := k.fallback
	changed, stop := s.disc.Watch()
	defer stop()
	var due time.Time // to assume the type; zero while nothing waits for it
	for f.ctx.Err() == nil {
		said := s.askProducers(k)
		if said.schema.Codec == "" {
			said = s.askConsumers(k).or(said)
		}
		if said.schema.Codec != "" {
			return said.schema, false
		}
		s.mu.Lock()
		f.problem = said.problem
		s.mu.Unlock()
		var again <-chan time.Time
		if said.any || k.online.Load() {
			if due.IsZero() {
				due = time.Now().Add(assumeAfter)
			}
			left := time.Until(due)
			if left <= 0 {
				return f.Assume, true
			}
			again = time.After(left)
		} else if said.silent {
			again = time.After(askAgain)
		}
		select {
		case <-f.unfit:
		case <-changed:
		case <-again:
		case <-f.ctx.Done():
		}
	}
	return wire.Schema{}, false
}

// misfit notes that a producer has refused a consumer because of the type of its items. The loop calls it.
func (s *Service) misfit(k *Sink, r *request) {
	if k.fallback == nil {
		return
	}
	if k.schema.Codec == "" {
		s.park(k, r, codeUnfit)
	}
	select {
	case k.fallback.unfit <- struct{}{}:
	default:
	}
}

// isSettled reports whether the type of the items is known.
func (s *Sink) isSettled() bool {
	if s.fallback == nil {
		return true
	}
	select {
	case <-s.fallback.settled:
		return true
	default:
		return false
	}
}

// unsettled returns why a fallback producer does not know the type of its items; empty when it does.
func (s *Sink) unsettled() string {
	if s.isSettled() {
		return ""
	}
	s.svc.mu.Lock()
	defer s.svc.mu.Unlock()
	if s.fallback.problem != "" {
		return s.fallback.problem
	}
	return "no program has declared the item type yet"
}

// pause waits, and reports false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
