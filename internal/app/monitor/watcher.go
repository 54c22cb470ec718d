package monitor

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// These constants control polling.
const (
	tick           = 50 * time.Millisecond
	maxRequestRate = 100             // requests per second
	maxInFlight    = 64              // concurrent requests
	requestTimeout = 2 * time.Second // for one request
	pollInterval   = time.Second     // per node, while the network is small
	urgentInterval = 250 * time.Millisecond
	urgentPeriod   = 10 * time.Second // how long a group may take to elect a leader

	firstStateTimeout   = time.Second // the longest wait for responses before the first state
	normalStateInterval = time.Second // between states, if nothing urgent happens
	minStateInterval    = 100 * time.Millisecond

	idleAfter       = 15 * time.Second       // the watcher is idle after this time without a reader
	idleInterval    = 5 * time.Second        // the shortest time between polls and between states, while the watcher is idle
	idleRequestRate = 2                      // requests per second while the watcher is idle, unless something urgent happens
	idleTick        = 500 * time.Millisecond // replaces tick at such times

	groupsPerStretch = 10 // an idle watcher multiplies its intervals by the number of its groups divided by this
	maxStretch       = 12
)

// Watcher maintains the state of a network. It polls all nodes periodically, more often after a change, and less often
// while the state is not being read. Its methods are safe for concurrent use.
type Watcher struct {
	net  *mosaik.Network
	node *node.Node
	stop context.CancelFunc
	wg   sync.WaitGroup // tracks all goroutines
	read chan struct{}  // signals that the state is read after an idle period; capacity 1

	mu       sync.Mutex // guards the following fields
	state    *State
	encoded  [2][]byte     // the JSON of the full and of the brief state; nil until requested
	changed  chan struct{} // closed when the next state is published
	lastRead time.Time     // when State was last called
}

// Start starts watching the network of a node and returns immediately. The watcher must be closed before the node.
func Start(net *mosaik.Network) *Watcher {
	ctx, stop := context.WithCancel(context.Background())
	w := &Watcher{net: net, node: node.Of(net), stop: stop, read: make(chan struct{}, 1), changed: make(chan struct{}), lastRead: time.Now()}
	w.wg.Go(func() { w.run(ctx) })
	return w
}

// State returns the latest [State] as JSON, and a channel that is closed when a newer state is available. If brief is
// true, the state has only the latest [BriefEvents] events. The JSON is nil until the first state is built, which takes
// about a second, and likewise after an idle period with long intervals. The caller must not modify it.
func (w *Watcher) State(brief bool) (encoded []byte, changed <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.lastRead) > idleAfter {
		chans.Signal(w.read)
		if w.state != nil && w.state.Every > float64(idleInterval.Milliseconds()) {
			w.state = nil
		}
	}
	w.lastRead = time.Now()
	if w.state == nil {
		return nil, w.changed
	}
	form, s := &w.encoded[0], *w.state
	if brief {
		form, s.Events = &w.encoded[1], s.Events[:min(len(s.Events), BriefEvents)]
	}
	if *form == nil {
		text, err := json.Marshal(&s)
		if err != nil {
			w.node.Logger.Error("cannot encode the state of the network as JSON", "err", err) // This is a bug.
		}
		*form = text
	}
	return *form, w.changed
}

// Close stops the watcher and waits for its goroutines to exit.
func (w *Watcher) Close() {
	w.stop()
	w.wg.Wait()
}

func (w *Watcher) publish(s *State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state, w.encoded = s, [2][]byte{}
	close(w.changed)
	w.changed = make(chan struct{})
}

// idle reports whether the state has not been read for idleAfter.
func (w *Watcher) idle(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return now.Sub(w.lastRead) > idleAfter
}

// result is the outcome of a status request.
type result struct {
	peer mosaik.PeerID
	node status.Node
	err  error
	at   time.Time
}

func (w *Watcher) run(ctx context.Context) {
	results := make(chan result, maxInFlight)
	catalogChanged, unwatch := w.net.Discovery().Watch()
	defer unwatch()
	period := tick
	clock := time.NewTicker(period)
	defer clock.Stop()
	var analyzer Analyzer
	p := newScheduler(w.net.ID(), w.node.Unlisted, time.Now())
	p.refresh(time.Now(), w.net.Status(), w.exited)
	for {
		select {
		case <-ctx.Done():
			return
		case <-catalogChanged:
			p.catalogChanged = true
		case r := <-results:
			p.handleResult(r)
		case <-clock.C:
		case <-w.read:
		}
		now := time.Now()
		p.setIdle(now, w.idle(now))
		if p.refreshDue(now) {
			p.refresh(now, w.net.Status(), w.exited)
		}
		for _, peer := range p.due(now) {
			w.wg.Go(func() {
				st, err := w.poll(ctx, peer)
				results <- result{peer, st, err, time.Now()} // The channel has room for all requests in flight.
			})
		}
		if p.syncDue(now) {
			if peer, ok := p.randomResponder(); ok {
				w.wg.Go(func() { w.syncCatalog(ctx, peer) })
			}
		}
		if p.stateDue(now) {
			s := analyzer.Update(p.round(now, w.node.NetworkName))
			w.publish(s)
			p.prioritize(now, analyzer.Urgent(s))
		}
		if next := p.tickPeriod(now); next != period {
			period = next
			clock.Reset(period)
		}
	}
}

func (w *Watcher) poll(ctx context.Context, peer mosaik.PeerID) (status.Node, error) {
	ctx, cancel := roundtrip.WithTimeout(ctx, w.net, requestTimeout)
	defer cancel()
	return w.net.StatusOf(ctx, peer)
}

// syncCatalog fetches the list of nodes from a peer, because an unlisted node receives no gossip.
func (w *Watcher) syncCatalog(ctx context.Context, peer mosaik.PeerID) {
	ctx, cancel := roundtrip.WithTimeout(ctx, w.net, requestTimeout)
	defer cancel()
	// After a failure, the next attempt picks another random peer.
	_ = w.net.Discovery().SyncWith(ctx, mosaik.PeerAddr{ID: peer})
}

// exited reports whether the process of a peer is known to have exited.
func (w *Watcher) exited(p *status.Peer) bool {
	return w.node.Agent.ExitedLocally(mosaik.PeerAddr{ID: p.ID, Addrs: p.Addrs})
}
