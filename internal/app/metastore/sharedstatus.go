package metastore

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// sharedStatus lets concurrent calls share status requests, which are expensive and rate limited. The zero value is
// ready to use, and it is safe for concurrent use.
type sharedStatus struct {
	mu    sync.Mutex // guards peers and peerStatus.callers
	peers map[id.PeerID]*peerStatus
}

// peerStatus exists while calls wait for the status of a peer.
type peerStatus struct {
	callers int
	started atomic.Uint64 // the number of requests

	lock    chan struct{} // capacity 1; held during a request, and guards the following fields
	latest  status.Node
	request uint64 // the number of the request that returned latest
}

// get returns the result of a request that started after the call. The caller must not modify it.
func (s *sharedStatus) get(ctx context.Context, peer id.PeerID, request func(context.Context, id.PeerID) (status.Node, error)) (status.Node, error) {
	p := s.addCallers(peer, 1)
	defer s.addCallers(peer, -1)
	outdated := p.started.Load()
	select {
	case p.lock <- struct{}{}:
		defer func() { <-p.lock }()
	case <-ctx.Done():
		return status.Node{}, context.Cause(ctx)
	}
	if p.request > outdated {
		return p.latest, nil
	}
	number := p.started.Add(1)
	n, err := request(ctx, peer)
	if err == nil {
		p.latest, p.request = n, number
	}
	return n, err
}

func (s *sharedStatus) addCallers(peer id.PeerID, n int) *peerStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peers == nil {
		s.peers = make(map[id.PeerID]*peerStatus)
	}
	p := s.peers[peer]
	if p == nil {
		p = &peerStatus{lock: make(chan struct{}, 1)}
		s.peers[peer] = p
	}
	p.callers += n
	if p.callers == 0 {
		delete(s.peers, peer)
	}
	return p
}
