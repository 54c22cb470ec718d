package discovery

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// source wraps an [agent.Source] and implements the [agent.Node] that is passed to it.
type source struct {
	agent.Source
	d *Discovery
	// addrsChanged signals that the node's addresses changed. Its capacity is one.
	readdr chan struct{}
	mu     sync.Mutex
	// err is the error last passed to SetError. It is guarded by mu.
	trouble error

	firstRoundDone atomic.Bool
}

func newSources(d *Discovery, all []agent.Source) (out []*source) {
	for _, s := range all {
		out = append(out, &source{Source: s, d: d, readdr: make(chan struct{}, 1)})
	}
	return out
}

// notifySources signals all sources that the node's addresses changed.
func movedAll(all []*source) {
	for _, s := range all {
		select {
		case s.readdr <- struct{}{}:
		default:
		}
	}
}

func (s *source) Self() PeerAddr                  { return s.d.ownAddr() }
func (s *source) Listeners() []transport.Listener { return s.d.host.Listeners() }
func (s *source) AddAddrs(a PeerAddr)             { s.d.host.Learn(a) }
func (s *source) Unlisted() bool                  { return s.d.env.Unlisted }
func (s *source) AddrsChanged() <-chan struct{}   { return s.readdr }
func (s *source) Alone() bool                     { return s.d.alone() }
func (s *source) NumPeers() int                   { return s.d.store.size() }
func (s *source) Knows(p PeerID) bool             { return s.d.store.known(p) }
func (s *source) ObservePublicIP(ip netip.Addr)   { s.d.unreachable.addOwn(ip) }
func (s *source) FirstRoundDone()                 { s.firstRoundDone.Store(true) }

func (s *source) NumLost() int {
	store := s.d.store
	store.mu.Lock()
	defer store.mu.Unlock()
	return store.core.Losses()
}

func (s *source) Found(a PeerAddr) {
	s.d.confirmed(a)
	if !s.firstRoundDone.Load() {
		s.d.neighbours.await(a.ID)
	}
}

func (s *source) Identify(ctx context.Context, site transport.Site) (PeerID, error) {
	return s.d.identifyAnnounced(ctx, s.Name(), site)
}

func (s *source) SetError(err error) {
	s.mu.Lock()
	before := s.trouble
	s.trouble = err
	s.mu.Unlock()
	switch {
	case err != nil && (before == nil || before.Error() != err.Error()):
		s.d.log.Warn("discovery source failed", "way", s.Name(), "err", err)
	case err == nil && before != nil:
		s.d.log.Info("discovery source recovered", "way", s.Name())
	}
}

// WayStatus is the state of a discovery source, which finds peers by network name alone. The same-host registry is
// reported separately.
type WayStatus struct {
	// Name is "lan" for mDNS or "dht" for the DHT.
	Name string
	// Err is nil if the source is fully working.
	Err error
}

func waysOf(all []*source) (out []WayStatus) {
	for _, s := range all {
		s.mu.Lock()
		out = append(out, WayStatus{Name: s.Name(), Err: s.trouble})
		s.mu.Unlock()
	}
	return out
}
