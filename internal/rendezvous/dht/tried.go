package dht

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// Limits of the dial history. An attacker could use the DHT to direct many nodes at a victim's address.
const (
	triedFor  = 10 * time.Minute // how long an attempt is remembered
	triedKept = 8192             // while the history is full, no new addresses are dialed
)

// redialBackoff is the delay before redialing an address at which no peer of the network was found.
var redialBackoff = backoff.Exponential(2*time.Second, 10*time.Second)

// dialHistory records which addresses were dialed and which peers responded. It is safe for concurrent use.
type tried struct {
	mu  sync.Mutex
	all map[netip.AddrPort]attempt
}

type attempt struct {
	at       time.Time // when the latest attempt started
	count    int
	inFlight bool
	retry    time.Time // end of the backoff
	who      id.PeerID // zero if the dial failed
}

// claim reports whether addr may be dialed now. If so, the caller must call finish. An address whose peer is still
// present is redialed after dialHistoryTTL, and any other address after its backoff.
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

// finish records the peer that responded at addr. A zero peer means that the dial failed.
func (t *tried) finish(addr netip.AddrPort, who id.PeerID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.all[addr]
	a.inFlight, a.who, a.retry = false, who, now.Add(redialBackoff.Delay(a.count, rand.Float64()))
	t.all[addr] = a
}

// last returns the latest attempt for addr, and false if there was none within dialHistoryTTL.
func (t *tried) last(addr netip.AddrPort, now time.Time) (attempt, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, ok := t.all[addr]
	return a, ok && now.Sub(a.at) < triedFor
}
