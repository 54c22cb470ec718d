package dht

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// Limits of attempts. What the DHT says may be meant to send many nodes to the address of a victim.
const (
	triedFor  = 10 * time.Minute // an attempt is remembered for this long
	triedKept = 8192             // addresses within that time; then no others are tried
)

// redialBackoff is the time between the end of an attempt that led to no peer of the network and the next attempt.
var redialBackoff = backoff.Exponential(2*time.Second, 10*time.Second)

// tried remembers which addresses were dialed, and who responded. It is safe for concurrent use.
type tried struct {
	mu  sync.Mutex
	all map[netip.AddrPort]attempt
}

type attempt struct {
	at       time.Time // when the latest attempt started
	count    int
	inFlight bool
	retry    time.Time // end of the backoff
	who      id.PeerID // zero: no response
}

// claim reports whether to dial an address now. If so, the caller must call finish. An address whose peer is still present is
// dialed again after triedFor, and any other address after its backoff.
func (t *tried) claim(addr netip.AddrPort, now time.Time, present func(id.PeerID) bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = make(map[netip.AddrPort]attempt)
	}
	a, ok := t.all[addr]
	if ok && now.Sub(a.at) < triedFor && (a.inFlight || now.Before(a.retry) || !a.who.IsZero() && present(a.who)) {
		return false
	}
	if !ok && len(t.all) >= triedKept {
		for addr, a := range t.all {
			if now.Sub(a.at) >= triedFor {
				delete(t.all, addr)
			}
		}
		if len(t.all) >= triedKept {
			return false
		}
	}
	t.all[addr] = attempt{at: now, count: a.count + 1, inFlight: true, who: a.who}
	return true
}

// finish records who responded at an address: zero if the dial failed.
func (t *tried) finish(addr netip.AddrPort, who id.PeerID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.all[addr]
	a.inFlight, a.who, a.retry = false, who, now.Add(redialBackoff.Delay(a.count, rand.Float64()))
	t.all[addr] = a
}

// last returns the latest attempt at an address, and false if there was none within triedFor.
func (t *tried) last(addr netip.AddrPort, now time.Time) (attempt, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, ok := t.all[addr]
	return a, ok && now.Sub(a.at) < triedFor
}
