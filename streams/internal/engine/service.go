// Package engine moves the items of streams between the nodes of a network as bytes; package streams puts types on it.
//
// On each node a [Service] keeps the producers (sinks) and consumers (sources). One goroutine, its loop, decides which
// consumer is subscribed to which producer: it reconciles subscriptions with the catalog, the requests of peers, and
// what the program asked for. Items never pass through it. They go from a sink's fan-out goroutine into the producer's
// side of each subscription, from there through the writer of a link to the other node, whose reader puts them into the
// sources.
package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/metric"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/peerlink"
	"github.com/mosaik-go/mosaik/internal/service"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// reconcileEvery is the longest time between two passes of the loop while anything is subscribed: round-trip times
// change without notice, and quiet links must be kept alive.
const reconcileEvery = time.Second

// Service is all streams of one node.
type Service struct {
	node    *node.Node
	disc    *discovery.Discovery
	host    transport.Host
	self    id.PeerID
	log     *slog.Logger
	metrics *metrics

	rt service.Runtime

	postMu sync.Mutex
	posted []func() // for the loop to run

	// The loop's.
	here     uint32     // number of the latest subscription within this node
	waiting  []*request // for ticket checks
	turned   map[turnedKey]*Refusal
	whys     map[turnedKey]bool // under way: why a consumer does not allow this node, see denied
	round    uint64
	lastPass time.Time

	mu      sync.Mutex // guards all following fields
	sinks   map[id.ID]*Sink
	sources map[*Source]struct{}
	links   *peerlink.Table[*client]
	served  peerlink.Incoming // links from consumers' nodes
	closing bool
}

// Start opens the service of a node. It is meant for node.Attach.
func Start(n *node.Node) (*Service, error) {
	count, err := newMetrics(n.Metrics, metric.Label(n.NetworkName, n.Network))
	if err != nil {
		return nil, fmt.Errorf("streams: %w", err)
	}
	s := &Service{
		node: n, disc: n.Disc, host: n.Host, self: n.ID(), log: n.Logger,
		metrics: count,
		sinks:   make(map[id.ID]*Sink),
		sources: make(map[*Source]struct{}),
		turned:  make(map[turnedKey]*Refusal),
		whys:    make(map[turnedKey]bool),
	}
	s.rt.Init(n)
	s.links = s.openLinks()
	s.rt.Start(service.Handlers{
		wire.Protocol:       s.serve,
		wire.SchemaProtocol: s.schemaProtocol().Serve,
		wire.DeniedProtocol: s.serveDenied,
	}, s.reconcile)
	return s, nil
}

// Self returns the node's identity.
func (s *Service) Self() id.PeerID { return s.self }

// post has the loop run fn. After the loop has ended nothing runs any more. What peers can cause to be posted is
// bounded: by the subscriptions that this node asked for, by those that it lets them ask for, and by one for each link.
func (s *Service) post(fn func()) {
	s.postMu.Lock()
	s.posted = append(s.posted, fn)
	s.postMu.Unlock()
	s.rt.Wake()
}

// reconcile runs what was posted and makes subscriptions and links match the catalog. It returns when the next pass is
// due, zero for not before something happens.
func (s *Service) reconcile() time.Time {
	s.runPosted() // what is posted meanwhile is for the next pass
	catalog := s.disc.Catalog()
	s.round++
	plan := schedule{now: time.Now(), round: s.round}
	plan.late = plan.now.Sub(s.lastPass) > 2*reconcileEvery
	s.lastPass = plan.now
	sinks, sources := s.everything()
	for _, k := range sinks {
		k.update(catalog)
		s.review(k, catalog, &plan)
	}
	s.reconsider(catalog)
	for _, src := range sources {
		src.update(catalog)
		s.reconcileSource(src, catalog, &plan)
	}
	s.tend(&plan)
	for _, k := range sinks {
		k.refresh()
	}
	for _, src := range sources {
		src.refresh()
	}
	return plan.next
}

// runPosted runs what has been posted so far, and reports whether there was anything.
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

// schedule is what one pass collects.
type schedule struct {
	now, next time.Time
	late      bool // the process, or its loop, was held up
	round     uint64
}

func (p *schedule) at(t time.Time) {
	if !t.IsZero() && (p.next.IsZero() || t.Before(p.next)) {
		p.next = t
	}
}

func (p *schedule) soon() { p.at(p.now.Add(reconcileEvery)) }

func (s *Service) everything() (sinks []*Sink, sources []*Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.sinks {
		sinks = append(sinks, k)
	}
	for src := range s.sources {
		sources = append(sources, src)
	}
	return sinks, sources
}

// Produce returns the producer of the stream on this node. If there is none, or a fallback producer, which it ends, one
// is made, owner makes what belongs to it in the typed layer, and the stream is announced. Each successful call must be
// matched by one ReleaseSink. existed tells whether it was there.
func (s *Service) Produce(cfg SinkConfig, owner func(*Sink) any) (sink *Sink, shared any, existed bool, err error) {
	for {
		s.mu.Lock()
		k := s.sinks[cfg.Stream]
		switch {
		case s.closing:
			s.mu.Unlock()
			return nil, nil, false, ErrClosed
		case k == nil:
			sink, err = s.addSink(cfg, owner)
			if err != nil {
				return nil, nil, false, err
			}
			return sink, sink.owner, false, nil
		case k.IsFallback():
			s.mu.Unlock()
			s.retire(k)
		case k.refs == 0:
			s.mu.Unlock()
			return nil, nil, false, fmt.Errorf("the producer is being closed: %w", ErrClosed)
		default:
			k.refs++
			s.mu.Unlock()
			return k, k.owner, true, nil
		}
	}
}

// addSink makes a producer and announces the stream. The service's mutex is held, and free when addSink returns.
func (s *Service) addSink(cfg SinkConfig, owner func(*Sink) any) (*Sink, error) {
	k := newSink(s, cfg)
	k.refs = 1
	if k.IsFallback() {
		s.rt.Tasks.Go(func() { s.settle(k) })
	} else {
		k.owner = owner(k)
	}
	s.sinks[cfg.Stream] = k
	s.mu.Unlock()
	s.metrics.producers.Inc()
	if err := s.node.Agent.AddStream(cfg.Stream, cfg.Name); err != nil {
		s.ReleaseSink(context.Background(), k)
		return nil, fmt.Errorf("enter stream %s in the peer entry: %w", cfg.Name, err)
	}
	s.rt.Wake()
	return k, nil
}

// Names returns what peers call themselves.
func (s *Service) Names() *names.Table { return s.node.Names }

// Borrow returns the producer of the stream on this node, if there is one, without a claim on it; its owner is nil for a
// fallback producer.
func (s *Service) Borrow(stream id.ID) (*Sink, any, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.sinks[stream]
	if k == nil || k.refs == 0 {
		return nil, nil, false
	}
	return k, k.owner, true
}

// ReleaseSink gives back what one Produce took. The last one sends what is queued, until ctx ends, tells the consumers,
// and withdraws the stream. It returns how many items were lost by that, see finish.
func (s *Service) ReleaseSink(ctx context.Context, k *Sink) (lost uint64) {
	s.mu.Lock()
	if s.sinks[k.cfg.Stream] != k || k.refs == 0 {
		s.mu.Unlock()
		return 0
	}
	k.refs--
	last := k.refs == 0
	s.mu.Unlock()
	if !last {
		return 0
	}
	return s.endSink(ctx, k)
}

// endSink ends a producer that nothing has a claim on any more.
func (s *Service) endSink(ctx context.Context, k *Sink) (lost uint64) {
	lost = k.finish(ctx)
	if err := s.node.Agent.RemoveStreams(k.cfg.Stream); err != nil && !errors.Is(err, discovery.ErrClosed) {
		s.log.Warn("cannot withdraw a stream from the peer entry", "stream", k.cfg.Name, "err", err)
	}
	s.forget(k)
	return lost
}

// sinkOf returns the producer of a stream on this node, also while it is being closed.
func (s *Service) sinkOf(stream id.ID) *Sink {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sinks[stream]
}

func (s *Service) forget(k *Sink) {
	s.mu.Lock()
	there := s.sinks[k.cfg.Stream] == k
	if there {
		delete(s.sinks, k.cfg.Stream)
	}
	s.mu.Unlock()
	s.metrics.sinks.Remove(k.metrics)
	if there { // its last Close and that of the service may meet here
		s.metrics.producers.Dec()
		close(k.forgotten)
		s.rt.Wake()
	}
}

// Consume adds a consumer. ReleaseSource ends it.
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

// ReleaseSource ends a consumer: its producers are told, and what it has not taken is lost. It waits until that is done.
func (s *Service) ReleaseSource(src *Source) {
	s.mu.Lock()
	_, there := s.sources[src]
	delete(s.sources, src)
	s.mu.Unlock()
	src.end(true)
	s.metrics.sources.Remove(src.metrics)
	if !there {
		return
	}
	done := make(chan struct{})
	s.post(func() {
		s.drop(src, link.CodeSuccess)
		close(done)
	})
	select {
	case <-done:
	case <-s.rt.LoopDone():
	}
}

// Close ends all streams in order, within ctx, and waits for everything the service started.
func (s *Service) Close(ctx context.Context) error {
	sinks, sources := s.shut()
	var wg sync.WaitGroup
	for _, k := range sinks {
		wg.Go(func() {
			k.finish(ctx)
			s.forget(k)
		})
	}
	wg.Wait()
	done := make(chan struct{})
	s.post(func() {
		for _, src := range sources {
			s.drop(src, link.CodeShutdown)
		}
		close(done)
	})
	<-done
	s.mu.Lock()
	for _, l := range s.served.All() {
		wg.Go(func() { l.Close() })
	}
	s.mu.Unlock()
	s.links.Close(true)
	wg.Wait()
	s.end(sources)
	return nil
}

// Kill ends everything at once. The host is gone already, and with it all links.
func (s *Service) Kill() {
	sinks, sources := s.shut()
	s.rt.Cancel()
	s.links.Close(false)
	for _, k := range sinks {
		k.kill()
		s.forget(k)
	}
	s.end(sources)
}

func (s *Service) shut() (sinks []*Sink, sources []*Source) {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	return s.everything()
}

func (s *Service) end(sources []*Source) {
	s.rt.StopServing()
	s.rt.Cancel()
	s.rt.Wait()
	for s.runPosted() {
	}
	for _, src := range sources {
		src.end(false)
		s.metrics.sources.Remove(src.metrics)
	}
}
