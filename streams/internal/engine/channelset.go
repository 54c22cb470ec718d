package engine

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/discovery"
)

// Online is the online condition of a producer or consumer. It is called with the peers of all open channels.
type Online func(peers []discovery.PeerInfo) bool

// channelSet holds the open channels and the online state of a producer or consumer, and lets goroutines wait for
// changes.
type channelSet struct {
	condition Online
	wakeLoop  func() // wakes the loop, which calls refresh
	online    atomic.Bool
	dirty     atomic.Bool // online must be evaluated again

	mu       sync.Mutex    // guards all following fields
	channels []*Channel    // copied on write
	changed  chan struct{} // closed and replaced on each change
	closed   error         // result of all waits after close; nil before
}

func newChannelSet(condition Online, wakeLoop func()) *channelSet {
	r := &channelSet{condition: condition, wakeLoop: wakeLoop, changed: make(chan struct{})}
	r.online.Store(r.evaluate(nil))
	return r
}

func (r *channelSet) evaluate(peers []discovery.PeerInfo) (online bool) {
	defer func() {
		if recover() != nil {
			online = false // the condition is user code, and a panic counts as not met
		}
	}()
	return r.condition(peers)
}

func (r *channelSet) add(c *Channel) {
	r.mu.Lock()
	r.channels = append(slices.Clip(r.channels), c)
	r.mu.Unlock()
	r.markChanged()
}

// addAndRefresh is like add, but updates the online state before the channel becomes visible. It runs in the loop.
func (r *channelSet) addAndRefresh(c *Channel) {
	now := r.evaluate(peersOf(append(slices.Clip(r.list()), c)))
	r.mu.Lock()
	if r.closed == nil {
		r.online.Store(now)
	}
	r.mu.Unlock()
	r.add(c)
}

func (r *channelSet) remove(c *Channel) {
	r.mu.Lock()
	r.channels = slices.DeleteFunc(slices.Clone(r.channels), func(o *Channel) bool { return o == c })
	r.mu.Unlock()
	r.markChanged()
}

// markChanged wakes the waiters and makes the loop evaluate the online condition again.
func (r *channelSet) markChanged() {
	r.broadcast()
	r.dirty.Store(true)
	r.wakeLoop()
}

func (r *channelSet) broadcast() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed == nil {
		close(r.changed)
		r.changed = make(chan struct{})
	}
}

// refresh evaluates the online condition if something has changed. It runs in the loop.
func (r *channelSet) refresh() {
	if !r.dirty.Swap(false) {
		return
	}
	now := r.evaluate(peersOf(r.list()))
	r.mu.Lock()
	now = now && r.closed == nil
	r.mu.Unlock()
	if r.online.Swap(now) != now {
		r.broadcast()
	}
}

// update copies the current peer entries from the catalog into the channels.
func (r *channelSet) update(catalog discovery.Catalog) {
	changed := false
	for _, c := range r.list() {
		remote := c.Consumer
		if remote == catalog.Local().ID() {
			remote = c.Producer
		}
		changed = c.update(catalog, remote) || changed
	}
	if changed {
		r.broadcast()
		r.dirty.Store(true)
	}
}

func (r *channelSet) list() []*Channel {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.channels
}

func peersOf(channels []*Channel) []discovery.PeerInfo {
	out := make([]discovery.PeerInfo, len(channels))
	for i, c := range channels {
		out[i] = c.Peer()
	}
	return out
}

// Peers returns the peers of all open channels.
func (r *channelSet) Peers() []discovery.PeerInfo { return peersOf(r.list()) }

// WaitPeers blocks until ok returns true for the peers.
func (r *channelSet) WaitPeers(ctx context.Context, ok func([]discovery.PeerInfo) bool) error {
	return r.wait(ctx, func(channels []*Channel) bool { return ok(peersOf(channels)) })
}

// WaitOnline blocks until the online state equals want.
func (r *channelSet) WaitOnline(ctx context.Context, want bool) error {
	return r.wait(ctx, func([]*Channel) bool { return r.online.Load() == want })
}

func (r *channelSet) wait(ctx context.Context, ok func([]*Channel) bool) error {
	for {
		r.mu.Lock()
		channels, changed, closed := r.channels, r.changed, r.closed
		r.mu.Unlock()
		if closed != nil {
			return closed
		}
		if ok(channels) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// close makes all current and future waits return cause.
func (r *channelSet) close(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed == nil {
		r.closed = cause
		r.online.Store(false)
		close(r.changed)
	}
}
