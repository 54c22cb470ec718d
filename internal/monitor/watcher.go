package monitor

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// Times and limits of asking.
const (
	tick       = 50 * time.Millisecond
	askMost    = 100             // questions a second
	askAtOnce  = 64              // questions under way
	askTimeout = 2 * time.Second // for the answer of one node
	askEvery   = time.Second     // each node, while the network is small
	askUrgent  = 250 * time.Millisecond
	urgentFor  = 10 * time.Second // that a group may take to find a leader

	firstWithin = time.Second // the first state is made, though some nodes have not answered
	stateEvery  = time.Second // a new state, if nothing urgent has happened
	stateUrgent = 100 * time.Millisecond

	restAfter = 15 * time.Second // without a reader of states
	restEvery = 5 * time.Second  // each node is asked then, and a new state is made
)

// Watcher keeps the state of a network: it asks all nodes for theirs, again and again, and sooner where it knows that
// something has changed. While the state is not read it asks less often.
type Watcher struct {
	net  *mosaik.Network
	node *node.Node
	stop context.CancelFunc
	work sync.WaitGroup // all goroutines

	mu      sync.Mutex // guards the following fields
	state   *State
	encoded [2][]byte     // the state with all events, and with the latest; nil until it is read
	changed chan struct{} // closed with the next state
	read    time.Time     // when a state was last asked for
}

// Start begins to watch the network of a node, and returns at once. Close must be called before the node is closed.
func Start(net *mosaik.Network) *Watcher {
	ctx, stop := context.WithCancel(context.Background())
	w := &Watcher{net: net, node: node.Of(net), stop: stop, changed: make(chan struct{}), read: time.Now()}
	w.work.Go(func() { w.run(ctx) })
	return w
}

// State returns the latest [State] in JSON, and a channel that is closed when there is a newer one. With brief it has only the
// latest [EventsBrief] events. Before the first state, which takes about a second, it is nil. The bytes must not be changed.
func (w *Watcher) State(brief bool) (encoded []byte, changed <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.read = time.Now()
	if w.state == nil {
		return nil, w.changed
	}
	form, s := &w.encoded[0], *w.state
	if brief {
		form, s.Events = &w.encoded[1], s.Events[:min(len(s.Events), EventsBrief)]
	}
	if *form == nil {
		text, err := json.Marshal(&s)
		if err != nil {
			w.node.Logger.Error("the state of the network has no JSON form", "err", err) // a defect
		}
		*form = text
	}
	return *form, w.changed
}

// Close stops watching and waits for its end.
func (w *Watcher) Close() {
	w.stop()
	w.work.Wait()
}

func (w *Watcher) publish(s *State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state, w.encoded = s, [2][]byte{}
	close(w.changed)
	w.changed = make(chan struct{})
}

// resting reports whether no state was read for some time.
func (w *Watcher) resting(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return now.Sub(w.read) > restAfter
}

// result is what became of a question.
type result struct {
	peer mosaik.PeerID
	node status.Node
	err  error
	at   time.Time
}

func (w *Watcher) run(ctx context.Context) {
	results := make(chan result, askAtOnce)
	listed, unwatch := w.net.Discovery().Watch()
	defer unwatch()
	clock := time.NewTicker(tick)
	defer clock.Stop()
	var core Core
	p := newPoll(w.net.ID(), w.node.Unlisted, time.Now())
	p.look(time.Now(), w.net.Status(), w.gone)
	for {
		select {
		case <-ctx.Done():
			return
		case <-listed:
			p.relook = true
		case r := <-results:
			p.answered(r)
		case <-clock.C:
		}
		now := time.Now()
		p.rest(w.resting(now))
		if p.lookDue(now) {
			p.look(now, w.net.Status(), w.gone)
		}
		for _, peer := range p.due(now) {
			w.work.Go(func() {
				st, err := w.ask(ctx, peer)
				results <- result{peer, st, err, time.Now()} // has room for all
			})
		}
		if p.compareDue(now) {
			if peer, ok := p.any(); ok {
				w.work.Go(func() { w.compare(ctx, peer) })
			}
		}
		if p.stateDue(now) {
			s := core.Update(p.round(now, w.node.Called))
			w.publish(s)
			p.urgent(now, core.Urgent(s))
		}
	}
}

func (w *Watcher) ask(ctx context.Context, peer mosaik.PeerID) (status.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return w.net.StatusOf(ctx, peer)
}

// compare learns from a peer which nodes there are: a node that is not listed is not told of changes.
func (w *Watcher) compare(ctx context.Context, peer mosaik.PeerID) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_ = w.net.Discovery().SyncWith(ctx, mosaik.PeerAddr{ID: peer}) // another one is asked next
}

// gone reports whether the process of a peer is known to have ended.
func (w *Watcher) gone(p *status.Peer) bool {
	return w.node.Agent.ExitedLocally(mosaik.PeerAddr{ID: p.ID, Addrs: p.Addrs})
}
