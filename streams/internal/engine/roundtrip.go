package engine

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// allowance returns the time to add to a wait for a peer. It is zero for this node and for a peer whose round-trip time
// is unknown.
func (s *Service) allowance(peer id.PeerID) time.Duration {
	rtt, _ := s.host.RTT(peer)
	return timeouts.StreamResponse.For(rtt)
}

// networkAllowance returns the largest allowance of any peer. It is for waits for nodes that may not be connected yet.
func (s *Service) networkAllowance() (largest time.Duration) {
	for p := range s.disc.Catalog().Peers() {
		largest = max(largest, s.allowance(p.ID()))
	}
	return largest
}
