package discovery

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// source wraps an [agent.Source] and implements the [agent.Node] that is passed to it.
type source struct {
	agent.Source
	d *Discovery
	// addrsChanged signals that the node's addresses changed. Its capacity is one.
	addrsChanged chan struct{}
	mu           sync.Mutex
	// err is the error last passed to SetError. It is guarded by mu.
	err error

	firstRoundDone atomic.Bool
}

func newSources(d *Discovery, all []agent.Source) (out []*source) {
	for _, s := range all {
		out = append(out, &source{Source: s, d: d, addrsChanged: make(chan struct{}, 1)})
	}
	return out
}

// notifySources signals all sources that the node's addresses changed.
func notifySources(all []*source) {
	for _, s := range all {
		chans.Signal(s.addrsChanged)
	}
}

func (s *source) Self() PeerAddr                  { return s.d.localAddr() }
func (s *source) Listeners() []transport.Listener { return s.d.host.Listeners() }
func (s *source) AddAddrs(a PeerAddr)             { s.d.host.Learn(a) }
func (s *source) Unlisted() bool                  { return s.d.env.Unlisted }
func (s *source) AddrsChanged() <-chan struct{}   { return s.addrsChanged }
func (s *source) Alone() bool                     { return s.d.neighbors.alone() }
func (s *source) NumPeers() int                   { return s.d.store.size() }
func (s *source) Knows(p PeerID) bool             { return s.d.store.known(p) }
func (s *source) ObservePublicIP(ip netip.Addr)   { s.d.unreachable.addOwn(ip) }
func (s *source) FirstRoundDone()                 { s.firstRoundDone.Store(true) }

func (s *source) NumLost() int {
	store := s.d.store
	store.mu.Lock()
	defer store.mu.Unlock()
	return store.core.NumLost()
}

func (s *source) Found(a PeerAddr) {
	s.d.addConfirmed(a)
	if !s.firstRoundDone.Load() {
		s.d.neighbors.await(a.ID)
	}
}

func (s *source) Identify(ctx context.Context, site transport.Site) (PeerID, error) {
	return s.d.identifyAnnounced(ctx, s.Name(), site)
}

func (s *source) SetError(err error) {
	s.mu.Lock()
	before := s.err
	s.err = err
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

func sourceStatus(all []*source) (out []WayStatus) {
	for _, s := range all {
		s.mu.Lock()
		out = append(out, WayStatus{Name: s.Name(), Err: s.err})
		s.mu.Unlock()
	}
	return out
}
