package discovery

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/metric"
	"github.com/mosaik-go/mosaik/internal/monotime"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/sentinel"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// ErrClosed reports that discovery is closed.
var ErrClosed = sentinel.New(sentinel.Closed, "discovery: closed")

// Discovery finds a node's peers and maintains its catalog. All methods are safe for concurrent use.
type Discovery struct {
	env     agent.Env
	cfg     Config
	host    transport.Host
	self    PeerID
	log     *slog.Logger
	metrics *metrics
	bus     *eventBus

	local      *localEntry
	store      *store
	neighbors  *neighborSet
	scores     *scoreboard
	syncs      *syncLimiter
	conns      *connMonitor
	mismatches *mismatchTable
	// registry is nil if the same-host registry is disabled.
	registry *hostRegistry
	sources  []*source
	books    *bookWriter

	unreachable unreachableSet
	firstRound  firstRound

	// loopbackWarning and noAddressWarning ensure that each of these warnings is logged only once.
	loopbackWarning  sync.Once
	noAddressWarning sync.Once

	// loopCtx governs the background loops and the goroutines that they start. It is canceled first on shutdown.
	loopCtx   context.Context
	stopLoops context.CancelFunc
	loops     sync.WaitGroup

	measurements *measurements

	// mu guards stopping, closing, streams and perPeer.
	mu sync.Mutex
	// stopping is set when Close or Kill is called.
	stopping bool
	// closing is set when no more streams may be registered.
	closing bool
	streams map[transport.Stream]struct{}
	// perPeer counts the open streams of each peer.
	perPeer map[PeerID]int
	// tasks tracks the stream handlers. Tasks are added only with mu held and closing unset.
	tasks sync.WaitGroup

	// done is closed when Close or Kill has finished.
	done chan struct{}
	// closeErr is returned by later calls to Close. It is written before done is closed.
	closeErr error
}

// nodeAgent implements [agent.Agent]. It is a separate type so that its methods stay out of the public API.
type nodeAgent struct{ *Discovery }

func init() {
	agent.Register(func(env agent.Env, cfg Config) (*Discovery, agent.Agent, error) {
		d, err := start(env, cfg)
		return d, nodeAgent{d}, err
	})
}

func start(env agent.Env, cfg Config) (*Discovery, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if env.Logger == nil {
		env.Logger = slog.New(slog.DiscardHandler)
	}
	if env.Names == nil {
		env.Names = names.NewTable()
	}
	if env.Clock == nil {
		env.Clock = time.Now
	}
	if env.Elapsed == nil {
		clock := monotime.New(0)
		env.Elapsed = func() time.Duration {
			passed, _ := clock.Read()
			return passed
		}
	}
	d := &Discovery{
		env:        env,
		cfg:        cfg,
		host:       env.Host,
		self:       env.Host.ID(),
		log:        env.Logger,
		bus:        newEventBus(),
		conns:      newConnMonitor(),
		mismatches: newMismatchTable(),
		streams:    make(map[transport.Stream]struct{}),
		perPeer:    make(map[PeerID]int),
		done:       make(chan struct{}),
	}
	first, err := d.initialEntry()
	if err != nil {
		return nil, fmt.Errorf("discovery: local entry: %w", err)
	}
	if env.Registry {
		if d.registry, err = d.openRegistry(); err != nil {
			return nil, err
		}
	}
	if d.metrics, err = newMetrics(env.Metrics, metric.Label(env.NetworkName, env.Network)); err != nil {
		d.registry.abandon()
		return nil, fmt.Errorf("discovery: %w", err)
	}
	rng := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	d.store = newStore(d, first)
	d.local = newLocalEntry(first.s.Start, d.store.now())
	d.neighbors = newNeighborSet(d, rng)
	d.scores = newScoreboard()
	d.syncs = newSyncLimiter()
	d.measurements = newMeasurements()
	d.books = newBookWriter(d)
	d.sources = newSources(d, env.Sources)
	for _, a := range env.Bootstrap {
		d.neighbors.addContact(a, overlay.Bootstrap)
		d.neighbors.await(a.ID)
	}
	d.firstRound.deadline = time.Now().Add(maxFirstRound)
	if env.Book != nil {
		nodeAgent{d}.UseAddressBook(env.Book)
	}
	d.loopCtx, d.stopLoops = context.WithCancel(context.Background())
	if env.Unlisted {
		d.host.Handle(protocolGossip, transport.Reject)
		d.host.Handle(protocolSync, transport.Reject)
	} else {
		d.host.Handle(protocolGossip, d.serveGossip)
		d.host.Handle(protocolSync, d.serveSync)
		d.host.Handle(protocolGroups, d.serveGroups)
	}
	go d.books.run() // stopped and awaited by Close and Kill
	d.loops.Go(d.runStore)
	d.loops.Go(d.runNeighbors)
	d.loops.Go(d.runAnnounce)
	d.loops.Go(d.runGroupChanges)
	d.loops.Go(d.runGroupLists)
	d.loops.Go(d.runProbes)
	d.loops.Go(d.runMeasurements)
	d.loops.Go(d.runConnMonitor)
	if d.registry != nil {
		d.loops.Go(d.runRegistry)
	}
	if !env.Unlisted && !env.Transient {
		d.loops.Go(d.runFormerProbes)
	}
	for _, s := range d.sources {
		d.loops.Go(func() { s.Run(d.loopCtx, s) })
	}
	return d, nil
}

// initialEntry builds and signs the local entry at startup.
func (d *Discovery) initialEntry() (SignedPeerEntry, error) {
	e := newEntry(d.env.Network, d.localAddr(), int64(d.host.Incarnation()))
	d.env.Names.Set(d.self, names.Clean(d.env.Name))
	e, err := e.edit(setName(d.env.Name), addTags(d.env.Tags))
	if err != nil {
		return SignedPeerEntry{}, err
	}
	return e.Sign(d.env.Key)
}

// maxStreamsPerPeer limits the inbound and outbound discovery streams of one peer. A correct peer needs only a few.
const maxStreamsPerPeer = 64

// trackStream registers a stream so that Close can abort it and wait for its handler. If discovery is closing or the
// peer has too many streams, it aborts the stream and returns false. Otherwise the caller must call untrackStream.
func (d *Discovery) trackStream(s transport.Stream) bool {
	code := d.register(s)
	switch code {
	case 0:
		return true
	case link.CodeOverloaded:
		d.store.countRejection("overloaded")
	}
	s.Abort(code)
	return false
}

func (d *Discovery) register(s transport.Stream) link.Code {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.closing:
		return link.CodeShutdown
	case d.perPeer[s.Peer()] >= maxStreamsPerPeer:
		return link.CodeOverloaded
	}
	d.streams[s] = struct{}{}
	d.perPeer[s.Peer()]++
	d.tasks.Add(1)
	return 0
}

func (d *Discovery) untrackStream(s transport.Stream) {
	d.mu.Lock()
	delete(d.streams, s)
	d.perPeer[s.Peer()]--
	if d.perPeer[s.Peer()] == 0 {
		delete(d.perPeer, s.Peer())
	}
	d.mu.Unlock()
	d.tasks.Done()
}

// closed reports whether Close or Kill has been called.
func (d *Discovery) closed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stopping
}

// startShutdown returns true for the first caller. Later callers block until the shutdown is complete and get false.
func (d *Discovery) startShutdown() bool {
	d.mu.Lock()
	first := !d.stopping
	d.stopping = true
	d.mu.Unlock()
	if !first {
		<-d.done
	}
	return first
}

// Close implements [agent.Agent].
func (na nodeAgent) Close(ctx context.Context) error {
	if !na.startShutdown() {
		return na.closeErr
	}
	defer close(na.done)
	na.stopAccepting()
	na.books.requestStop(true)
	ctx, cancel := context.WithTimeout(ctx, na.cfg.DepartureWindow)
	defer cancel()
	na.announceDeparture(ctx)
	na.finishShutdown()
	return nil
}

// Kill implements [agent.Agent].
func (na nodeAgent) Kill() {
	if !na.startShutdown() {
		return
	}
	defer close(na.done)
	na.stopAccepting()
	na.books.requestStop(false)
	na.finishShutdown()
	na.closeErr = ErrClosed
}

// stopAccepting stops the background loops and rejects new streams. Open streams are not affected.
func (d *Discovery) stopAccepting() {
	d.host.Handle(protocolGossip, transport.Reject)
	d.host.Handle(protocolSync, transport.Reject)
	d.host.Handle(protocolGroups, transport.Reject)
	d.stopLoops()
	d.loops.Wait()
}

// finishShutdown aborts the remaining streams, waits for their handlers and closes the subscriptions.
func (d *Discovery) finishShutdown() {
	d.mu.Lock()
	d.closing = true
	for s := range d.streams {
		s.Abort(link.CodeShutdown)
	}
	d.mu.Unlock()
	d.tasks.Wait()
	d.books.wait()
	d.registry.release()
	d.store.flush()
	d.bus.close()
	d.metrics.withdraw()
}

// background runs fn in a goroutine that Close waits for. If discovery is already closing, fn is not run, because the
// stream is about to be aborted.
func (d *Discovery) background(s transport.Stream, fn func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closing {
		d.tasks.Go(fn)
	}
}
