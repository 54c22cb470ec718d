package node

import (
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/id"
)

// Limits for incoming status requests. The per-peer limits keep one peer from starving the others.
const (
	maxConcurrentStatus        = 8
	statusRate                 = rate.Limit(50) // per second
	statusBurst                = 100
	maxConcurrentStatusPerPeer = 2
	statusRatePerPeer          = rate.Limit(15) // creating a collection at run time takes about three requests
	statusBurstPerPeer         = 20
	maxLimitedPeers            = 1024 // maximum number of peers that are tracked
)

// statusLimiter limits the rate and the concurrency of incoming status requests.
type statusLimiter struct {
	mu      sync.Mutex // guards all following fields
	running int
	limiter *rate.Limiter
	peers   map[id.PeerID]*peerLimiter
}

type peerLimiter struct {
	running int
	limiter *rate.Limiter
}

func newStatusLimiter() *statusLimiter {
	return &statusLimiter{limiter: rate.NewLimiter(statusRate, statusBurst), peers: make(map[id.PeerID]*peerLimiter)}
}

// acquire reports whether a request from p may be served now. If it returns true, the caller must call release.
func (l *statusLimiter) acquire(p id.PeerID, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	peer := l.peers[p]
	if peer == nil {
		if len(l.peers) >= maxLimitedPeers {
			maps.DeleteFunc(l.peers, func(_ id.PeerID, peer *peerLimiter) bool {
				return peer.running == 0 && peer.limiter.TokensAt(now) >= statusBurstPerPeer
			})
		}
		if len(l.peers) >= maxLimitedPeers {
			return false
		}
		peer = &peerLimiter{limiter: rate.NewLimiter(statusRatePerPeer, statusBurstPerPeer)}
		l.peers[p] = peer
	}
	if peer.running >= maxConcurrentStatusPerPeer || l.running >= maxConcurrentStatus || !peer.limiter.AllowN(now, 1) || !l.limiter.AllowN(now, 1) {
		return false
	}
	peer.running++
	l.running++
	return true
}

func (l *statusLimiter) release(p id.PeerID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.peers[p].running--
	l.running--
}
