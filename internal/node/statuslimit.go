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
	statusRatePerPeer          = rate.Limit(5)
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
func (a *statusLimiter) acquire(p id.PeerID, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	k := a.peers[p]
	if k == nil {
		if len(a.peers) >= maxLimitedPeers {
			maps.DeleteFunc(a.peers, func(_ id.PeerID, k *peerLimiter) bool {
				return k.running == 0 && k.limiter.TokensAt(now) >= statusBurstPerPeer
			})
		}
		if len(a.peers) >= maxLimitedPeers {
			return false
		}
		k = &peerLimiter{limiter: rate.NewLimiter(statusRatePerPeer, statusBurstPerPeer)}
		a.peers[p] = k
	}
	if k.running >= maxConcurrentStatusPerPeer || a.running >= maxConcurrentStatus || !k.limiter.AllowN(now, 1) || !a.limiter.AllowN(now, 1) {
		return false
	}
	k.running++
	a.running++
	return true
}

func (a *statusLimiter) release(p id.PeerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.peers[p].running--
	a.running--
}
