package p2p

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"golang.org/x/time/rate"
)

// How many connections can come from an address whose peers are refused.
const (
	knocksBurst  = 20
	knocksEvery  = 100 * time.Millisecond // after the burst, one in this time
	knocksMost   = 4096                   // addresses that are remembered
	knocksSweep  = time.Second            // at most so often, those that have their whole burst again are forgotten
	knocksPrefix = 64                     // bits of an IPv6 address that count: the rest is free for who has it
)

// knocks limits the connections from addresses whose peers were refused in the hello. The TLS handshake before it takes a
// millisecond of processor time, which honest peers need. When an address has used up its limit, connections from there are
// rejected before the handshake, those of honest peers included, which try again. A peer that is let in does not count. An
// address without refusals has no limit: any number of nodes behind it can start at once.
type knocks struct {
	mu    sync.Mutex // guards all following fields, and those of knocker
	from  map[netip.Prefix]*knocker
	swept time.Time // when addresses were last forgotten
}

// knocker is an address whose peers were refused.
type knocker struct {
	limiter *rate.Limiter // holds one token per connection
	told    time.Time     // when its rejection was last logged
}

func prefixOf(a netip.Addr) netip.Prefix {
	bits := knocksPrefix
	if a = a.Unmap().WithZone(""); a.Is4() {
		bits = a.BitLen()
	}
	p, _ := a.Prefix(bits) // fails for the zero address only, for which it is zero
	return p
}

// origin returns the address for which a connection counts. That is none if it leads through a relay: the address is the
// relay's, which is an honest peer.
func origin(c network.ConnMultiaddrs) netip.Addr {
	if m := c.RemoteMultiaddr(); !isCircuit(m) {
		return ipIn(m)
	}
	return netip.Addr{}
}

// admits reports whether a connection from an address may begin its handshake, and if not, whether to log that.
func (k *knocks) admits(a netip.Addr, now time.Time) (ok, news bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	x := k.from[prefixOf(a)]
	if x == nil {
		return true, false
	}
	if x.limiter.AllowN(now, 1) {
		return true, false
	}
	if now.Sub(x.told) < tellAgain {
		return false, false
	}
	x.told = now
	return false, true
}

// refused has the connections from an address counted from now on.
func (k *knocks) refused(a netip.Addr, now time.Time) {
	p := prefixOf(a)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.from[p] != nil || !p.IsValid() {
		return
	}
	if len(k.from) >= knocksMost && now.Sub(k.swept) > knocksSweep {
		k.swept = now
		maps.DeleteFunc(k.from, func(_ netip.Prefix, x *knocker) bool {
			return x.limiter.TokensAt(now) >= knocksBurst
		})
	}
	if len(k.from) < knocksMost {
		limiter := rate.NewLimiter(rate.Every(knocksEvery), knocksBurst)
		limiter.AllowN(now, 1) // Charge the rejected connection.
		k.from[p] = &knocker{limiter: limiter}
	}
}

// letIn returns what the connection of a peer that was let in has counted.
func (k *knocks) letIn(a netip.Addr, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if x := k.from[prefixOf(a)]; x != nil {
		x.limiter.AllowN(now, -1) // A negative count returns a token. The limiter still caps the tokens at its burst.
	}
}
