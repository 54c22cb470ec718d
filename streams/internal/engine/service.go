// Package engine transports the encoded items of streams between the nodes of a network. Package streams adds types.
//
// On each node, a [Service] holds the producers ([Sink]) and the consumers ([Source]). A single goroutine, the loop,
// decides which consumer is subscribed to which producer. It reconciles the subscriptions with the catalog, the
// requests of peers and the calls of the program.
//
// Items do not pass through the loop. A sink's fan-out goroutine adds them to the queue of each subscription
// (producerSide), the link's writer sends them to the consumer's node, and the link's reader there adds them to the
// source.
package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/service"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// reconcileInterval is the maximum time between two passes of the loop while there are subscriptions. Periodic passes
// are needed because round-trip times change without notification, and idle links need keepalives.
const reconcileInterval = time.Second

// Service manages all producers and consumers of one node.
type Service struct {
	node    *node.Node
	disc    *discovery.Discovery
	host    transport.Host
	self    id.PeerID
	log     *slog.Logger
	metrics *metrics

	rt service.Runtime

	postMu sync.Mutex
	posted []func() // functions for the loop to run; guarded by postMu

	// The following fields are owned by the loop.
	lastLocalChannel uint32     // number of the most recent local channel
	pendingRequests  []*request // requests that are waiting for ticket checks
	refusals         map[refusalKey]*Refusal
	reasonRequests   map[refusalKey]bool // requests in flight; see recordDenial
	passNumber       uint64
	lastPass         time.Time

	mu      sync.Mutex // guards all following fields
	sinks   map[id.ID]*Sink
	retyped map[id.ID]wire.Schema // type of the next fallback producer of a stream; see Sink.Retype
	sources map[*Source]struct{}
	links   peerlink.Table[*client]
	served  peerlink.Incoming // links from consumers' nodes
	closing bool
	drained bool // the producers have shut down, and the links are being closed
}

// Start starts the service of a node. It is called by node.Attach.
func Start(n *node.Node) (*Service, error) {
	m, err := newMetrics(n.Metrics, metric.Label(n.NetworkName, n.Network))
	if err != nil {
		return nil, fmt.Errorf("streams: %w", err)
	}
	s := &Service{
		node: n, disc: n.Disc, host: n.Host, self: n.ID(), log: n.Logger,
		metrics:        m,
		sinks:          make(map[id.ID]*Sink),
		retyped:        make(map[id.ID]wire.Schema),
		sources:        make(map[*Source]struct{}),
		refusals:       make(map[refusalKey]*Refusal),
		reasonRequests: make(map[refusalKey]bool),
	}
	s.rt.Init(n)
	s.links = s.openLinks()
	s.rt.Start(service.Handlers{
		wire.Protocol:        s.serve,
		wire.SchemaProtocol:  s.schemaProtocol().Serve,
		wire.DeniedProtocol:  s.serveDenied,
		wire.WaitingProtocol: s.serveWaiting,
	}, s.reconcile)
	return s, nil
}

// post schedules fn to run in the loop. The queue is not limited, but peers can cause only a bounded number of posts:
// the bound follows from the subscriptions in both directions and from the number of links. fn is not run once the
// service has stopped.
func (s *Service) post(fn func()) {
	s.postMu.Lock()
	s.posted = append(s.posted, fn)
	s.postMu.Unlock()
	s.rt.Wake()
}

// runInLoop runs fn in the loop and waits for it to return. If the loop has exited, fn may not run. fn never runs after
// runInLoop has returned, so it may write the caller's variables.
func (s *Service) runInLoop(fn func()) {
	var once sync.Once
	done := make(chan struct{})
	s.post(func() {
		once.Do(fn)
		close(done)
	})
	select {
	case <-done:
	case <-s.rt.LoopDone():
		// stop runs the functions that are still posted. This call waits for fn if it is running, and prevents it otherwise.
		once.Do(func() {})
	}
}

// reconcile is one pass of the loop. It runs the posted functions, and opens and closes subscriptions and links to
// match the catalog. It returns the time of the next pass, or the zero time if only an event requires another pass.
func (s *Service) reconcile() time.Time {
	s.runPosted() // functions that are posted from here on run in the next pass
	catalog := s.disc.Catalog()
	s.passNumber++
	plan := pass{now: time.Now(), number: s.passNumber}
	plan.late = plan.now.Sub(s.lastPass) > 2*reconcileInterval
	s.lastPass = plan.now
	sinks, sources := s.snapshot()
	for _, sink := range sinks {
		sink.update(catalog)
		s.reconcileSink(sink, catalog, &plan)
	}
	s.processPendingRequests(catalog)
	for _, src := range sources {
		src.update(catalog)
		s.reconcileSource(src, catalog, &plan)
	}
	s.maintainLinks(&plan)
	for _, sink := range sinks {
		sink.refresh()
	}
	for _, src := range sources {
		src.refresh()
	}
	return plan.next
}

// runPosted runs the functions that have been posted so far, and reports whether there were any.
func (s *Service) runPosted() bool {
	s.postMu.Lock()
	fns := s.posted
	s.posted = nil
	s.postMu.Unlock()
	for _, fn := range fns {
		fn()
	}
	return len(fns) > 0
}

// pass holds the state of one pass of the loop, including the time of the next pass.
type pass struct {
	now, next time.Time
	late      bool // the pass is overdue, because the process or the loop was stalled
	number    uint64
}

// wakeAt schedules the next pass for t at the latest. It ignores the zero time.
func (p *pass) wakeAt(t time.Time) { p.next = backoff.Earlier(p.next, t) }

// wakeSoon schedules the next pass within reconcileInterval.
func (p *pass) wakeSoon() { p.wakeAt(p.now.Add(reconcileInterval)) }

// snapshot returns the current producers and consumers.
func (s *Service) snapshot() (sinks []*Sink, sources []*Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.sinks)), slices.Collect(maps.Keys(s.sources))
}

// Produce returns this node's producer of a stream, and whether it already existed. If there is no producer, Produce
// creates one, calls owner to create the typed layer's state for it, and announces the stream. A fallback producer is
// stopped and replaced. The caller must call ReleaseSink once for each successful call.
func (s *Service) Produce(cfg SinkConfig, owner func(*Sink) any) (result *Sink, shared any, existed bool, err error) {
	for {
		s.mu.Lock()
		sink := s.sinks[cfg.Stream]
		switch {
		case s.closing:
			s.mu.Unlock()
			return nil, nil, false, ErrClosed
		case sink == nil:
			result, err = s.addSink(cfg, owner)
			if err != nil {
				return nil, nil, false, err
			}
			return result, result.owner, false, nil
		case sink.IsFallback():
			s.mu.Unlock()
			s.stopFallback(sink, false)
		case sink.refs == 0:
			s.mu.Unlock()
			return nil, nil, false, fmt.Errorf("the producer is being closed: %w", ErrClosed)
		default:
			sink.refs++
			s.mu.Unlock()
			return sink, sink.owner, true, nil
		}
	}
}

// addSink creates a producer and announces the stream. The caller must hold s.mu, which addSink releases.
func (s *Service) addSink(cfg SinkConfig, owner func(*Sink) any) (*Sink, error) {
	sink := newSink(s, cfg)
	sink.refs = 1
	if sink.IsFallback() {
		s.rt.Tasks.Go(func() { s.runFallback(sink) })
	} else {
		sink.owner = owner(sink)
	}
	s.sinks[cfg.Stream] = sink
	s.mu.Unlock()
	s.metrics.producers.Inc()
	if err := s.node.Agent.AddStream(cfg.Stream, cfg.Name); err != nil {
		s.ReleaseSink(context.Background(), sink)
		return nil, fmt.Errorf("add stream %s to the peer entry: %w", cfg.Name, err)
	}
	s.rt.Wake()
	return sink, nil
}

// Names returns the table of peer names.
func (s *Service) Names() *names.Table { return s.node.Names }

// Borrow returns this node's producer of a stream and its owner, without taking a reference. The owner of a fallback
// producer is nil. The result is false if there is no producer.
func (s *Service) Borrow(stream id.ID) (*Sink, any, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sink := s.sinks[stream]
	if sink == nil || sink.refs == 0 {
		return nil, nil, false
	}
	return sink, sink.owner, true
}

// ReleaseSink releases a reference from Produce or Join. Releasing the last reference shuts down the producer within
// ctx and withdraws the stream. The result is the number of lost items; see Sink.shutdown.
func (s *Service) ReleaseSink(ctx context.Context, sink *Sink) (lost uint64) {
	s.mu.Lock()
	if s.sinks[sink.cfg.Stream] != sink || sink.refs == 0 {
		s.mu.Unlock()
		return 0
	}
	sink.refs--
	last := sink.refs == 0
	s.mu.Unlock()
	if !last {
		return 0
	}
	return s.closeSink(ctx, sink)
}

// closeSink shuts down and removes a producer that has no references left.
func (s *Service) closeSink(ctx context.Context, sink *Sink) (lost uint64) {
	lost = sink.shutdown(ctx)
	if err := s.node.Agent.RemoveStreams(sink.cfg.Stream); err != nil && !errors.Is(err, discovery.ErrClosed) {
		s.log.Warn("cannot withdraw a stream from the peer entry", "stream", sink.cfg.Name, "err", err)
	}
	s.removeSink(sink)
	return lost
}

// sinkOf returns this node's producer of a stream, even if it is closing, or nil.
func (s *Service) sinkOf(stream id.ID) *Sink {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sinks[stream]
}

// acceptingSink returns this node's producer of a stream if it accepts subscriptions, or nil.
func (s *Service) acceptingSink(stream id.ID) *Sink {
	if sink := s.sinkOf(stream); sink != nil && sink.accepting() {
		return sink
	}
	return nil
}

func (s *Service) removeSink(sink *Sink) {
	s.mu.Lock()
	exists := s.sinks[sink.cfg.Stream] == sink
	if exists {
		delete(s.sinks, sink.cfg.Stream)
	}
	s.mu.Unlock()
	s.metrics.sinks.Remove(sink.metrics)
	if exists { // the producer's last Close can race with the Close of the service
		s.metrics.producers.Dec()
		close(sink.removed)
		s.rt.Wake()
	}
}

// Consume adds a consumer. The caller must release it with ReleaseSource.
func (s *Service) Consume(cfg SourceConfig) (*Source, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return nil, ErrClosed
	}
	src := newSource(s, cfg)
	s.sources[src] = struct{}{}
	s.rt.Wake()
	return src, nil
}

// ReleaseSource closes a consumer and discards its buffered items. It blocks until the subscriptions are canceled.
func (s *Service) ReleaseSource(src *Source) {
	s.mu.Lock()
	_, exists := s.sources[src]
	delete(s.sources, src)
	s.mu.Unlock()
	src.stop(true)
	s.metrics.sources.Remove(src.metrics)
	if exists {
		s.runInLoop(func() { s.unsubscribeAll(src, link.CodeSuccess) })
	}
}

// Close shuts down all streams gracefully within ctx, and waits for all goroutines of the service. It returns
// node.ErrUnsent if a producer under Block or KeepLatest has lost items.
func (s *Service) Close(ctx context.Context) error {
	sinks, sources := s.markClosing()
	var wg sync.WaitGroup
	errs := make([]error, len(sinks))
	for i, sink := range sinks {
		wg.Go(func() {
			lost := sink.shutdown(ctx)
			if lost > 0 {
				errs[i] = fmt.Errorf("%w: %d of %q, summed over all consumers", node.ErrUnsent, lost, sink.cfg.Name)
			}
			s.removeSink(sink)
		})
	}
	wg.Wait()
	s.runInLoop(func() {
		for _, src := range sources {
			s.unsubscribeAll(src, link.CodeShutdown)
		}
	})
	s.mu.Lock()
	s.drained = true
	for _, l := range s.served.All() {
		wg.Go(func() { l.Close() })
	}
	s.mu.Unlock()
	s.links.Close(true)
	wg.Wait()
	s.stop(sources)
	return errors.Join(errs...)
}

// Kill stops the service immediately. The host, and with it all links, must already be closed.
func (s *Service) Kill() {
	sinks, sources := s.markClosing()
	s.rt.Cancel()
	s.links.Close(false)
	for _, sink := range sinks {
		sink.kill()
		s.removeSink(sink)
	}
	s.stop(sources)
}

// markClosing prevents new producers and consumers, and returns the existing ones.
func (s *Service) markClosing() (sinks []*Sink, sources []*Source) {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	return s.snapshot()
}

// stop stops the loop, waits for all goroutines and closes the input of the consumers.
func (s *Service) stop(sources []*Source) {
	s.rt.StopServing()
	s.rt.Cancel()
	s.rt.Wait()
	for s.runPosted() {
	}
	for _, src := range sources {
		src.stop(false)
		s.metrics.sources.Remove(src.metrics)
	}
}
