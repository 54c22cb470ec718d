package dht

import (
	"maps"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// Limits of the dial history. An attacker could use the DHT to direct many nodes at a victim's address.
const (
	dialHistoryTTL = 10 * time.Minute // how long an attempt is remembered
	maxDialHistory = 8192             // while the history is full, no new addresses are dialed
)

// redialBackoff is the delay before redialing an address at which no peer of the network was found.
var redialBackoff = backoff.Exponential(2*time.Second, 10*time.Second)

// dialHistory records which addresses were dialed and which peers responded. It is safe for concurrent use.
type dialHistory struct {
	mu       sync.Mutex
	attempts map[netip.AddrPort]attempt
}

// attempt is the dial state of one address.
type attempt struct {
	at       time.Time // when the latest attempt started
	count    int       // number of attempts, which determines the backoff
	inFlight bool
	retry    time.Time // end of the backoff
	peer     id.PeerID // zero if the dial failed
}

// claim reports whether addr may be dialed now. If so, the caller must call finish. An address whose peer is still
// present is redialed after dialHistoryTTL, and any other address after its backoff.
func (h *dialHistory) claim(addr netip.AddrPort, now time.Time, present func(id.PeerID) bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.attempts == nil {
		h.attempts = make(map[netip.AddrPort]attempt)
	}
	a, ok := h.attempts[addr]
	if ok && now.Sub(a.at) < dialHistoryTTL && (a.inFlight || now.Before(a.retry) || !a.peer.IsZero() && present(a.peer)) {
		return false
	}
	if !ok && len(h.attempts) >= maxDialHistory {
		maps.DeleteFunc(h.attempts, func(_ netip.AddrPort, a attempt) bool { return now.Sub(a.at) >= dialHistoryTTL })
		if len(h.attempts) >= maxDialHistory {
			return false
		}
	}
	h.attempts[addr] = attempt{at: now, count: a.count + 1, inFlight: true, peer: a.peer}
	return true
}

// finish records the peer that responded at addr. A zero peer means that the dial failed.
func (h *dialHistory) finish(addr netip.AddrPort, peer id.PeerID, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.attempts[addr]
	a.inFlight, a.peer, a.retry = false, peer, now.Add(redialBackoff.Delay(a.count, rand.Float64()))
	h.attempts[addr] = a
}

// endBackoffs lets all failed addresses be dialed again, after this node's addresses have changed.
func (h *dialHistory) endBackoffs() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for addr, a := range h.attempts {
		a.retry = time.Time{}
		h.attempts[addr] = a
	}
}

// last returns the latest attempt for addr, and false if there was none within dialHistoryTTL.
func (h *dialHistory) last(addr netip.AddrPort, now time.Time) (attempt, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	a, ok := h.attempts[addr]
	return a, ok && now.Sub(a.at) < dialHistoryTTL
}
