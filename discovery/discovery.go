package discovery

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/base/monotime"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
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
	syncs      *syncer
	streams    *streamSet
	prober     *rttProber
	conns      *connMonitor
	mismatches *mismatchTable
	undialed   undialedPeers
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

	// stopping is set when Close or Kill is called.
	stopping atomic.Bool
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
		mismatches: newMismatchTable(),
		undialed:   undialedPeers{peers: newMismatchTable()},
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
	d.local = newLocalEntry(d, first.Start)
	d.neighbors = newNeighborSet(d, rng)
	d.scores = newScoreboard(d)
	d.syncs = newSyncer(d)
	d.streams = newStreamSet(d.store)
	d.conns = newConnMonitor(d)
	d.prober = newRTTProber(d)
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
		d.host.Handle(protocolSync, d.syncs.serve)
		d.host.Handle(protocolGroups, d.serveGroups)
	}
	go d.books.run() // stopped and awaited by Close and Kill
	d.loops.Go(d.runStore)
	d.loops.Go(d.neighbors.run)
	d.loops.Go(d.local.runAnnounce)
	d.loops.Go(d.local.runGroupChanges)
	d.loops.Go(d.runGroupLists)
	d.loops.Go(d.prober.runProbes)
	d.loops.Go(d.prober.runMeasurements)
	d.loops.Go(d.conns.run)
	if d.registry != nil {
		d.loops.Go(d.registry.run)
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
func (d *Discovery) initialEntry() (*wire.Signed, error) {
	e := newEntry(d.env.Network, d.localAddr(), int64(d.host.Incarnation()))
	e.e.Protocol = protocolName(d.host.Versions())
	d.env.Names.Set(d.self, names.Clean(d.env.Name))
	e, err := e.edit(setName(d.env.Name), addTags(d.env.Tags))
	if err != nil {
		return nil, err
	}
	return e.sign(d.env.Key)
}

// closed reports whether Close or Kill has been called.
func (d *Discovery) closed() bool { return d.stopping.Load() }

// startShutdown returns true for the first caller. Later callers block until the shutdown is complete and get false.
func (d *Discovery) startShutdown() bool {
	first := !d.stopping.Swap(true)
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
	d.streams.close()
	d.books.wait()
	d.registry.release()
	d.store.flush()
	d.bus.close()
	d.metrics.withdraw()
}
