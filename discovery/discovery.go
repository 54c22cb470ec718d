package discovery

import (
	"context"
	"errors"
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
	"github.com/mosaik-go/mosaik/internal/transport"
)

// ErrClosed reports that discovery is closed.
var ErrClosed = errors.New("discovery: closed")

// Discovery is a node's part in finding the others. All methods are safe for concurrent use.
type Discovery struct {
	env   agent.Env
	cfg   Config
	host  transport.Host
	self  PeerID
	log   *slog.Logger
	count *metrics
	bus   *eventBus

	own        *ownEntry
	store      *store
	neighbours *neighbours
	scores     *scores
	syncs      *syncs
	conns      *conns
	estranged  *strangers
	registry   *hostRegistry // nil: not used
	sources    []*source
	books      *books

	unreachable unreachable
	first       firstRound

	keepsToHost sync.Once // see checkReach
	noAddress   sync.Once // see ownAddr

	loopCtx   context.Context // of the loops and what they start; ends first
	stopLoops context.CancelFunc
	loops     sync.WaitGroup

	measurements *measurements

	mu      sync.Mutex
	ending  bool // Close or Kill was called
	closing bool // no more streams
	streams map[transport.Stream]struct{}
	perPeer map[PeerID]int // streams of one peer
	tasks   sync.WaitGroup // what handles streams; added to only under mu while not closing

	ended    chan struct{} // closed when Close or Kill is done
	closeErr error         // of later calls; written before ended is closed
}

// inner is the side of discovery that the node and its services see, see package agent. Programs have a [Discovery].
type inner struct{ *Discovery }

func init() {
	agent.Register(func(env agent.Env, cfg Config) (*Discovery, agent.Agent, error) {
		d, err := start(env, cfg)
		return d, inner{d}, err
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
		env:       env,
		cfg:       cfg,
		host:      env.Host,
		self:      env.Host.ID(),
		log:       env.Logger,
		bus:       newEventBus(),
		conns:     newConns(),
		estranged: newStrangers(),
		streams:   make(map[transport.Stream]struct{}),
		perPeer:   make(map[PeerID]int),
		ended:     make(chan struct{}),
	}
	first, err := d.firstEntry()
	if err != nil {
		return nil, fmt.Errorf("discovery: own entry: %w", err)
	}
	if env.Registry {
		if d.registry, err = d.openRegistry(); err != nil {
			return nil, err
		}
	}
	if d.count, err = newMetrics(env.Metrics, metric.Label(env.NetworkName, env.Network)); err != nil {
		d.registry.abandon()
		return nil, fmt.Errorf("discovery: %w", err)
	}
	rng := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	d.store = newStore(d, first)
	d.own = newOwnEntry(first.s.Start, d.store.now())
	d.neighbours = newNeighbours(d, rng)
	d.scores = newScores()
	d.syncs = newSyncs()
	d.measurements = newMeasurements()
	d.books = newBooks(d)
	d.sources = newSources(d, env.Sources)
	for _, a := range env.Bootstrap {
		d.neighbours.addContact(a, overlay.Bootstrap)
		d.neighbours.await(a.ID)
	}
	d.first.deadline = time.Now().Add(maxFirstRound)
	if env.Book != nil {
		inner{d}.UseAddressBook(env.Book)
	}
	d.loopCtx, d.stopLoops = context.WithCancel(context.Background())
	if env.Unlisted {
		d.host.Handle(protocolGossip, transport.Refuse)
		d.host.Handle(protocolSync, transport.Refuse)
	} else {
		d.host.Handle(protocolGossip, d.serveGossip)
		d.host.Handle(protocolSync, d.serveSync)
	}
	go d.books.run() // ended and waited for by Close and Kill
	d.loops.Go(d.runStore)
	d.loops.Go(d.runHood)
	d.loops.Go(d.runAnnounce)
	d.loops.Go(d.runProbes)
	d.loops.Go(d.runMeasurements)
	d.loops.Go(d.runConns)
	if d.registry != nil {
		d.loops.Go(d.runRegistry)
	}
	if !env.Unlisted && !env.Transient {
		d.loops.Go(d.runFormer)
	}
	for _, s := range d.sources {
		d.loops.Go(func() { s.Run(d.loopCtx, s) })
	}
	return d, nil
}

// firstEntry returns the own entry as it is at the start.
func (d *Discovery) firstEntry() (SignedPeerEntry, error) {
	e := newEntry(d.env.Network, d.ownAddr(), int64(d.host.Incarnation()))
	d.env.Names.Set(d.self, names.Clean(d.env.Name))
	e, err := e.edit(setName(d.env.Name), addTags(d.env.Tags))
	if err != nil {
		return SignedPeerEntry{}, err
	}
	return e.Sign(d.env.Key)
}

// maxStreamsPerPeer bounds the streams of discovery with one peer, in both directions together. A correct peer has a few.
const maxStreamsPerPeer = 64

// enter registers what handles a stream, so that Close can end and wait for it. It reports false when discovery is
// closing or the peer has too many streams; the stream is aborted then.
func (d *Discovery) enter(s transport.Stream) bool {
	code := d.register(s)
	switch code {
	case 0:
		return true
	case link.CodeOverloaded:
		d.store.refuse("overloaded")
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

func (d *Discovery) leave(s transport.Stream) {
	d.mu.Lock()
	delete(d.streams, s)
	if d.perPeer[s.Peer()]--; d.perPeer[s.Peer()] == 0 {
		delete(d.perPeer, s.Peer())
	}
	d.mu.Unlock()
	d.tasks.Done()
}

// closed reports whether Close or Kill has begun.
func (d *Discovery) closed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ending
}

// begin reports whether the caller is the first to end discovery. Others wait until it has ended.
func (d *Discovery) begin() bool {
	d.mu.Lock()
	first := !d.ending
	d.ending = true
	d.mu.Unlock()
	if !first {
		<-d.ended
	}
	return first
}

// Close implements [agent.Agent].
func (d inner) Close(ctx context.Context) error {
	if !d.begin() {
		return d.closeErr
	}
	defer close(d.ended)
	d.stopBeginning()
	d.books.finish(true)
	ctx, cancel := context.WithTimeout(ctx, d.cfg.DepartureWindow)
	defer cancel()
	d.sayGoodbye(ctx)
	d.end()
	return nil
}

// Kill implements [agent.Agent].
func (d inner) Kill() {
	if !d.begin() {
		return
	}
	defer close(d.ended)
	d.stopBeginning()
	d.books.finish(false)
	d.end()
	d.closeErr = ErrClosed
}

// stopBeginning ends all loops and refuses new streams, as a closing node does. Open ones continue.
func (d *Discovery) stopBeginning() {
	d.host.Handle(protocolGossip, transport.Refuse)
	d.host.Handle(protocolSync, transport.Refuse)
	d.stopLoops()
	d.loops.Wait()
}

// end aborts what is left, waits for it and tells subscribers.
func (d *Discovery) end() {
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
	d.count.withdraw()
}

// background runs fn beside the handler of a stream, and Close waits for it. When discovery is closing already, fn does
// not run: the stream is about to be aborted.
func (d *Discovery) background(s transport.Stream, fn func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closing {
		d.tasks.Go(fn)
	}
}
