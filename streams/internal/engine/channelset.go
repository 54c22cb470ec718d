package engine

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// Online is the online condition of a producer or consumer. It is called with the peers of all open channels.
type Online func(peers []discovery.PeerInfo) bool

// channelSet holds the open channels and the online state of a producer or consumer, and lets goroutines wait for
// changes.
type channelSet struct {
	condition Online
	log       *slog.Logger
	reporter  panics.Reporter
	wakeLoop  func() // wakes the loop, which calls refresh
	online    atomic.Bool
	dirty     atomic.Bool // online must be evaluated again
	refreshMu sync.Mutex  // serializes the evaluations of the condition; acquired before mu

	mu       sync.Mutex    // guards all following fields
	channels []*Channel    // copied on write
	changed  chan struct{} // closed and replaced on each change
	closed   error         // result of all waits after close; nil before
}

func newChannelSet(condition Online, wakeLoop func(), log *slog.Logger) *channelSet {
	r := &channelSet{condition: condition, log: log, wakeLoop: wakeLoop, changed: make(chan struct{})}
	r.online.Store(r.evaluate(nil))
	return r
}

// evaluate reports whether the condition is met. A condition that panics is not met.
func (s *channelSet) evaluate(peers []discovery.PeerInfo) (online bool) {
	if p := panics.Isolate(func() { online = s.condition(peers) }); p != nil {
		s.reporter.Report(s.log, "the online condition of a stream panicked", p)
	}
	return online
}

func (s *channelSet) add(c *Channel) {
	s.mu.Lock()
	s.channels = append(slices.Clip(s.channels), c)
	s.mu.Unlock()
	s.markChanged()
}

// addAndRefresh is like add, but updates the online state before the channel becomes visible. It runs in the loop.
func (s *channelSet) addAndRefresh(c *Channel) {
	s.refreshMu.Lock()
	defer s.refreshMu.Unlock()
	now := s.evaluate(peersOf(append(slices.Clip(s.Channels()), c)))
	s.mu.Lock()
	if s.closed == nil {
		s.online.Store(now)
	}
	s.mu.Unlock()
	s.add(c)
}

func (s *channelSet) remove(c *Channel) {
	s.mu.Lock()
	s.channels = slices.DeleteFunc(slices.Clone(s.channels), func(o *Channel) bool { return o == c })
	s.mu.Unlock()
	s.markChanged()
}

// markChanged wakes the waiters and makes the loop evaluate the online condition again.
func (s *channelSet) markChanged() {
	s.broadcast()
	s.dirty.Store(true)
	s.wakeLoop()
}

func (s *channelSet) broadcast() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed == nil {
		close(s.changed)
		s.changed = make(chan struct{})
	}
}

// refresh evaluates the online condition if something has changed.
func (s *channelSet) refresh() {
	s.refreshMu.Lock()
	defer s.refreshMu.Unlock()
	if !s.dirty.Swap(false) {
		return
	}
	now := s.evaluate(peersOf(s.Channels()))
	s.mu.Lock()
	now = now && s.closed == nil
	s.mu.Unlock()
	if s.online.Swap(now) != now {
		s.broadcast()
	}
}

// update copies the current peer entries from the catalog into the channels.
func (s *channelSet) update(catalog discovery.Catalog) {
	changed := false
	for _, c := range s.Channels() {
		remote := c.Consumer
		if remote == catalog.Local().ID() {
			remote = c.Producer
		}
		changed = c.update(catalog, remote) || changed
	}
	if changed {
		s.broadcast()
		s.dirty.Store(true)
	}
}

// IsOnline reports whether the online condition holds.
func (s *channelSet) IsOnline() bool { return s.online.Load() }

// Channels returns the open channels.
func (s *channelSet) Channels() []*Channel {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.channels
}

func peersOf(channels []*Channel) []discovery.PeerInfo {
	out := make([]discovery.PeerInfo, len(channels))
	for i, c := range channels {
		out[i] = c.Peer()
	}
	return out
}

// Peers returns the peers of all open channels.
func (s *channelSet) Peers() []discovery.PeerInfo { return peersOf(s.Channels()) }

// WaitPeers blocks until ok returns true for the peers.
func (s *channelSet) WaitPeers(ctx context.Context, ok func([]discovery.PeerInfo) bool) error {
	return s.wait(ctx, func(channels []*Channel) bool { return ok(peersOf(channels)) })
}

// WaitOnline blocks until the online state equals want.
func (s *channelSet) WaitOnline(ctx context.Context, want bool) error {
	return s.wait(ctx, func([]*Channel) bool { return s.online.Load() == want })
}

func (s *channelSet) wait(ctx context.Context, ok func([]*Channel) bool) error {
	for {
		s.mu.Lock()
		channels, changed, closed := s.channels, s.changed, s.closed
		s.mu.Unlock()
		if closed != nil {
			return closed
		}
		if ok(channels) {
			return nil
		}
		if !chans.Wait(ctx, changed) {
			return context.Cause(ctx)
		}
	}
}

// close makes all current and future waits return cause.
func (s *channelSet) close(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed == nil {
		s.closed = cause
		s.online.Store(false)
		close(s.changed)
	}
}
